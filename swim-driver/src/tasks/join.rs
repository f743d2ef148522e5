//! Resolves the seeds of a join to addresses, and collects the outcome for each seed.

use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::pin::Pin;
use core::task::Poll;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use futures_lite::future::or;
use swim_core::node::input::{ExchangeError, Reply, StreamFailure};
use tracing::warn;

use crate::net::bind::from_socket;
use crate::net::seed::{parse, parts};
use crate::runtime::Runtime;
use crate::state::shared::Shared;

/// The result of a successful join.
///
/// See the example of [`Cluster::join`](crate::Cluster::join).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Joined {
    /// Number of successful full state exchanges with other members. As in memberlist, a host name with several
    /// addresses counts once for each address that answered. A name's addresses are tried a few at a time, until one of
    /// them answers.
    pub reached: usize,
    /// The seeds that were not reached at any address. A seed has one entry for each of its addresses that was tried or
    /// belongs to this member, or a single entry if no address was found. A seed that has not answered within a second
    /// of the first success is listed as timed out.
    pub failed: Vec<SeedFailure>,
}

/// The error from a join that reached no seed.
///
/// See the example of [`Cluster::join`](crate::Cluster::join).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JoinError {
    /// Why the join as a whole failed.
    pub kind: JoinErrorKind,
    /// Why each of the seeds was not reached, as in [`Joined::failed`].
    pub failed: Vec<SeedFailure>,
}

/// Why a join failed as a whole.
///
/// See the example of [`Cluster::join`](crate::Cluster::join).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinErrorKind {
    /// None of the seeds could be reached.
    NoSeed,
    /// This member is leaving the cluster or has left it. It cannot join again; start a new member.
    NotAlive,
    /// This member stopped before or during the join.
    Stopped,
}

/// A failed attempt to reach a seed.
///
/// See the example of [`Cluster::join`](crate::Cluster::join).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SeedFailure {
    /// The seed, as it was passed to `join`.
    pub seed: String,
    /// The address that was tried, or `None` if no address was found for the seed.
    pub address: Option<SocketAddr>,
    /// Why the attempt failed.
    pub error: SeedError,
    /// For the agent: whether the host name that has given this address has also given one of this member.
    #[doc(hidden)]
    pub shares_our_name: bool,
}

/// Why a seed was not reached.
///
/// See the example of [`Cluster::join`](crate::Cluster::join).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SeedError {
    /// The seed is malformed. The string describes what is wrong with it.
    #[error("{0}")]
    Syntax(&'static str),
    /// The host name could not be resolved. Contains the resolver's message.
    #[error("cannot resolve the name: {0}")]
    Resolve(String),
    /// The full state exchange with the seed failed.
    #[error(fmt = fmt_exchange)]
    Exchange(ExchangeError),
    /// The address leads back to this member.
    #[error("no other member answers there")]
    Itself,
    /// This member is leaving the cluster or has left it.
    #[error("the node is leaving or has left")]
    NotAlive,
    /// This member has stopped.
    #[error("the cluster has stopped")]
    Stopped,
    /// One side refused the other's certificate, or only one side uses TLS. The message says which side refused what.
    #[error("TLS: {0}")]
    Tls(String),
    /// The `dial` function of a [member without sockets](crate::Cluster::start_without_sockets) failed with this
    /// message. Common system errors, such as a refused connection, are reported as [`Exchange`](Self::Exchange).
    #[error("cannot dial: {0}")]
    Dial(String),
    /// The [runtime](crate::Runtime::resolve) has found that the host name has no address. The standard library does
    /// not tell this from other failures, so the adapters report [`Resolve`](Self::Resolve) instead.
    #[error("cannot resolve the name: no such host")]
    NoSuchHost,
    /// This member has neither a key nor TLS, and the seed is outside `config.swim.allowed_networks`.
    #[error("without a key or TLS, this member talks only to loopback and to its allowed_networks")]
    NotAllowed,
}

