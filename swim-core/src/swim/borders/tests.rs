use super::*;
use crate::rng::{Rng, Stream};

const LOCAL: ZoneId = ZoneId(1);
const REMOTE: ZoneId = ZoneId(2);

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn at(count: u64) -> Instant {
    Instant::ZERO + millis(count)
}

/// Two zones of so many members, 20 ms apart.
fn zones(members: usize) -> Borders {
    let mut borders = Borders::new(millis(10));
    borders.track(at(0), LOCAL, members, true);
    borders.track(at(0), REMOTE, members, false);
    (0..3).for_each(|_| borders.note_ack(at(0), REMOTE, 50, millis(20)));
    borders
}

/// The same with a border that is strained from 3 s on.
fn strained(members: usize) -> Borders {
    let mut borders = zones(members);
    for second in 1..=3 {
        borders.note_ack(at(second * 1000), REMOTE, 50, millis(200));
    }
    borders
}

#[test]
fn only_a_delay_that_persists_makes_a_border_narrow() {
    #[rustfmt::skip]
    let table = [
        // when each answer comes and its round trip, in ms; whether the border is narrow then
        ("a queue",           &[(100, 30), (200, 30), (300, 30)][..],                   true),
        ("delayed acks",      &[(100, 24), (200, 24), (300, 24)],                       false),
        ("two stalls",        &[(1000, 900), (2000, 900)],                              false),
        ("an outage",         &[(3000, 2000), (3001, 1500), (3002, 900), (3003, 100)],  false),
        ("TCP after it",      &[(1000, 900), (2000, 900), (3000, 900), (4000, 900)],    false),
        ("a queue at times",  &[(100, 30), (200, 20), (300, 30), (400, 20), (500, 30)], true),
    ];
    for (name, answers, is_narrow) in table {
        let mut borders = zones(30);
        answers.iter().for_each(|(now, rtt)| borders.note_ack(at(*now), REMOTE, 50, millis(*rtt)));
        assert_eq!(borders.is_narrow(REMOTE), is_narrow, "{name}");
    }
}

#[test]
fn a_very_long_queue_shows_later() {
    let mut borders = zones(30);
    let answers = (1..20).find(|second| {
        borders.note_ack(at(second * 1000), REMOTE, 50, millis(900));
        borders.is_narrow(REMOTE)
    });
    assert_eq!(answers, Some(9));
}

#[test]
fn short_packets_do_not_show_that_long_ones_pass() {
    for (rtt, is_narrow) in [(20, false), (40, true)] {
        let mut borders = zones(30);
        borders.note_offer(REMOTE, 100);
        assert!(!borders.is_narrow(REMOTE));
        borders.note_offer(REMOTE, 500);
        assert!(borders.is_narrow(REMOTE));
        borders.note_ack(at(1000), REMOTE, 500, millis(rtt));
        borders.note_offer(REMOTE, 500);
        assert_eq!(borders.is_narrow(REMOTE), is_narrow);
    }
}

#[test]
fn a_border_is_narrow_until_it_has_been_measured() {
    for (round_trips, is_narrow) in [(&[20, 20][..], true), (&[20, 20, 20], false), (&[900, 1500, 700, 600], true)] {
        let mut borders = Borders::new(millis(10));
        borders.track(at(0), LOCAL, 30, true);
        borders.track(at(0), REMOTE, 30, false);
        (1..).zip(round_trips).for_each(|(step, rtt)| borders.note_ack(at(step * 2000), REMOTE, 50, millis(*rtt)));
        assert_eq!(borders.is_narrow(REMOTE), is_narrow, "{round_trips:?}");
    }
}

#[test]
fn delays_that_also_occur_in_the_local_zone_are_no_queue() {
    let mut borders = zones(30);
    for step in 1..=20 {
        borders.note_ack(at(step * 100), LOCAL, 50, millis(if step % 2 == 0 { 15 } else { 1 }));
    }
    (21..=30).for_each(|step| borders.note_ack(at(step * 100), REMOTE, 50, millis(32)));
    assert!(!borders.is_narrow(REMOTE) && !borders.is_narrow(LOCAL));
    (31..=33).for_each(|step| borders.note_ack(at(step * 100), REMOTE, 50, millis(60)));
    assert!(borders.is_narrow(REMOTE));
}

#[test]
fn busy_hosts_excuse_long_delays_but_a_pause_does_not() {
    #[rustfmt::skip]
    let table = [
        // ms between four late local answers; the remote round trip; the state, and what a timeout of 600 ms becomes
        (200, 220, State::Wide,     50),
        (200, 720, State::Strained, 600),
        (1,   220, State::Strained, 600),
    ];
    for row @ (apart, rtt, state, rto) in table {
        let mut borders = zones(30);
        (0..200).for_each(|_| borders.note_ack(at(0), REMOTE, 50, millis(20)));
        borders.note_ack(at(0), LOCAL, 50, millis(1));
        (0..4).for_each(|step| borders.note_ack(at(1000 + step * apart), LOCAL, 50, millis(140)));
        (2..20).for_each(|second| borders.note_ack(at(second * 1000), REMOTE, 50, millis(rtt)));
        assert_eq!(borders.count(at(20_000), state), 1, "{row:?}");
        assert_eq!([REMOTE, LOCAL].map(|zone| borders.wide_rto(zone, millis(600))), [rto, 600].map(millis), "{row:?}");
    }
}

