//! Sends and receives the messages of an election, which are direct messages that applications do not see.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Instant, UNIX_EPOCH};

use event_listener::{Event as Signal, listener};
use futures_lite::future::{or, pending};
use swim_core::ids::Name;
use swim_core::serf::config::Life;
use swim_core::serf::direct::SendError;
use swim_core::serf::event::Delivery;
use swim_core::{Event, Status};
use tracing::{error, warn};

use crate::cluster::Cluster;
use crate::election::participants::ElectionProblem;
use crate::election::rules::Election;
use crate::election::wire::{MARK, Message, decode, encode};
use crate::latch::Latch;
use crate::lock::lock;
use crate::runtime::Runtime;
use crate::shared::Shared;
use crate::watch::{Refreshed, Watch};

impl<R: Runtime> Cluster<R> {
    /// Elects one member to lead, for example to run a job that must not run twice. All members that call this method
    /// with the same `name` take part, each with one vote. `size` is the number of members that take part when none is
    /// missing. The member that has the votes of a majority leads.
    ///
    /// There are never two leaders at the same time, even if messages are lost or delayed or members are cut off, as
    /// long as
    ///
    /// - no more than `size` members take part. So stop a member before you start the one that replaces it. A member
    ///   that is only cut off from the others still counts;
    /// - members whose `size` or stall tolerance (see `config.swim.stall_tolerance`) differ have heard from each other,
    ///   which usually takes a round trip after the call. They then go by the largest size and the shortest tolerance.
    ///   So change either on one member at a time, while none is cut off. Members of 0.1.1 do not tell their settings,
    ///   and must have the same as all others;
    /// - clocks run at speeds that differ by less than a tenth, and never stop. The clock of a suspended machine does
    ///   stop, so after the machine wakes up, its member may believe for a moment that it still leads.
    ///
    /// [`Leader::problem`] reports a size of 0, too many participants, and settings that differ.
    ///
    /// When a leader fails, the next one takes over after little more than the stall tolerance: on a LAN, after about
    /// four seconds. The first election takes about as long, or longer if the cluster has more than 20 000 members.
    /// When a leader leaves the cluster or drops its [`Leader`], the next one takes over within a second, even if the
    /// network loses 5 % of the packets.
    ///
    /// This is not a lock. A leader's machine may stall in the middle of a write, and complete the write when another
    /// member already leads. If that would do harm, send the [`token`](Leader::token) with each write, and let the
    /// storage refuse a token that is lower than one that it has seen.
    ///
    /// Elections need the native wire format. With Serf's wire format, nobody leads, and an error is logged.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// # async fn job() {}
    /// let leader = cluster.elect("backup", 1);
    /// while leader.elected().await {
    ///     tokio::select! {
    ///         () = job() => {}
    ///         () = leader.deposed() => println!("another member takes over"),
    ///     }
    /// #   break;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn elect(&self, name: &str, size: usize) -> Leader<R> {
        let shared = self.shared();
        let mut seats = lock(&shared.elections.seats);
        if let Some(seat) = seats.get(name.as_bytes()).and_then(Weak::upgrade) {
            return Leader { shared: shared.clone(), seat };
        }
        let state = Arc::new(State::new(shared, name, size));
        let seat = Arc::new(Seat(state.clone()));
        seats.retain(|_, seat| seat.strong_count() > 0);
        seats.insert(name.as_bytes().into(), Arc::downgrade(&seat));
        drop(seats);
        let watch = self.watch().with_incomplete();
        shared.spawn(|shared| Task { shared, state, watch, peers: Vec::new(), complained: false, warned: None }.run());
        Leader { shared: shared.clone(), seat }
    }
}

/// A handle with which a member takes part in the election of a leader. See [`Cluster::elect`].
///
/// The member takes part until this handle and its clones are dropped. The handle does not keep the member running.
pub struct Leader<R: Runtime> {
    shared: Arc<Shared<R>>,
    seat: Arc<Seat>,
}

impl<R: Runtime> Leader<R> {
    /// Whether this member leads at the moment.
    pub fn is_local(&self) -> bool {
        self.leads().is_some()
    }