fn fmt_exchange(error: &ExchangeError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let hint = if *error == ExchangeError::Closed {
        "; check that the label and the wire format match, and the seed's allowed_networks, or read the seed's log"
    } else if *error == ExchangeError::Stream(StreamFailure::Reset) {
        "; check the seed's allowed_networks, or read the seed's log"
    } else if *error == ExchangeError::NoOffer {
        "; also check the seed's allowed_networks"
    } else {
        ""
    };
    write!(f, "{error}{hint}")
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            JoinErrorKind::NotAlive => SeedError::NotAlive.fmt(f),
            JoinErrorKind::Stopped => SeedError::Stopped.fmt(f),
            JoinErrorKind::NoSeed => {
                f.write_str("no seed could be reached")?;
                for (n, failure) in self.failed.iter().enumerate() {
                    write!(f, "{} {failure}", if n == 0 { ":" } else { ";" })?;
                }
                Ok(())
            }
        }
    }
}

impl core::error::Error for JoinError {}

impl fmt::Display for SeedFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, address, error, .. } = self;
        match address {
            Some(address) if address.to_string() != *seed => write!(f, "{seed} ({address}): {error}"),
            Some(_) | None => write!(f, "{seed}: {error}"),
        }
    }
}

/// The seeds of one join, with the result for each of their addresses.
#[derive(Debug)]
pub(crate) struct Seeds(Vec<Seed>);

#[derive(Debug)]
struct Seed {
    text: String,
    targets: Result<Vec<Target>, SeedError>,
}

#[derive(Clone, Debug)]
struct Target {
    address: SocketAddr,
    /// Whether the join has begun to try this address.
    tried: bool,
    shares_our_name: bool,
    result: Option<Result<(), SeedError>>,
}

impl Target {
    fn is_reached(&self) -> bool {
        self.result == Some(Ok(()))
    }

    /// Whether the member at this address has refused to let us join. The other members of its cluster would do the
    /// same.
    fn is_refused(&self) -> bool {
        use ExchangeError::{Merge, NameTaken};
        matches!(self.result, Some(Err(SeedError::Exchange(NameTaken(_) | Merge(_)))))
    }
}

impl Seeds {
    /// Resolves all seeds in parallel, so that a slow lookup does not delay the others. A client of an agent can name
    /// thousands of seeds, and each lookup occupies a thread or waits for one. So at most [`LOOKUPS_MAX`] names are
    /// looked up at a time. A name that is given twice is looked up once.
    pub(crate) async fn resolve<R: Runtime, S: AsRef<str>>(shared: &Shared<R>, seeds: &[S]) -> Self {
        let own = shared.own_addresses();
        Self::look_up(shared, seeds, |address| own.contains(address)).await
    }

    /// Like [`resolve`](Self::resolve), for a caller that knows which addresses lead to this member.
    pub(super) async fn look_up<R: Runtime, S: AsRef<str>>(
        shared: &Shared<R>,
        seeds: &[S],
        is_own: impl Fn(SocketAddr) -> bool,
    ) -> Self {
        let names: BTreeSet<&str> = seeds.iter().flat_map(|seed| parts(seed.as_ref())).collect();
        let lookups =
            names.iter().map(|name| look_up(&shared.runtime, name, shared.names.default_port, shared.finish_timeout));
        let found: Found<'_> = names.iter().copied().zip(all(lookups, LOOKUPS_MAX).await).collect();
        let seeds = seeds.iter().map(AsRef::as_ref);
        Self(seeds.map(|text| Seed { text: text.into(), targets: targets(&found, &is_own, text) }).collect())
    }

