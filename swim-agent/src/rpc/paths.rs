//! The RPC command `check-paths`, which finds out what passes between the agent and other members. The command
//! `swim reachability` prints what it finds.

use core::hash::BuildHasher;
use std::collections::BTreeSet;
use std::hash::RandomState;

use swim_tokio::{Cluster, Member, Status, Transport};
use tokio::task::JoinSet;

use crate::rpc::messages::replies::{Finding, Paths};

pub(crate) const ADDRESS_UNUSABLE: &str = "address_unusable";
pub(crate) const ADVERTISE_UNREACHABLE: &str = "advertise_unreachable";
pub(crate) const BLOCKED: &str = "blocked";
pub(crate) const CUT: &str = "cut";
pub(crate) const NARROW: &str = "narrow";
pub(crate) const NO_TUNNELS: &str = "no_tunnels";
pub(crate) const WITHOUT_STREAMS: &str = "without_streams";

impl Paths {
    /// Checks the paths to the live members. In a large cluster, checks those that are `wanted`, and a random sample.
    pub(super) async fn check(cluster: &Cluster, wanted: &BTreeSet<String>) -> Self {
        let config = cluster.config();
        let local = cluster.local().name;
        let full = if config.transport == Transport::Tcp { 0 } else { config.wire.datagram_len_max };
        let has_tcp = config.transport != Transport::UdpOnly;
        let mut others = cluster.members();
        others.retain(|member| member.status == Status::Alive && member.name != local);
        let advertise = cluster.advertised_address().to_string();
        let mut paths = Self { others: others.len() as u64, advertise, ..Self::default() };
        if cluster.address_report().1 {
            let name = name_of(&cluster.local());
            let address = paths.advertise.clone();
            paths.findings.push(Finding { name, address, fault: ADDRESS_UNUSABLE.to_owned(), datagram_len: 0 });
        }

        let mut waiting = choose(others, wanted, name_of).into_iter();
        let mut running = JoinSet::new();
        loop {
            for member in waiting.by_ref().take(AT_ONCE - running.len()) {
                let cluster = cluster.clone();
                running.spawn(async move { Some((Passed::check(&cluster, &member, full).await?, member)) });
            }
            let Some(done) = running.join_next().await else { break };
            let Ok(Some((passed, member))) = done else { continue };
            paths.checked += 1;
            paths.findings.extend(passed.reported_faults(full, has_tcp).into_iter().map(|fault| Finding {
                name: name_of(&member),
                address: member.address.to_string(),
                fault: fault.to_owned(),
                datagram_len: passed.datagram_len as u64,
            }));
        }
        paths.findings.sort_by(|a, b| (&a.fault, &a.name).cmp(&(&b.fault, &b.name)));
        paths
    }
}

/// What has passed in one or two checks. The fields are those of [`swim_tokio::PathReport`].
#[derive(Clone, Copy, Debug, Default)]
struct Passed {
    datagram_len: usize,
    stream: Option<bool>,
    advertise_unreachable: bool,
}

impl Passed {
    /// Random loss can spoil a check, so a bad one is repeated, and what passes in either counts. Returns `None` on
    /// Serf's wire, and if the member has failed or left meanwhile.
    async fn check(cluster: &Cluster, member: &Member, full: usize) -> Option<Self> {
        let mut passed = Self::default();
        for _ in 0..2 {
            let report = cluster.check_path(member.name.as_bytes()).await.ok()?;
            // A member that is configured to use no datagrams lacks none.
            let len = if report.transport == Transport::Tcp { full } else { report.datagram_len };
            passed.datagram_len = passed.datagram_len.max(len);
            passed.stream = passed.stream.max(report.stream);
            passed.advertise_unreachable |= report.advertise_unreachable;
            if passed.faults(full).is_empty() {
                break;
            }
        }
        Some(passed)
    }