#[test]
fn prompt_answers_end_the_strain_and_then_make_a_border_wide() {
    // Members in the local zone; the answers that end the strain; what 12 s of silence count.
    for (members, answers, silence) in [(8, 0, 12), (50, 3, 4)] {
        let (mut borders, later) = (strained(members), at(15_000));
        assert_eq!([100, 200].map(|rtt| borders.has_queued(REMOTE, millis(rtt))), [false, true]);
        borders.note_heard(at(3000), REMOTE);
        assert_eq!(borders.silence(later, REMOTE).as_secs(), silence);
        for answer in 0..12 {
            let expected = if answer < answers { State::Strained } else { State::Narrow };
            assert_eq!(borders.state(later, REMOTE), expected, "{members} members, {answer} answers");
            borders.note_ack(later, REMOTE, 50, millis(20));
        }
        assert_eq!(borders.state(later, REMOTE), State::Wide);
    }
}

#[test]
fn nothing_is_throttled_at_a_wide_border_even_in_an_outage() {
    let (mut borders, now, rng) = (zones(64), at(9000), &mut Rng::new([1; 32], Stream::Healing));
    borders.note_heard(at(1000), REMOTE);
    borders.note_silence(now, REMOTE, at(2000), 5);
    for _ in 0..50 {
        assert_eq!(
            borders.probe_throttle(now, REMOTE, millis(60_000), true),
            ProbeThrottle { interval: 1, tolerance: 1 }
        );
        assert!(
            !borders.skips_probe(now, REMOTE, millis(60_000), rng) && !borders.shares_verdicts(now, REMOTE, millis(1))
        );
        assert!(!borders.skips_repeated_pings(REMOTE) && !borders.skips_coordinates(REMOTE));
        assert!(borders.gossips_to(REMOTE, rng) && borders.reconnects(now, REMOTE, rng));
        assert!(!borders.leaves_to_repair(now, REMOTE) && !borders.waits_for_zone_fetchers(now, REMOTE, rng));
        assert!(!borders.puts_off_test(now, REMOTE, 9, rng));
        assert_eq!(borders.comparers(now, REMOTE, rng), (0, 1));
    }
}

#[test]
fn after_a_slow_answer_probes_are_throttled_until_the_next_prompt_one() {
    let mut borders = zones(64);
    for (now, rtt, interval, tolerance) in [(1000, 600, 8, 4), (2000, 20, 1, 1)] {
        borders.note_ack(at(now), REMOTE, 50, millis(rtt));
        borders.note_heard(at(now), REMOTE);
        assert!(!borders.is_narrow(REMOTE));
        assert_eq!(borders.probe_throttle(at(now), REMOTE, millis(5000), true), ProbeThrottle { interval, tolerance });
    }
}

#[test]
fn the_silence_of_a_zone_proves_nothing_unless_we_have_probed_it() {
    let (mut borders, second) = (strained(20), millis(1000));
    assert!(!borders.shares_verdicts(at(4000), REMOTE, second));
    borders.note_silence(at(4000), REMOTE, at(3000), 2);
    assert_eq!([4, 5].map(|time| borders.shares_verdicts(at(4000), REMOTE, second * time)), [true, false]);
    borders.note_heard(at(4000), REMOTE);
    assert!(!borders.shares_verdicts(at(9000), REMOTE, second));
}

#[test]
fn each_zone_has_its_own_timeout() {
    let mut borders = Borders::new(millis(10));
    borders.track(at(0), LOCAL, 1, true);
    borders.track(at(0), REMOTE, 1, false);
    borders.note_ack(at(0), REMOTE, 50, millis(200));
    assert_eq!(borders.rto_to(LOCAL), millis(600), "until it has been measured");
    (0..1000).for_each(|_| borders.note_ack(at(0), LOCAL, 50, millis(1)));
    assert!(borders.rto_to(LOCAL) < millis(2));
    assert_eq!([borders.rto_to(REMOTE), borders.rto_to(ZoneId::NONE), borders.rto()], [millis(600); 3]);
}

#[test]
fn an_outage_does_not_lengthen_the_timeout_of_a_wide_border() {
    for (mut borders, is_long) in [(zones(30), false), (strained(30), true)] {
        borders.note_ack(at(9000), REMOTE, 50, millis(3000));
        assert_eq!(borders.rto_to(REMOTE) > millis(1000), is_long);
    }
}

#[test]
fn only_so_many_zones_without_members_are_kept() {
    let mut borders = Borders::new(millis(10));
    for zone in (1..200).map(ZoneId) {
        [1, 0].into_iter().for_each(|members| borders.track(at(0), zone, members, false));
        borders.note_ack(at(0), zone, 50, millis(200));
    }
    assert!(borders.by_zone.len() <= ZONES_KEPT);
}