    /// Each seed with its addresses, those of this member included, or with the reason why it has none.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (&str, Result<Vec<SocketAddr>, &SeedError>)> {
        let addresses = |targets: &Vec<Target>| targets.iter().map(|target| target.address).collect();
        self.0.iter().map(move |Seed { text, targets }| (text.as_str(), targets.as_ref().map(addresses)))
    }

    /// Logs the seeds that are malformed, and so can never be joined.
    pub(crate) fn warn_of_malformed(seeds: &[String], default_port: u16) {
        for seed in seeds.iter().filter(|seed| !seed.is_empty()) {
            for part in parts(seed) {
                if let Err(error) = parse(part, default_port) {
                    warn!(target: "swim_driver::join", %seed, %error, "invalid seed address");
                }
            }
        }
    }

    /// The seeds that the join has reached, each with the addresses at which it was reached.
    pub(crate) fn reached(&self) -> impl Iterator<Item = (&str, Vec<SocketAddr>)> {
        let reached = self.0.iter().map(|Seed { text, targets }| {
            let reached = targets.iter().flatten().filter(|target| target.is_reached());
            (text.as_str(), reached.map(|target| target.address).collect::<Vec<_>>())
        });
        reached.filter(|(_, addresses)| !addresses.is_empty())
    }

    /// The error to return when the member has stopped before the names were resolved.
    pub(crate) fn stopped<S: AsRef<str>>(seeds: &[S]) -> JoinError {
        let unresolved = seeds.iter().map(|seed| Seed { text: seed.as_ref().into(), targets: Err(SeedError::Stopped) });
        Self(unresolved.collect()).failed_for(JoinErrorKind::Stopped)
    }

    /// The addresses to try in round `round` of the join, in order. These are the next addresses of each seed that has
    /// neither been reached nor refused us: [`ADDRESSES_AT_ONCE`] for each seed in round 0, and twice as many in each
    /// further round as in the one before. Once one of them has been reached, the others are not tried, so a joining
    /// member does not exchange its full state with thousands of members behind one name.
    ///
    /// An address that belongs to two seeds appears twice, so it is also tried twice and counted twice.
    pub(crate) fn next(&mut self, round: u32) -> Vec<SocketAddr> {
        let few = ADDRESSES_AT_ONCE << round.min(16);
        let seeds = self.0.iter_mut().filter_map(|seed| seed.targets.as_mut().ok());
        let is_over = |target: &Target| target.is_reached() || target.is_refused();
        let unreached = seeds.filter(|targets| !targets.iter().any(is_over));
        let untried = |target: &&mut Target| !target.tried && target.result.is_none();
        let next = unreached.flat_map(|targets| targets.iter_mut().filter(untried).take(few));
        next.map(|target| {
            target.tried = true;
            target.address
        })
        .collect()
    }

    /// Stores the results that the node has reported for the addresses.
    pub(crate) fn enter(&mut self, replies: Vec<Reply>) {
        for reply in replies {
            let (address, result) = match reply {
                Reply::SeedReached(address) => (address, Ok(())),
                Reply::SeedFailed(address, error) => (address, Err(SeedError::Exchange(error))),
                Reply::Pong(_) | Reply::Done(_) | _ => continue,
            };
            let is_meant = |target: &&mut Target| target.address == address && target.tried && target.result.is_none();
            let mut same = self.targets_mut().filter(is_meant);
            if let Some(target) = same.next() {
                target.result = Some(result);
            }
        }
    }

    /// Replaces the errors of broken streams with the reasons that `refusal` knows for their addresses.
    pub(crate) fn explain(&mut self, refusal: impl Fn(SocketAddr) -> Option<SeedError>) {
        for Target { address, result, .. } in self.targets_mut() {
            if let Some(Err(error @ SeedError::Exchange(ExchangeError::Stream(_)))) = result
                && let Some(reason) = refusal(*address)
            {
                *error = reason;
            }
        }
    }

    /// Call this if a join through `addresses` has found no other member. If one of them has answered nevertheless, it
    /// leads back to this member, so its result becomes [`SeedError::Itself`].
    pub(crate) fn met_itself(&mut self, addresses: &[SocketAddr]) {
        for target in self.targets_mut().filter(|target| target.is_reached() && addresses.contains(&target.address)) {
            target.result = Some(Err(SeedError::Itself));
        }
    }

    /// Whether the join has reached another member.
    pub(crate) fn is_joined(&self) -> bool {
        self.targets().any(Target::is_reached)
    }

    /// The result of the join. Call this after [`enter`](Self::enter) has stored the results of the last round, because
    /// an address that was tried and has no result counts as timed out.
    pub(crate) fn joined(self) -> Joined {
        let reached = self.targets().filter(|target| target.is_reached()).count();
        Joined { reached, failed: self.failed(None) }
    }

    /// The error of a join that failed as a whole.
    pub(crate) fn failed_for(self, kind: JoinErrorKind) -> JoinError {
        let cut_short = match kind {
            JoinErrorKind::NotAlive => Some(SeedError::NotAlive),
            JoinErrorKind::Stopped => Some(SeedError::Stopped),
            JoinErrorKind::NoSeed => None,
        };
        JoinError { kind, failed: self.failed(cut_short) }
    }

    /// The failed attempts to reach seeds. If the join ended early, `cut_short` says why, and this is the error of all
    /// addresses without a reply. If `cut_short` is `None`, only the addresses that were tried or belong to this member
    /// are listed.
    fn failed(self, cut_short: Option<SeedError>) -> Vec<SeedFailure> {
        let unanswered = cut_short.clone().unwrap_or(SeedError::Exchange(ExchangeError::TimedOut));
        let is_listed = |target: &Target| target.tried || target.result.is_some() || cut_short.is_some();
        let mut failed = Vec::new();
        for Seed { text, targets } in self.0 {
            let targets = match targets {
                Ok(targets) => targets,
                Err(error) => {
                    failed.push(SeedFailure { seed: text, address: None, error, shares_our_name: false });
                    continue;
                }
            };
            if targets.iter().any(Target::is_reached) {
                continue;
            }

            failed.extend(targets.into_iter().filter(is_listed).map(|target| SeedFailure {
                seed: text.clone(),
                address: Some(target.address),
                shares_our_name: target.shares_our_name,
                error: match target.result {
                    Some(Err(error)) => error,
                    Some(Ok(())) | None => unanswered.clone(),
                },
            }));
        }
        failed
    }

    fn targets(&self) -> impl Iterator<Item = &Target> {
        self.0.iter().filter_map(|seed| seed.targets.as_ref().ok()).flatten()
    }

    fn targets_mut(&mut self) -> impl Iterator<Item = &mut Target> {
        self.0.iter_mut().filter_map(|seed| seed.targets.as_mut().ok()).flatten()
    }
}