    /// Without TCP, streams are datagrams too, so only chance lets one kind pass and not the other.
    fn reported_faults(self, full: usize, has_tcp: bool) -> Vec<&'static str> {
        let mut faults = self.faults(full);
        faults.retain(|fault| has_tcp || ![BLOCKED, WITHOUT_STREAMS].contains(fault));
        faults
    }

    /// `full` is the length of the datagrams that should pass: 0 with the transport tcp.
    fn faults(self, full: usize) -> Vec<&'static str> {
        match (self.datagram_len, self.stream) {
            (0, _) if self.advertise_unreachable => vec![ADVERTISE_UNREACHABLE],
            (0, Some(true)) if full == 0 => Vec::new(),
            (0, Some(true)) => vec![BLOCKED],
            (0, Some(false)) => vec![CUT],
            (0, None) => vec![NO_TUNNELS],
            (len, stream) => {
                let faults = [(len < full).then_some(NARROW), (stream == Some(false)).then_some(WITHOUT_STREAMS)];
                faults.into_iter().flatten().collect()
            }
        }
    }
}

/// At most [`SAMPLE_MAX`] of the members that are `wanted`, and as many of the rest, chosen at random.
fn choose<T>(mut members: Vec<T>, wanted: &BTreeSet<String>, name: impl Fn(&T) -> String) -> Vec<T> {
    let random = RandomState::new();
    members.sort_by_cached_key(|member| random.hash_one(name(member)));
    let (first, rest): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| wanted.contains(&name(member)));
    first.into_iter().take(SAMPLE_MAX).chain(rest.into_iter().take(SAMPLE_MAX)).collect()
}

/// The name as clients read it.
fn name_of(member: &Member) -> String {
    String::from_utf8_lossy(member.name.as_bytes()).into_owned()
}

/// Each check opens a tunnel, and a bad one takes seconds, so their number is limited.
pub(super) const SAMPLE_MAX: usize = 128;
const AT_ONCE: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_of_a_path() {
        type Row = (usize, usize, Option<bool>, bool, &'static [&'static str]);
        #[rustfmt::skip]
        let table: [Row; 12] = [
            // full passed stream     advertise
            (1400, 1400, Some(true),  false, &[]),
            (1400, 1400, None,        false, &[]), // An earlier release.
            (1400, 1400, Some(false), true,  &[WITHOUT_STREAMS]), // The second check got through.
            (1400, 1172, Some(true),  false, &[NARROW]),
            (1400, 1172, Some(false), false, &[NARROW, WITHOUT_STREAMS]),
            (1400, 0,    Some(true),  false, &[BLOCKED]),
            (1400, 0,    Some(true),  true,  &[ADVERTISE_UNREACHABLE]),
            (1400, 0,    Some(false), false, &[CUT]),
            (1400, 0,    None,        false, &[NO_TUNNELS]),
            (0,    0,    Some(true),  false, &[]),
            (0,    0,    Some(false), false, &[CUT]),
            (0,    0,    None,        false, &[NO_TUNNELS]),
        ];
        for row @ (full, datagram_len, stream, advertise_unreachable, faults) in table {
            assert_eq!(Passed { datagram_len, stream, advertise_unreachable }.faults(full), faults, "{row:?}");
        }
    }

    #[test]
    fn without_tcp_no_fault_tells_datagrams_from_streams() {
        let faults = |datagram_len, stream| {
            Passed { datagram_len, stream: Some(stream), advertise_unreachable: false }.reported_faults(1400, false)
        };
        assert_eq!(faults(0, true), [""; 0]);
        assert_eq!(faults(1172, false), [NARROW]);
        assert_eq!(faults(0, false), [CUT]);
    }

    #[test]
    fn large_clusters_are_sampled() {
        for (members, wanted, expected) in [(128, 0, 128), (129, 0, 128), (1000, 3, 131), (1000, 129, 256)] {
            let names = (0..wanted).map(|n: usize| n.to_string()).collect();
            let chosen = choose((0..members).collect(), &names, usize::to_string);
            assert_eq!(chosen.len(), expected);
            assert_eq!(chosen.iter().filter(|n| **n < wanted).count(), wanted.min(SAMPLE_MAX));
        }
    }
}
