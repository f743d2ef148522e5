//! Discoveries of paths that lose nothing at random, with a round timeout of 50 ms.

use super::discovery::Fault;
use super::*;
use crate::testing::address;

const FULL: usize = 1400;

/// What passes: the longest datagram, streams, and datagrams to our advertised address.
#[derive(Clone, Copy, Debug)]
struct Network(usize, bool, bool);

/// Runs the discoveries until `end` seconds, as `node/paths.rs` does. Returns the reported faults.
fn discover(paths: &mut Paths, Network(len_max, has_stream, is_advertised): Network, end: u64) -> Vec<Fault> {
    let mut faults = Vec::new();
    while let Some(now) = paths.next_due().filter(|due| *due <= at(end * 1000)) {
        for to in paths.due(now) {
            if paths.get(to).unwrap().is_over() {
                paths.remove(to);
                continue;
            }
            let has_tcp = paths.has_tcp();
            let round = |discovery: &mut Discovery| {
                let probes = discovery.next_round(now, to, FULL, Duration::from_millis(50));
                faults.extend(core::iter::from_fn(|| discovery.take_fault(now, Duration::from_secs(15), has_tcp)));
                probes
            };
            for probe in paths.change(now, to, now, round).unwrap().into_iter().flatten() {
                let passes = match probe {
                    PathProbe::Datagram(len) => len <= len_max && is_advertised,
                    PathProbe::Source => len_max > 0,
                    PathProbe::Stream => has_stream,
                };
                if passes {
                    paths.on_answer(now, to, probe);
                }
            }
        }
    }
    faults
}

fn at(millis: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(millis)
}

fn in_doubt(peers: u8) -> Paths {
    let mut paths = Paths::new(Transport::Udp, FULL, true);
    (2..2 + peers).for_each(|n| paths.doubt(at(0), address(n), FULL, at(0)));
    paths
}

#[test]
fn each_fault_is_found_reported_once_and_forgotten_when_it_ends() {
    use Fault::{Advertise, Blocked, Cut, Narrow, NoStreams};
    #[rustfmt::skip]
    let table: [(Network, usize, &[Fault]); 9] = [
        // the network; the longest datagram that is sent after a second; the reports
        (Network(1400, true,  true),  UNLIMITED, &[]),
        (Network(1372, true,  true),  1372,      &[Narrow]),
        (Network(1252, true,  true),  1252,      &[Narrow]),
        (Network(1200, true,  true),  1172,      &[Narrow]),
        (Network(548,  true,  true),  508,       &[Narrow]),
        (Network(1252, false, true),  1252,      &[Narrow, NoStreams]),
        (Network(0,    true,  true),  0,         &[Blocked]),
        (Network(0,    false, true),  UNLIMITED, &[Cut]),
        (Network(1400, true,  false), UNLIMITED, &[Advertise]),
    ];
    for (network, len_max, faults) in table {
        let mut paths = in_doubt(1);
        assert_eq!(discover(&mut paths, network, 1), [], "{network:?}");
        assert_eq!(paths.len_max(at(1000), address(2)), len_max, "{network:?}");
        assert_eq!(discover(&mut paths, network, 1000), faults, "{network:?}");
        let is_silent = paths.get(address(2)).is_some_and(Discovery::is_silent);
        assert_eq!(is_silent, matches!(faults, [Blocked | Cut | Advertise]), "{network:?}");
        assert_eq!(discover(&mut paths, Network(FULL, true, true), 1121), []);
        assert_eq!((paths.iter().count(), paths.len_max(at(1_121_000), address(2))), (0, UNLIMITED), "{network:?}");
    }
}

#[test]
fn without_tcp_neither_datagrams_nor_streams_are_blamed_alone() {
    #[rustfmt::skip]
    let table: [(Network, &[Fault]); 3] = [
        (Network(0,    true,  true), &[]),
        (Network(1252, false, true), &[Fault::Narrow]),
        (Network(0,    false, true), &[Fault::Cut]),
    ];
    for (network, faults) in table {
        let mut paths = Paths::new(Transport::UdpOnly, FULL, true);
        paths.doubt(at(0), address(2), FULL, at(0));
        assert_eq!(discover(&mut paths, network, 1000), faults, "{network:?}");
    }
}