    /// The fencing token of this member, or `None` if it does not lead. It stays the same for as long as this member
    /// leads without a break. Read it once when the work begins, and send it with each write.
    ///
    /// Whenever a member begins to lead, even if it has led before, its token is higher than that of every earlier
    /// leader, provided that the conditions of [`Cluster::elect`] are met, and one of these two:
    ///
    /// - The new leader or one of the majority that elects it knows the previous token. A majority knows a token before
    ///   it is used, and all messages pass it on, but only in memory. So this holds if no participant has restarted or
    ///   runs 0.1.1, and also after restarts if each restarted member has heard from one that knows the token.
    /// - The previous token is lower than the new leader's time of day, in microseconds since 1970. A token is at least
    ///   that time. So this holds even if all members restart, unless a leader's clock is behind that of an earlier one
    ///   by more than the time between their elections. After a restart of all, that is at least the stall tolerance.
    ///
    /// Tokens are not consecutive, and fit into an `i64`. A leader that runs 0.1.1 has none.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// let leader = cluster.elect("backup", 1);
    /// leader.elected().await;
    /// if let Some(token) = leader.token() {
    ///     println!("UPDATE backups SET fence = {token}, state = 'running' WHERE fence <= {token}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn token(&self) -> Option<u64> {
        self.leads().map(|(token, _)| token)
    }

    /// What is wrong with the setup of this election at the moment, as far as this member knows. It is also logged as a
    /// warning, once a minute. The election goes on.
    ///
    /// A participant with other settings counts until it has left or been removed, or has been alive without taking
    /// part for ten times the stall tolerance. If it has failed for good, use [`Cluster::force_leave`].
    pub fn problem(&self) -> Option<ElectionProblem> {
        lock(&self.seat.0.election).problem(self.shared.runtime.now())
    }

    /// The name of the member that has this member's vote. Usually that member leads or soon will, but a member that is
    /// cut off votes for itself in vain. `None` while this member has given its vote to nobody.
    pub fn name(&self) -> Option<Name> {
        let election = lock(&self.seat.0.election);
        election.choice(self.shared.runtime.now()).cloned()
    }

    /// Waits until this member leads. Returns false if this member leaves the cluster or stops before that.
    /// Cancel-safe.
    pub async fn elected(&self) -> bool {
        self.until(|token| token.is_some()).await;
        !self.is_over()
    }

    /// Waits until this member ceases to lead, even if it soon leads again. Returns immediately if it does not lead.
    /// Cancel-safe.
    pub async fn deposed(&self) {
        let first = self.token();
        self.until(|token| token.is_none() || token != first).await;
    }

    fn is_over(&self) -> bool {
        self.seat.0.left.is_raised() || self.shared.closed.is_raised()
    }

    fn leads(&self) -> Option<(u64, Instant)> {
        // Take the lock before reading the clock. Waiting for the lock may take long, and this member may cease to lead
        // in the meantime.
        let election = lock(&self.seat.0.election);
        election.leads(self.shared.runtime.now()).filter(|_| !self.shared.closed.is_raised())
    }

    /// Waits until `is_reached` returns true, or until this member has left or stopped. The argument of `is_reached`
    /// is this member's token, if it leads.
    async fn until(&self, is_reached: impl Fn(Option<u64>) -> bool) {
        let state = &self.seat.0;
        loop {
            listener!(state.changed => changed);
            let (token, until) = self.leads().unzip();
            if is_reached(token) || self.is_over() {
                return;
            }
            let over = or(self.shared.closed.wait(), state.left.wait());
            or(over, or(changed, sleep_until(&self.shared, until))).await;
        }
    }
}

impl<R: Runtime> Clone for Leader<R> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), seat: self.seat.clone() }
    }
}

impl<R: Runtime> fmt::Debug for Leader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("is_local", &self.is_local()).field("name", &self.name()).finish()
    }
}

/// The elections in which a member takes part, by the name of the election.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    seats: Mutex<BTreeMap<Box<[u8]>, Weak<Seat>>>,
}