/// The socket addresses of each part of the seeds, which is a host name or an address.
type Found<'a> = BTreeMap<&'a str, Result<Vec<SocketAddr>, SeedError>>;

/// The addresses of all parts of a seed. A part that could not be resolved causes an error only if no other part has an
/// address.
fn targets(found: &Found<'_>, is_own: impl Fn(SocketAddr) -> bool, seed: &str) -> Result<Vec<Target>, SeedError> {
    let mut targets: Vec<Target> = Vec::new();
    let mut failure = None;
    let mut seen = BTreeSet::new();
    for part in parts(seed) {
        let addresses = match &found[part] {
            Ok(addresses) => addresses,
            // A part that does not exist must not hide one whose lookup has failed.
            Err(SeedError::NoSuchHost) if failure.is_some() => continue,
            Err(error) => {
                failure = Some(error.clone());
                continue;
            }
        };

        let own = Vec::from_iter(addresses.iter().copied().map(from_socket).filter(|address| is_own(*address)));
        for address in addresses {
            let address = from_socket(*address);
            // Skip duplicates: some resolvers return each address several times, once per socket type.
            if seen.insert(address) {
                let result = if is_own(address) { Some(Err(SeedError::Itself)) } else { None };
                // An address of the other family may be that of our own host.
                let shares_our_name = own.iter().any(|own| own.is_ipv4() == address.is_ipv4());
                targets.push(Target { address, tried: false, shares_our_name, result });
            }
        }
    }

    match failure {
        _ if !targets.is_empty() => Ok(targets),
        Some(error) => Err(error),
        None => Err(SeedError::Resolve("the name has no address".into())),
    }
}