#[test]
fn several_paths_with_one_fault_stand_for_the_others() {
    #[rustfmt::skip]
    let table = [
        // the longest datagram, on so many paths in doubt; what is assumed of another path
        (0,    1, UNLIMITED),
        (0,    2, 0),
        (1252, 2, UNLIMITED),
        (1252, 3, 1252),
    ];
    for (len, peers, assumed) in table {
        let mut paths = in_doubt(peers);
        discover(&mut paths, Network(len, true, true), 2);
        assert_eq!(paths.len_max(at(2000), address(99)), assumed, "{len} bytes on {peers} paths");
        paths.on_datagram(at(2000), address(98));
        paths.on_answer(at(2000), address(98), PathProbe::Datagram(FULL));
        assert_eq!(paths.len_max(at(2000), address(99)), UNLIMITED, "after a good path was seen");
    }
}

#[test]
fn an_ack_ends_the_doubt_only_if_its_packet_was_as_long() {
    for (len, is_doubted) in [(100, true), (FULL - 1, true), (FULL, false)] {
        let mut paths = in_doubt(1);
        paths.on_acked(address(2), len);
        assert_eq!(paths.get(address(2)).is_some(), is_doubted, "{len} bytes");
    }
}

#[test]
fn a_peer_without_datagrams_is_not_followed_just_after_one_has_passed() {
    let mut paths = Paths::new(Transport::Udp, FULL, true);
    paths.on_peer_without_datagrams(at(0), address(2), false);
    assert_eq!(paths.len_max(at(0), address(2)), 0);
    discover(&mut paths, Network(FULL, true, true), 1);
    for (millis, len_max) in [(5999, UNLIMITED), (6000, 0)] {
        paths.on_peer_without_datagrams(at(millis), address(2), false);
        assert_eq!(paths.len_max(at(millis), address(2)), len_max, "at {millis} ms");
    }
}

#[test]
fn a_peer_without_datagrams_is_followed_at_once_if_the_path_was_never_blocked() {
    let mut paths = in_doubt(1);
    discover(&mut paths, Network(FULL, true, true), 1);
    paths.on_peer_without_datagrams(at(1000), address(2), false);
    assert_eq!(paths.len_max(at(1000), address(2)), 0);
}

#[test]
fn a_node_without_datagrams_does_not_miss_them() {
    let mut paths = Paths::new(Transport::Tcp, FULL, true);
    paths.doubt(at(0), address(2), FULL, at(0));
    assert_eq!(discover(&mut paths, Network(0, true, true), 60), []);
    assert_eq!(paths.iter().count(), 0);
}

#[test]
fn checking_a_good_path_takes_one_probe() {
    let mut paths = Paths::new(Transport::Udp, FULL, true);
    paths.check(at(0), address(2), &[0; 1000], false, Duration::ZERO);
    let round = |discovery: &mut Discovery| discovery.next_round(at(0), address(2), FULL, Duration::from_millis(50));
    assert_eq!(paths.change(at(0), address(2), at(0), round), Some([Some(PathProbe::Datagram(1000)), None, None]));
}

#[test]
fn a_long_timeout_does_not_hold_up_a_discovery() {
    let mut paths = in_doubt(1);
    let to = paths.due(at(0))[0];
    paths.change(at(0), to, at(0), |discovery| discovery.next_round(at(0), to, FULL, Duration::from_secs(15)));
    assert_eq!(paths.next_due(), Some(at(1000)));
}

#[test]
fn only_the_first_narrow_path_brings_the_next_check_forward() {
    // The longest datagram that passes the checked path; whether another path is checked a second later.
    for (len, is_checked) in [(FULL, false), (0, false), (1252, true)] {
        let mut paths = Paths::new(Transport::Udp, FULL, true);
        paths.check(at(0), address(2), &[0; FULL], false, Duration::ZERO);
        discover(&mut paths, Network(len, true, true), 1);
        assert_eq!(paths.wants_check(at(1000), address(3), FULL), is_checked, "{len} bytes");
    }
}

#[test]
fn everything_is_bounded() {
    let mut paths = Paths::new(Transport::Udp, FULL, true);
    for port in 1..10_000 {
        let peer = SocketAddr::new(address(2).ip(), port);
        paths.doubt(at(0), peer, 0, at(0));
        paths.note_source(peer, address(3));
        paths.on_asked(at(0), SequenceNumber(port.into()), peer, PathProbe::Source);
    }
    assert_eq!((paths.discoveries.len(), paths.asked.len()), (DISCOVERIES_MAX, ASKED_MAX));
    assert!(paths.advertised.len() <= SOURCES_MAX);
    let rounds = |paths: &mut Paths, millis, is_congested| {
        (0..1000).filter(|_| paths.take_round(at(millis), is_congested, 1)).count()
    };
    assert_eq!([(0, false), (100, false), (5000, true)].map(|(ms, is)| rounds(&mut paths, ms, is)), [101, 10, 13]);
}