impl Elections {
    /// Handles the event and returns true if it is a message of an election. Returns false if it is for the
    /// application.
    ///
    /// Do not call this while the node is locked: it wakes a task that also locks the node, and an executor may run
    /// that task immediately, on the same thread.
    pub(crate) fn take(&self, event: &Event) -> bool {
        let Event::Message { from, payload, by } = event else { return false };
        if !payload.starts_with(&MARK) {
            return false;
        }
        // Ignore messages that came by stream. Elections send only datagrams, and long messages could fill the memory.
        if let (Some((election, _)), Delivery::Datagram) = (decode(payload), by) {
            let seat = lock(&self.seats).get(election).and_then(Weak::upgrade);
            if let Some(Seat(state)) = seat.as_deref() {
                let mut mail = lock(&state.mail);
                if mail.len() < MAIL_MAX {
                    mail.push((from.clone(), payload.clone()));
                }
                drop(mail);
                state.arrived.notify(usize::MAX);
            }
        }
        true
    }

    /// Gives back the votes of the other members, because this member is about to leave the cluster. Returns the
    /// messages to send before it leaves.
    pub(crate) fn resign(&self, now: impl Fn() -> Instant) -> Vec<(Name, Vec<u8>)> {
        let seats: Vec<_> = lock(&self.seats).values().filter_map(Weak::upgrade).collect();
        let mut out = Vec::new();
        for Seat(state) in seats.iter().map(|seat| &**seat) {
            let mut send = |to: &Name, message: Message<'_>| out.push((to.clone(), encode(&state.name, message)));
            let mut election = lock(&state.election);
            election.give_up(now(), &mut send);
            drop(election);
            state.changed.notify(usize::MAX);
        }
        out
    }
}

/// Shared by all [`Leader`]s that this member has for one election. When the last of them is dropped, this member no
/// longer takes part.
#[derive(Debug)]
struct Seat(Arc<State>);

impl Drop for Seat {
    fn drop(&mut self) {
        self.0.dropped.raise();
    }
}

#[derive(Debug)]
struct State {
    name: Box<[u8]>,
    election: Mutex<Election>,
    /// Messages that have not been handled yet, each with its sender.
    mail: Mutex<Vec<(Name, Box<[u8]>)>>,
    arrived: Signal,
    /// Notified when this member begins or ceases to lead, and when the time until which it leads is extended.
    changed: Signal,
    dropped: Latch,
    /// Raised when this member leaves the cluster, which cannot be undone.
    left: Latch,
}

impl State {
    fn new<R: Runtime>(shared: &Shared<R>, name: &str, size: usize) -> Self {
        let mut run = [0; 4];
        if let Err(error) = shared.runtime.fill_random(&mut run) {
            // Go on with zeros. This hardly ever happens, because a member does not even start without random numbers.
            error!(%error, "no random numbers");
        }
        let (own, lease) = shared.read(|node| (node.local().name().clone(), node.config().swim.detection_min(size)));
        let election = Election::new(own, u32::from_le_bytes(run), lease, size, shared.runtime.now());
        Self {
            name: name.as_bytes().into(),
            election: Mutex::new(election),
            mail: Mutex::default(),
            arrived: Signal::new(),
            changed: Signal::new(),
            dropped: Latch::default(),
            left: Latch::default(),
        }
    }
}

/// The task that takes part in an election.
struct Task<R: Runtime> {
    shared: Arc<Shared<R>>,
    state: Arc<State>,
    watch: Watch<R>,
    /// The other live members, in the order of their names.
    peers: Vec<Name>,
    /// Whether a permanent error has been logged. It is logged only once.
    complained: bool,
    /// When a problem was last logged.
    warned: Option<Instant>,
}

impl<R: Runtime> Task<R> {
    async fn run(mut self) {
        let (state, shared) = (self.state.clone(), self.shared.clone());
        loop {
            listener!(state.arrived => arrived);
            if shared.read(|node| node.life() != Life::Alive) {
                state.left.raise();
            }
            let is_over = state.dropped.is_raised() || state.left.is_raised();
            let (out, next) = self.step(is_over);
            for (to, payload) in out {
                self.send(&to, &payload).await;
            }
            if is_over || shared.closed.is_raised() {
                return;
            }
            let woken = or(arrived, or(state.dropped.wait(), sleep_until(&shared, Some(next))));
            or(shared.closed.wait(), woken).await;
        }
    }