/// The addresses of `host[:port]`.
pub(crate) async fn look_up<R: Runtime>(
    runtime: &R,
    text: &str,
    default_port: u16,
    timeout: Duration,
) -> Result<Vec<SocketAddr>, SeedError> {
    let (host, port) = parse(text, default_port).map_err(SeedError::Syntax)?;
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let resolving = async { runtime.resolve(host, port).await.map_err(|error: io::Error| error.to_string()) };
    // A resolver may take minutes to give up on its name servers, so limit the time.
    let overdue = async {
        runtime.sleep(timeout).await;
        Err(format!("no answer within {timeout:?}"))
    };
    let addresses = or(resolving, overdue).await.map_err(SeedError::Resolve)?;
    if addresses.is_empty() { Err(SeedError::NoSuchHost) } else { Ok(addresses) }
}

/// Runs the futures in parallel, at most `max` at a time, and returns their results in order.
pub(super) async fn all<F: Future>(futures: impl Iterator<Item = F>, max: usize) -> Vec<F::Output> {
    enum Slot<F: Future> {
        Running(Pin<Box<F>>),
        Done(F::Output),
    }
    impl<F: Future> Unpin for Slot<F> {}

    let mut slots: Vec<_> = futures.map(|future| Slot::Running(Box::pin(future))).collect();
    core::future::poll_fn(|cx| {
        let mut running = 0;
        for slot in &mut slots {
            if let Slot::Running(future) = slot {
                // As soon as `max` futures are running, stop. The remaining ones have never been polled, so they have
                // not started.
                if running == max {
                    break;
                }
                match future.as_mut().poll(cx) {
                    Poll::Ready(output) => *slot = Slot::Done(output),
                    Poll::Pending => running += 1,
                }
            }
        }
        if running > 0 { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;

    let done = slots.into_iter().filter_map(|slot| match slot {
        Slot::Done(output) => Some(output),
        Slot::Running(_) => None,
    });
    done.collect()
}

/// Maximum number of names that one call to `Seeds::resolve` looks up in parallel.
pub(super) const LOOKUPS_MAX: usize = 64;
/// Number of addresses of one seed that are tried in the first round of a join.
const ADDRESSES_AT_ONCE: usize = 4;

#[cfg(test)]
mod tests {
    use core::cell::Cell;
    use core::net::SocketAddrV6;

    use futures_lite::future::{block_on, yield_now};
    use swim_core::node::input::StreamFailure;

    use super::*;
    use crate::testing::{OWN, shared};

    fn seed(text: &str, addresses: &[SocketAddr]) -> Seed {
        let targets = addresses.iter().map(|address| Target {
            address: *address,
            tried: false,
            shares_our_name: false,
            result: None,
        });
        Seed { text: text.into(), targets: Ok(targets.collect()) }
    }

    #[test]
    fn every_seed_is_accounted_for() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let refused = ExchangeError::Stream(StreamFailure::Refused);
        let syntax = Seed { text: "/".into(), targets: Err(SeedError::Syntax("bad")) };
        let mut seeds = Seeds(vec![seed("two", &[at(1), at(2)]), syntax, seed("same", &[at(2)]), seed("no", &[at(3)])]);
        assert_eq!(seeds.next(0), [at(1), at(2), at(2), at(3)]);
        seeds.enter(vec![
            Reply::SeedFailed(at(1), refused),
            Reply::SeedReached(at(2)),
            Reply::SeedReached(at(2)),
            Reply::SeedFailed(at(3), ExchangeError::Closed),
        ]);
        let joined = seeds.joined();
        assert_eq!(joined.reached, 2);
        let failed: Vec<_> = joined.failed.iter().map(|f| (f.seed.as_str(), f.address, f.error.clone())).collect();
        assert_eq!(
            failed,
            [("/", None, SeedError::Syntax("bad")), ("no", Some(at(3)), SeedError::Exchange(ExchangeError::Closed)),]
        );
    }

    /// If a name has many addresses, a few are tried first, and further ones only if none of these answers.
    #[test]
    fn a_few_of_many_addresses() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let many: Vec<_> = (10..30).map(at).collect();
        let mut seeds = Seeds(vec![seed("one", &[at(1)]), seed("many", &many)]);
        assert_eq!(seeds.next(0), [at(1), at(10), at(11), at(12), at(13)]);
        let refused = |address| Reply::SeedFailed(address, ExchangeError::Stream(StreamFailure::Refused));
        seeds.enter([vec![Reply::SeedReached(at(1))], many[..4].iter().copied().map(refused).collect()].concat());
        assert_eq!(seeds.next(1), many[4..12], "the seed that was reached is not tried again");
        seeds.enter(vec![refused(at(14)), Reply::SeedReached(at(15))]);
        assert_eq!(seeds.next(2), []);
        let joined = seeds.joined();
        assert_eq!((joined.reached, joined.failed.len()), (2, 0));
    }

    /// If a member refuses us, no further address of the seed is tried, because the other members of the cluster would
    /// refuse us, too. Addresses that were not tried are not listed as failed.
    #[test]
    fn a_refusal_ends_the_search() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut seeds = Seeds(vec![seed("many", &Vec::from_iter((10..30).map(at)))]);
        assert_eq!(seeds.next(0).len(), 4);
        let taken = ExchangeError::NameTaken(at(9));
        seeds.enter((10..14).map(|port| Reply::SeedFailed(at(port), taken)).collect());
        assert_eq!(seeds.next(1), []);
        assert_eq!(seeds.failed_for(JoinErrorKind::NoSeed).failed.len(), 4);
    }

    /// If two seeds have the same address, but it was tried for only one of them, an answer counts only for that seed.
    #[test]
    fn an_address_of_two_seeds() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut seeds = Seeds(vec![seed("many", &Vec::from_iter((10..15).map(at))), seed("one", &[at(14)])]);
        assert_eq!(seeds.next(0), [at(10), at(11), at(12), at(13), at(14)]);
        seeds.enter(vec![Reply::SeedReached(at(14))]);
        assert_eq!(seeds.reached().collect::<Vec<_>>(), [("one", vec![at(14)])]);
    }

    #[test]
    fn the_member_itself_is_no_seed() {
        let shared = shared();
        let own = OWN.to_string();
        let Seeds(seeds) = block_on(Seeds::resolve(&shared, &[own.clone(), format!("{own}, 10.0.0.9:7")]));
        let mut seeds = Seeds(seeds);
        assert_eq!(seeds.next(0), ["10.0.0.9:7".parse().unwrap()]);
        let errors: Vec<_> = seeds.failed_for(JoinErrorKind::NoSeed).failed.into_iter().map(|f| f.error).collect();
        let unanswered = SeedError::Exchange(ExchangeError::TimedOut);
        assert_eq!(errors, [SeedError::Itself, SeedError::Itself, unanswered]);
    }

    #[test]
    fn a_name_is_shared_only_with_its_own_addresses() {
        let (shared, at) = (shared(), |host| SocketAddr::from(([10, 0, 9, host], 7)));
        shared.runtime.knows("pods", vec![at(1), OWN, "[fd00::1]:7".parse().unwrap()]);
        shared.runtime.knows("others", vec![at(2), at(3)]);
        let seeds = block_on(Seeds::resolve(&shared, &["pods,others,10.0.9.4"]));
        let sharing = seeds.targets().filter(|target| target.shares_our_name).map(|target| target.address);
        assert_eq!(Vec::from_iter(sharing), [at(1), OWN]);
    }

    #[test]
    fn a_name_without_an_address_differs_from_a_failed_lookup() {
        let shared = shared();
        shared.runtime.knows("nobody", Vec::new());
        let seeds = block_on(Seeds::resolve(&shared, &["nobody", "fails", "fails,nobody", "nobody,fails"]));
        let is_unknown = seeds.addresses().map(|(_, found)| found == Err(&SeedError::NoSuchHost));
        assert_eq!(Vec::from_iter(is_unknown), [true, false, false, false]);
    }

    #[test]
    fn a_join_that_was_cut_short_says_so() {
        let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut seeds = Seeds(vec![seed("a", &[at(1), at(2)])]);
        seeds.next(0);
        seeds.enter(vec![Reply::SeedFailed(at(1), ExchangeError::Busy)]);
        let error = seeds.failed_for(JoinErrorKind::Stopped);
        let errors: Vec<_> = error.failed.into_iter().map(|failure| failure.error).collect();
        assert_eq!(errors, [SeedError::Exchange(ExchangeError::Busy), SeedError::Stopped]);
    }

    #[test]
    fn side_by_side_and_in_order() {
        let slow_first = (0..4).rev().map(|n| async move {
            for _ in 0..n {
                yield_now().await;
            }
            n
        });
        assert_eq!(block_on(all(slow_first, LOOKUPS_MAX)), [3, 2, 1, 0]);
    }

    /// Checks that no more than `LOOKUPS_MAX` futures run at the same time, that this number is reached, and that all
    /// futures run.
    #[test]
    fn no_more_than_allowed_at_once() {
        for (count, most) in [(LOOKUPS_MAX, LOOKUPS_MAX), (LOOKUPS_MAX + 1, LOOKUPS_MAX), (1000, LOOKUPS_MAX)] {
            let (running, peak) = (&Cell::new(0), &Cell::new(0));
            let futures = (0..count).map(|n| async move {
                running.set(running.get() + 1);
                peak.set(peak.get().max(running.get()));
                for _ in 0..n % 3 {
                    yield_now().await;
                }
                // Yield at least once, so that all futures that run at the same time have been counted before this one
                // ends.
                yield_now().await;
                running.set(running.get() - 1);
                n
            });
            assert_eq!(block_on(all(futures, LOOKUPS_MAX)), (0..count).collect::<Vec<_>>());
            assert_eq!((running.get(), peak.get()), (0, most), "{count}");
        }
    }

    #[test]
    fn what_is_named_twice_is_looked_up_once() {
        let shared = shared();
        let names = ["b.example", "10.0.0.9", "a.example", "b.example", "10.0.0.9"];
        let Seeds(seeds) = block_on(Seeds::resolve(&shared, &names));
        assert_eq!(shared.runtime.resolved(), ["a.example", "b.example"]);
        assert_eq!(seeds.iter().map(|seed| &*seed.text).collect::<Vec<_>>(), names);
        let addresses = seeds.iter().map(|seed| seed.targets.as_ref().map_or(0, Vec::len));
        assert_eq!(addresses.collect::<Vec<_>>(), [0, 1, 0, 0, 1]);
    }

    /// Checks that a resolved link-local address keeps its zone, which names the network interface. Without the zone,
    /// the host cannot be reached. Also checks that an IPv4-mapped address is converted, and that duplicates are
    /// removed.
    #[test]
    fn zones_are_kept() {
        let shared = shared();
        let zoned = SocketAddrV6::new("fe80::1".parse().unwrap(), 7, 0, 3).into();
        let mapped = "[::ffff:10.0.0.9]:7".parse().unwrap();
        shared.runtime.knows("fe80::1%eth0", vec![zoned, mapped, zoned]);
        let seeds = block_on(Seeds::resolve(&shared, &["[fe80::1%eth0]:7"]));
        let found: Vec<_> = seeds.addresses().collect();
        assert_eq!(found[0].1, Ok(vec![zoned, "10.0.0.9:7".parse().unwrap()]));
    }
}