    async fn send(&mut self, to: &Name, payload: &[u8]) {
        for _ in 0..SEND_TRIES {
            let send = self.shared.call(|node, now| node.send(now, to.as_bytes(), payload, Delivery::Datagram));
            match send {
                // Too many messages are waiting to be sent. Pause, so that the main loop can send some of them.
                Some(Err(SendError::Busy)) => {
                    self.shared.runtime.sleep_until(self.shared.after(Duration::from_millis(1))).await;
                }
                Some(Err(error @ (SendError::SerfWire | SendError::TooLong { .. }))) => {
                    if !core::mem::replace(&mut self.complained, true) {
                        error!(%error, "nobody can be elected");
                    }
                    return;
                }
                Some(Ok(_) | Err(SendError::NoMember | SendError::NotAlive | _)) | None => return,
            }
        }
    }

    /// Handles the messages that have arrived. Then asks for votes if it is time to, or gives all votes back if
    /// `is_over` is true. Returns the messages to send, and when to call again.
    fn step(&mut self, is_over: bool) -> (Vec<(Name, Vec<u8>)>, Instant) {
        if matches!(self.watch.refresh(), Refreshed::New { .. }) {
            let own = self.shared.read(|node| node.local().name().clone());
            self.peers = self.watch.members().iter().map(|member| member.name.clone()).collect();
            self.peers.retain(|name| *name != own);
            self.peers.sort_unstable();
        }
        let mut out = Vec::new();
        let mut send = |to: &Name, message: Message<'_>| out.push((to.clone(), encode(&self.state.name, message)));
        // Lock the node first, as a `tracing` subscriber does that asks a `Leader` while the node logs.
        let (now, next, has_changed, problem) = self.shared.read(|node| {
            let mut election = lock(&self.state.election);
            let mail = core::mem::take(&mut *lock(&self.state.mail));
            // Read the clock only now. A lease that this member grants must not begin before the request for the vote
            // has arrived.
            let now = self.shared.runtime.now();
            let led = election.leads(now);
            for (from, payload) in mail {
                if let Some((_, message)) = decode(&payload) {
                    election.handle(now, &from, message, &self.peers, &mut send);
                }
            }
            if election.problem(now).is_some() {
                let status = |name: &Name| Some(node.member(name.as_bytes())?.status());
                election.forget(|name| status(name).is_none_or(|status| status == Status::Left));
            }
            let next = if is_over {
                election.give_up(now, &mut send);
                now
            } else {
                let time_of_day = self.shared.runtime.time_of_day().duration_since(UNIX_EPOCH).unwrap_or_default();
                election.tick(now, time_of_day.as_micros() as u64, &self.peers, &mut send)
            };
            (now, next, led != election.leads(now), election.problem(now))
        });
        if let Some(problem) = problem.filter(|_| self.warned.is_none_or(|at| now >= at + QUIET)) {
            self.warned = Some(now);
            warn!(election = %String::from_utf8_lossy(&self.state.name), %problem, "election is set up wrongly");
        }
        if has_changed {
            self.state.changed.notify(usize::MAX);
        }
        (out, next)
    }
}

async fn sleep_until<R: Runtime>(shared: &Shared<R>, at: Option<Instant>) {
    match at {
        Some(at) => shared.runtime.sleep_until(at).await,
        None => pending().await,
    }
}

/// Maximum number of election messages that wait to be handled. In any election of reasonable size, the members send
/// fewer than this at a time.
const MAIL_MAX: usize = 4096;

/// Minimum time between two warnings about an election.
const QUIET: Duration = Duration::from_secs(60);

/// Maximum number of attempts to send a message while too many others are waiting to be sent.
const SEND_TRIES: u32 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(3);

    /// A cluster of 2000 members, `m0000` to `m1999`, in which up to three take part in an election.
    struct Scene {
        now: Instant,
        live: Vec<Name>,
        elections: BTreeMap<Name, Election>,
        /// Messages that have not arrived yet, each with its sender and its receiver.
        sent: Vec<(Name, Name, Vec<u8>)>,
    }

    impl Scene {
        fn new() -> Self {
            let live = (0..2000).map(|n| Name::from(format!("m{n:04}"))).collect();
            Self { now: Instant::now(), live, elections: BTreeMap::new(), sent: Vec::new() }
        }

        fn start(&mut self, name: &str) {
            let run = self.elections.len() as u32;
            self.elections.insert(name.into(), Election::new(name.into(), run, LEASE, 3, self.now));
        }

        /// Lets a member leave the cluster.
        fn leave(&mut self, name: &str) {
            let name = Name::from(name);
            let mut election = self.elections.remove(&name).expect("the member takes part");
            let mut send = |to: &Name, message: Message<'_>| {
                self.sent.push((name.clone(), to.clone(), encode(b"job", message)));
            };
            election.give_up(self.now, &mut send);
            self.live.retain(|other| *other != name);
        }

        /// Lets time pass in steps of 10 ms. Each message arrives one step after it was sent. Returns the number of
        /// messages to members that do not take part.
        fn run(&mut self, time: Duration) -> usize {
            let (end, mut wasted) = (self.now + time, 0);
            let mut peers = vec![self.live.clone(); self.elections.len()];
            for (name, peers) in self.elections.keys().zip(&mut peers) {
                peers.retain(|peer| peer != name);
            }
            while self.now < end {
                self.now += Duration::from_millis(10);
                let arrived = core::mem::take(&mut self.sent);
                wasted += arrived.iter().filter(|(_, to, _)| !self.elections.contains_key(to)).count();
                for ((name, election), peers) in self.elections.iter_mut().zip(&peers) {
                    let mut send = |to: &Name, message: Message<'_>| {
                        self.sent.push((name.clone(), to.clone(), encode(b"job", message)));
                    };
                    for (from, _, payload) in arrived.iter().filter(|(_, to, _)| to == name) {
                        let (_, message) = decode(payload).expect("a valid message");
                        election.handle(self.now, from, message, peers, &mut send);
                    }
                    election.tick(self.now, 0, peers, &mut send);
                }
            }
            wasted
        }

        fn leaders(&self) -> Vec<&Name> {
            let leading = self.elections.iter().filter(|(_, election)| election.leads(self.now).is_some());
            leading.map(|(name, _)| name).collect()
        }
    }

    #[test]
    fn members_that_take_no_part_are_left_alone() {
        let mut scene = Scene::new();
        for name in ["m0100", "m1000", "m1900"] {
            scene.start(name);
        }
        assert!(scene.run(LEASE * 3 / 2) < 3 * 2000, "each participant asks each member at most once");
        assert_eq!(scene.leaders(), ["m0100"]);
        assert_eq!(scene.run(LEASE * 5), 0, "all participants are known");

        scene.leave("m0100");
        scene.run(Duration::from_secs(1));
        assert_eq!(scene.leaders(), ["m1000"], "the next one leads within a second");
        let rounds = 30;
        assert!(scene.run(LEASE * 5) <= 16 * rounds, "one participant is missing");

        scene.leave("m1000");
        assert!(scene.run(LEASE * 5) <= 16 * rounds, "nobody can lead");
        assert!(scene.leaders().is_empty());
    }

    #[test]
    fn a_late_participant_is_found() {
        let mut scene = Scene::new();
        scene.start("m0100");
        scene.start("m1900");
        scene.run(LEASE * 4);
        assert_eq!(scene.leaders(), ["m0100"]);

        scene.start("m1000");
        scene.run(LEASE * 2);
        let choice = scene.elections[&Name::from("m1000")].choice(scene.now);
        assert!(choice.is_some_and(|name| name == "m0100"), "{choice:?}");

        scene.leave("m0100");
        scene.run(Duration::from_secs(1));
        assert_eq!(scene.leaders(), ["m1000"]);
    }
}
