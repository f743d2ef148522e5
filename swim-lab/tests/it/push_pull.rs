//! Tests full state exchanges and joining: `docs/protocol/swim.md` section 10.

use core::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use swim_core::ids::CommandId;
use swim_core::node::input::{CommandError, ExchangeError, Reply, StreamFailure};
use swim_core::versions::{VersionRange, Versions};
use swim_core::wire;
use swim_core::wire::codec::Codec;
use swim_core::wire::message::State;
use swim_core::{Admission, Candidate, Instant, Refusal};
use swim_sim::internal::StreamNews;
use swim_sim::internal::VERSIONS;
use swim_sim::internal::{EntrySaid, Puppet, Said, StreamSaid};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 10;

fn accepted(puppet: &Puppet) -> Vec<Instant> {
    let streams = puppet.streams().into_iter();
    streams.filter(|heard| matches!(heard.news, StreamNews::Accepted(_))).map(|heard| heard.at).collect()
}

/// A scripted peer (puppet) that takes part in full state exchanges.
fn partner(net: &mut TestNet, name: &str) -> Puppet {
    let puppet = net.puppet(name);
    puppet.behave(|manner| (manner.listens, manner.push_pull) = (true, Some(ms(0))));
    puppet
}

/// Starts a full state exchange between a puppet and the node `n1`, in which the puppet sends `entries`. Returns the
/// answer, if any.
fn exchange(net: &mut TestNet, puppet: &Puppet, join: bool, entries: Vec<EntrySaid>) -> Option<StreamSaid> {
    puppet.forget();
    net.dial(puppet, "n1", &StreamSaid::PushPull { join, entries, user_state: Vec::new() });
    net.run_for(ms(20));
    puppet.stream_messages().pop().map(|(_, said)| said)
}

fn entries_of(said: Option<StreamSaid>) -> BTreeMap<String, (Option<State>, u32)> {
    let Some(StreamSaid::PushPull { entries, .. }) = said else { panic!("{said:?} is no push/pull") };
    entries.into_iter().map(|entry| (entry.name, (entry.state, entry.incarnation))).collect()
}

fn outcome(net: &TestNet, command: CommandId) -> Vec<Reply> {
    net.replies("n1", command).into_iter().map(|(_, reply)| reply).collect()
}

/// In clusters of more than 32 members, the interval between two full state exchanges grows with the logarithm of the
/// cluster's size (docs/protocol/swim.md 10.1, column LAN).
#[test]
fn large_clusters_exchange_less_often() {
    #[rustfmt::skip]
    let table = [
        // The size of the cluster, and the interval between two full state exchanges:
        // members, seconds
        (2,     30),
        (32,    30),
        (33,    60),
        (64,    60),
        (65,    90),
        (129,  120),
    ];
    for (n, wait) in table {
        let mut net = TestNet::bench_with(SEED, |config| config.swim.push_pull_interval = secs(30));
        let puppets: Vec<Puppet> = (2..=n)
            .map(|i| {
                let puppet = net.member(&format!("m{i}"));
                puppet.behave(|manner| (manner.listens, manner.push_pull) = (true, Some(ms(0))));
                puppet
            })
            .collect();
        net.run_for(secs(61 + 4 * wait));
        let mut exchanges: Vec<Instant> = puppets.iter().flat_map(accepted).collect();
        exchanges.sort();
        let first = exchanges[0] - Instant::ZERO;
        assert!(first >= secs(30) && first <= secs(61), "a random delay, then one wait: {first:?}");
        assert!(exchanges.len() >= 4, "n = {n}: {exchanges:?}");
        for pair in exchanges.windows(2) {
            let gap = pair[1] - pair[0];
            assert!(gap >= secs(wait) && gap < secs(wait) + ms(100), "n = {n}: {gap:?}");
        }
        let flags: BTreeSet<bool> = puppets
            .iter()
            .flat_map(Puppet::stream_messages)
            .map(|(_, said)| matches!(said, StreamSaid::PushPull { join: true, .. }))
            .collect();
        assert_eq!(flags, BTreeSet::from([false]), "none of them is a join");
    }
}

/// With an interval of 0, a node starts no periodic full state exchanges (docs/protocol/swim.md 10.1).
#[test]
fn exchanges_can_be_turned_off() {
    let mut net = TestNet::bench(SEED);
    let b = net.member("b");
    b.behave(|manner| manner.listens = true);
    net.run_for(secs(300));
    assert_eq!(accepted(&b), []);
}

/// A node starts its first full state exchange after one interval and a random part of another. So nodes that are
/// started together do not all exchange states at the same time (docs/protocol/swim.md 10.1).
#[test]
fn the_first_exchange_is_spread_over_an_interval() {
    let mut firsts = BTreeSet::new();
    for seed in 0..20 {
        let mut net = TestNet::bench_with(seed, |config| config.swim.push_pull_interval = secs(30));
        let b = net.member("b");
        b.behave(|manner| manner.listens = true);
        net.run_for(secs(61));
        let first = accepted(&b).first().copied();
        firsts.insert(first.unwrap_or_else(|| panic!("seed {seed}: none within two intervals")));
    }
    assert_eq!(firsts.len(), 20);
    let (first, last) = (firsts.first().expect("20 seeds"), firsts.last().expect("20 seeds"));
    assert!(*last - *first > secs(15), "{firsts:?}");
    assert!(*first - Instant::ZERO >= secs(30), "{firsts:?}");
}

/// In a full state exchange, a node sends the records of all members in all states, its own included, and the state of
/// Serf's layer. If the request has the flag `Join`, the reply has it too, and does not list the joining node yet
/// (docs/protocol/swim.md 10.2, 10.3 last but one paragraph; docs/protocol/memberlist-wire.md 4.7).
#[test]
fn everything_is_sent_but_the_joiner_itself() {
    for codec in [Codec::Native, Codec::Serf] {
        let mut net = TestNet::bench_with(SEED, move |config| {
            if codec == Codec::Serf {
                config.wire = wire::Config::serf();
            }
        });
        let (a, b, c) = (net.member("a"), net.member("b"), net.member("c"));
        let d = net.member("d");
        net.tell(&a, "n1", a.alive(4));
        net.tell(&a, "n1", a.suspect("b", 2));
        net.tell(&a, "n1", a.dead("c", 3));
        net.tell(&a, "n1", d.dead("d", 1));
        let joiner = net.puppet("joiner");
        for join in [true, false] {
            let said = exchange(&mut net, &joiner, join, vec![joiner.entry(1, State::Alive)]);
            assert_matches!(said, Some(StreamSaid::PushPull { join: repeated, .. }) if repeated == join);
            let Some(StreamSaid::PushPull { user_state, .. }) = &said else { unreachable!() };
            assert!(!user_state.is_empty());
            assert!(codec == Codec::Native || user_state[0] == 2, "Serf's kind byte");
            let mut expected = BTreeMap::from([
                ("n1".to_owned(), (Some(State::Alive), 1)),
                ("a".to_owned(), (Some(State::Alive), 4)),
                ("b".to_owned(), (Some(State::Suspect), 2)),
                ("c".to_owned(), (Some(State::Dead), 3)),
                ("d".to_owned(), (Some(State::Left), 1)),
            ]);
            if !join {
                expected.insert("joiner".to_owned(), (Some(State::Alive), 1));
            }
            assert_eq!(entries_of(said), expected, "{codec:?}, join {join}");
        }
        assert_eq!((b.stream_messages(), c.stream_messages()), (vec![], vec![]));
    }
}

/// How a node handles an entry that it receives in a full state exchange depends on the state in the entry. Alive
/// counts as an alive message. Suspect and dead both count as a suspicion that the node has raised itself, never as a
/// death. Left counts as a leave. Any other state has no effect. Unknown members cannot be accused
/// (docs/protocol/swim.md 10.3 step 3).
#[test]
fn received_states_count_as_messages() {
    #[rustfmt::skip]
    let table = [
        // The received state, and the member's record afterwards, if `n1` knew the member before and if it did not:
        // received             known member becomes      unknown member becomes
        (Some(State::Alive),    Some((State::Alive,   3)), Some((State::Alive, 3))),
        (Some(State::Suspect),  Some((State::Suspect, 3)), None),
        (Some(State::Dead),     Some((State::Suspect, 3)), None),
        (Some(State::Left),     Some((State::Left,    3)), None),
    ];
    for (received, known, unknown) in table {
        let mut net = TestNet::bench(SEED);
        let (e, k, u, w) = (net.puppet("e"), net.member("k"), net.puppet("u"), net.member("w"));
        let entries = [&k, &u].map(|puppet| EntrySaid { state: received, ..puppet.entry(3, State::Alive) });
        exchange(&mut net, &e, false, Vec::from_iter(entries));
        assert_eq!(net.state_at("n1", "k"), known, "{received:?}");
        assert_eq!(net.state_at("n1", "u"), unknown, "{received:?}");
        net.run_for(secs(1));
        if known.is_some_and(|(state, _)| state == State::Suspect) {
            let ours = Said::Suspect { incarnation: 3, node: "k".to_owned(), from: "n1".to_owned() };
            let relayed = w.messages_where(|said| matches!(said, Said::Suspect { .. }));
            assert!(!relayed.is_empty());
            assert!(relayed.iter().all(|(_, said)| *said == ours), "{relayed:?}");
        }
    }
}

/// An entry with an unknown state in a full state exchange has no effect (docs/protocol/swim.md 10.3 step 3, "other").
#[test]
fn an_unknown_state_has_no_effect() {
    let mut net = TestNet::bench(SEED);
    let (e, k) = (net.puppet("e"), net.member("k"));
    let strange = EntrySaid { state: None, ..k.entry(3, State::Alive) };
    exchange(&mut net, &e, false, vec![strange, e.entry(1, State::Alive)]);
    assert_eq!(net.state_at("n1", "k"), Some((State::Alive, 1)));
    assert_eq!(net.state_at("n1", "e"), Some((State::Alive, 1)), "the other entries are accepted");
}

/// A suspicion that a node learns of in a full state exchange counts as its own. It does not confirm an existing
/// suspicion, however often it is repeated (docs/protocol/swim.md 10.3, below the table).
#[test]
fn suspicion_learned_by_exchange_confirms_nothing() {
    let mut net = TestNet::bench(SEED);
    let x = net.member("x");
    let others = ["a", "b", "c"].map(|name| net.member(name));
    for other in &others {
        let entry = x.entry(1, State::Suspect);
        exchange(&mut net, other, false, vec![other.entry(1, State::Alive), entry]);
    }
    assert_eq!(net.state_at("n1", "x"), Some((State::Suspect, 1)));
    assert_eq!(net.stats("n1").suspicions_confirmed, 0);
}

/// If a full state exchange contains an accusation against the node that receives it, the node refutes it like any
/// other (docs/protocol/swim.md 10.3, below the table).
#[test]
fn entries_about_ourselves_are_refuted() {
    for (state, incarnation, becomes) in
        [(State::Suspect, 1, 2), (State::Dead, 6, 7), (State::Left, 6, 7), (State::Alive, 6, 7)]
    {
        let mut net = TestNet::bench(SEED);
        let e = net.puppet("e");
        let about_us = EntrySaid {
            name: "n1".to_owned(),
            address: net.address("n1"),
            meta: Vec::new(),
            incarnation,
            state: Some(state),
            versions: Some(VERSIONS),
        };
        exchange(&mut net, &e, false, vec![e.entry(1, State::Alive), about_us]);
        assert_eq!(net.state_at("n1", "n1"), Some((State::Alive, becomes)), "{state:?} at {incarnation}");
    }
}

/// In a full state exchange, entries with incompatible versions are skipped, and the others are accepted. (memberlist
/// aborts the whole merge: docs/protocol/swim.md 10.3 step 1; docs/protocol/memberlist-wire.md 10.2.)
#[test]
fn who_does_not_fit_is_left_out() {
    let range = |min, max, current| VersionRange { min, max, current };
    let with = |protocol, application| Some(Versions { protocol, application, features: 0 });
    let (p, a) = (VERSIONS.protocol, VERSIONS.application);
    #[rustfmt::skip]
    let table = [
        // The state and the versions in an entry, and whether the entry is accepted:
        // state          versions                            accepted
        (State::Alive,    Some(VERSIONS),                     true),
        (State::Alive,    with(range(3, 5, 3), a),            false), // does not know version 2, which n1 speaks
        (State::Alive,    with(range(1, 1, 1), a),            false), // knows only version 1
        (State::Alive,    with(range(1, 5, 6), a),            false), // speaks a version outside its own range
        (State::Alive,    with(range(2, 5, 1), a),            false), // the same, although n1 knows that version
        (State::Alive,    with(p, range(4, 5, 3)),            false),
        (State::Alive,    with(p, range(0, 0, 0)),            false), // not Serf
        (State::Alive,    with(p, range(2, 5, 4)),            true),
        (State::Alive,    None,                               false),
        (State::Dead,     with(range(1, 5, 9), a),            false), // x is unknown, so it cannot be accused
    ];
    for (state, versions, taken) in table {
        let row = format!("{state:?}, {versions:?}");
        // First case: `n1` accepts the stream.
        let mut net = TestNet::bench_with(SEED, |config| config.wire = wire::Config::serf());
        let (e, x) = (net.puppet("e"), net.puppet("x"));
        let entries = vec![EntrySaid { versions, ..x.entry(1, state) }, e.entry(1, State::Alive)];
        exchange(&mut net, &e, true, entries.clone());
        let found = ["e", "x"].map(|name| net.state_at("n1", name).is_some());
        assert_eq!(found, [true, taken], "accepting, {row}");

        // Second case: `n1` opens the stream.
        let mut net = TestNet::bench_with(SEED, |config| config.wire = wire::Config::serf());
        let e = partner(&mut net, "e");
        e.set_entries(entries, Vec::new());
        let command = net.join_at("n1", &[e.address()]);
        net.run_for(ms(100));
        assert_eq!(outcome(&net, command), [Reply::SeedReached(e.address()), Reply::Done(Ok(()))], "{row}");
        let found = ["e", "x"].map(|name| net.state_at("n1", name).is_some());
        assert_eq!(found, [true, taken], "dialling, {row}");
    }
}

/// If no entry in a full state exchange is compatible, the node that receives the entries refuses the exchange. If this
/// node has opened the stream to join, the join fails and reports the reason. If it has accepted the stream, the other
/// side does not learn of the refusal, because the answer is sent before the entries are checked.
#[test]
fn nobody_joins_those_it_does_not_understand() {
    let odd = Some(Versions { protocol: VersionRange { min: 3, max: 5, current: 3 }, ..VERSIONS });
    let mut net = TestNet::bench(SEED);
    let e = net.puppet("e");
    let entries = vec![EntrySaid { versions: odd, ..e.entry(1, State::Alive) }];
    let reply = exchange(&mut net, &e, true, entries.clone());
    assert_matches!(reply, Some(StreamSaid::PushPull { .. }));
    assert_eq!((net.state_at("n1", "e"), net.stats("n1").push_pulls_refused), (None, 1));

    let mut net = TestNet::bench(SEED);
    let e = partner(&mut net, "e");
    e.set_entries(entries, Vec::new());
    let command = net.join_at("n1", &[e.address()]);
    net.run_for(ms(100));
    let replies = outcome(&net, command);
    let [Reply::SeedFailed(at, ExchangeError::Merge(error)), Reply::Done(Err(CommandError::NoSeed))] = &replies[..]
    else {
        panic!("{replies:?}");
    };
    assert_eq!(*at, e.address());
    assert_eq!(
        error.to_string(),
        "incompatible versions: this member uses protocol 2 (supports 1 to 5) and application protocol 5 \
         (supports 2 to 5), but the peer uses protocol 3 (supports 3 to 5) and application protocol 5 (supports 2 to 5)"
    );
}

fn no_strangers(candidate: &Candidate<'_>) -> Result<(), Refusal> {
    if candidate.name.starts_with(b"stranger") { Err(Refusal("a stranger")) } else { Ok(()) }
}

/// If the application rejects one entry during a join, the whole exchange is rejected. In a periodic exchange, only the
/// member in this entry is rejected (docs/protocol/swim.md 10.3 step 2, 3.2 step 3).
#[test]
fn a_veto_refuses_the_whole_join() {
    for (join, merged) in [(true, false), (false, true)] {
        let mut net = TestNet::bench_with(SEED, |config| {
            config.admission = Some(Admission { name: "no-strangers", admit: no_strangers });
        });
        let (e, stranger) = (net.puppet("e"), net.puppet("stranger"));
        exchange(&mut net, &e, join, vec![e.entry(1, State::Alive), stranger.entry(1, State::Alive)]);
        assert_eq!(net.state_at("n1", "stranger"), None, "join: {join}");
        assert_eq!(net.state_at("n1", "e").is_some(), merged, "join: {join}");
    }
}

/// A join reports the result for each seed, and succeeds if at least one seed was reached. The message to a seed has
/// the flag `Join` and lists the joining node (docs/protocol/swim.md 10.4).
#[test]
fn a_join_reports_on_every_seed() {
    let mut net = TestNet::bench(SEED);
    let (good, closing) = (partner(&mut net, "good"), net.puppet("closing"));
    closing.behave(|manner| (manner.listens, manner.hangs_up) = (true, true));
    let nobody = net.fresh_address();
    let command = net.join_at("n1", &[nobody, closing.address(), good.address()]);
    net.run_for(secs(1));
    let expected = [
        Reply::SeedFailed(nobody, ExchangeError::Stream(StreamFailure::Refused)),
        Reply::SeedReached(good.address()),
        // This result comes later than the others, because a seed that closes the stream may only be busy, so it is
        // tried a few more times.
        Reply::SeedFailed(closing.address(), ExchangeError::Closed),
        Reply::Done(Ok(())),
    ];
    assert_eq!(outcome(&net, command), expected);
    assert_eq!(net.state_at("n1", "good"), Some((State::Alive, 1)));
    let said = good.stream_messages().pop().map(|(_, said)| said);
    assert_matches!(said, Some(StreamSaid::PushPull { join: true, .. }));
    assert_eq!(entries_of(said), BTreeMap::from([("n1".to_owned(), (Some(State::Alive), 1))]));
}

/// A join that reaches no seed fails and is not retried (docs/protocol/swim.md 10.4).
#[test]
fn a_join_that_reaches_nobody_fails() {
    let mut net = TestNet::bench(SEED);
    let seeds = [net.fresh_address(), net.fresh_address()];
    let command = net.join_at("n1", &seeds);
    net.run_for(secs(60));
    let replies = outcome(&net, command);
    let refused = |seed| Reply::SeedFailed(seed, ExchangeError::Stream(StreamFailure::Refused));
    assert_eq!(replies, [refused(seeds[0]), refused(seeds[1]), Reply::Done(Err(CommandError::NoSeed))]);
}

/// A join gives up on a seed after the stream timeout, both if the seed accepts the stream but does not answer, and if
/// it cannot be reached (docs/protocol/memberlist-wire.md 13).
#[test]
fn a_silent_seed_is_given_up_after_the_timeout() {
    for cut in [false, true] {
        let mut net = TestNet::bench(SEED);
        let silent = net.puppet("silent");
        silent.behave(|manner| manner.listens = true);
        if cut {
            let from = net.address("n1");
            net.cut(from, silent.address());
        }
        let asked = net.now();
        let command = net.join_at("n1", &[silent.address()]);
        net.run_for(secs(60));
        let replies = net.replies("n1", command);
        let [(_, Reply::SeedFailed(_, ExchangeError::TimedOut)), (at, Reply::Done(Err(CommandError::NoSeed)))] =
            replies[..]
        else {
            panic!("cut: {cut}, {replies:?}")
        };
        assert!((secs(10)..secs(11)).contains(&(at - asked)), "cut: {cut}, {replies:?}");
    }
}

/// A joining node asks eight seeds at a time, in order, so that a silent seed does not block the others. (memberlist
/// asks one seed after the other, see docs/protocol/swim.md 10.4. Other members cannot tell the difference.)
#[test]
fn eight_seeds_are_asked_at_a_time() {
    const SEEDS: usize = 20;
    let mut net = TestNet::bench(SEED);
    let seeds: Vec<Puppet> = (0..SEEDS).map(|i| partner(&mut net, &format!("s{i}"))).collect();
    for seed in &seeds {
        seed.behave(|manner| manner.push_pull = Some(secs(1)));
    }
    let silent = &seeds[3];
    silent.behave(|manner| manner.push_pull = None);
    let asked = net.now();
    let command = net.join_at("n1", &Vec::from_iter(seeds.iter().map(Puppet::address)));
    net.run_for(secs(60));
    // A join asks up to eight seeds at the same time. All seeds answer after one second, except `silent`, which takes
    // up one of the eight places until the timeout of ten seconds.
    let mut running = Vec::new();
    for (i, seed) in seeds.iter().enumerate() {
        let start = accepted(seed)[0];
        let end = start + if i == 3 { secs(10) } else { secs(1) };
        running.retain(|end| *end > start);
        running.push(end);
        assert!(running.len() <= 8, "{i}: {running:?}");
        assert!(start - asked < secs(3), "{i} waits for {:?}", start - asked);
    }
    let replies = net.replies("n1", command);
    assert_eq!(replies.len(), SEEDS + 1);
    let (done, last) = replies.last().expect("eight seeds");
    assert_eq!(*last, Reply::Done(Ok(())));
    assert!(*done - asked < secs(11), "only the silent seed takes long");
    let failed: Vec<_> = replies.iter().filter(|(_, reply)| matches!(reply, Reply::SeedFailed(..))).collect();
    assert_matches!(failed[..], [(_, Reply::SeedFailed(at, ExchangeError::TimedOut))] if *at == silent.address());
}

/// The other members learn of a new member only by gossip from the member that accepted it (docs/protocol/swim.md
/// 10.4).
#[test]
fn a_new_member_is_spread_by_gossip() {
    let mut net = TestNet::tuned(8, SEED, |config| config.swim.baseline.gossip_only = true).converged();
    net.start("n9");
    net.join("n9", "n1");
    let took = net.run_until(TestNet::all_agree, secs(10));
    assert!(took < secs(3), "{took:?}");
}

/// A node becomes a member without joining if another node lists it in a full state exchange (docs/protocol/swim.md
/// 10.4).
#[test]
fn whoever_is_pushed_is_a_member() {
    let mut net = TestNet::bench(SEED);
    let (e, x) = (net.puppet("e"), net.puppet("x"));
    exchange(&mut net, &e, false, vec![x.entry(1, State::Alive)]);
    assert_eq!(net.state_at("n1", "x"), Some((State::Alive, 1)));
}

/// A message that arrives in small pieces on a stream is reassembled, on both sides of the stream and in both wire
/// formats (docs/protocol/memberlist-wire.md 4.7).
#[test]
fn pieces_are_put_together() {
    for codec in [Codec::Native, Codec::Serf] {
        for chunk in [1, 7, 100] {
            let mut net = TestNet::tuned(3, SEED, move |config| {
                if codec == Codec::Serf {
                    config.wire = wire::Config::serf();
                }
            });
            net.world_mut().set_stream_chunk(chunk);
            net.join("n2", "n1");
            net.run_for(secs(1));
            net.join("n3", "n2");
            net.run_until(TestNet::all_agree, secs(10));
            assert_eq!(net.stats("n1").push_pulls_failed, 0, "{codec:?} in pieces of {chunk}");
        }
    }
}

/// If a stream breaks in the middle of a message, the part that has arrived has no effect
/// (docs/protocol/memberlist-wire.md 14).
#[test]
fn half_a_message_changes_nothing() {
    let mut net = TestNet::bench(SEED);
    net.world_mut().set_stream_chunk(20);
    let e = net.puppet("e");
    let entries = (0..20).map(|i| EntrySaid { name: format!("m{i}"), ..e.entry(1, State::Alive) }).collect();
    net.dial(&e, "n1", &StreamSaid::PushPull { join: true, entries, user_state: Vec::new() });
    // After 2 ms, the stream is open, and the first pieces of the message are under way. Then the connection is cut.
    net.run_for(ms(2));
    let (from, to) = (e.address(), net.address("n1"));
    net.cut(from, to);
    net.run_for(secs(30));
    assert_eq!(net["n1"].members().count(), 1);
    assert_eq!(e.stream_messages(), []);
}

/// The number of open streams is limited. A node closes further streams without an answer
/// (docs/protocol/memberlist-wire.md 13).
#[test]
fn too_many_streams_are_closed() {
    let mut net = TestNet::bench_with(SEED, |config| config.streams_max = 4);
    let puppets: Vec<Puppet> = (0..6).map(|i| net.puppet(&format!("p{i}"))).collect();
    let to = net.address("n1");
    for puppet in &puppets {
        net.world_mut().dial(puppet.host(), to);
    }
    net.run_for(ms(100));
    let failed =
        |puppet: &&Puppet| puppet.streams().iter().any(|heard| heard.news == StreamNews::Failed(StreamFailure::Reset));
    assert_eq!(puppets.iter().filter(failed).count(), 2);
    assert_eq!(net.stats("n1").streams_over_limit, 2);
    // Idle streams are closed after a while, which makes room for new ones.
    net.run_for(secs(15));
    let e = net.puppet("e");
    exchange(&mut net, &e, true, vec![e.entry(1, State::Alive)]);
    assert_eq!(net.state_at("n1", "e"), Some((State::Alive, 1)));
}

/// The interval between full state exchanges comes from the preset (docs/protocol/swim.md 10.1, other columns).
#[test]
fn each_profile_has_its_interval() {
    type Preset = fn(&str, core::net::SocketAddr) -> swim_core::Config;
    let table: [(Preset, u64); 2] =
        [(|name, at| swim_core::Config::wan(name, at), 60), (|name, at| swim_core::Config::local(name, at), 15)];
    for (preset, wait) in table {
        let mut net = TestNet::bench_preset(SEED, preset, move |config| {
            config.swim.push_pull_interval = secs(wait);
            assert_eq!(config.swim.push_pull_interval, preset("x", config.advertise).swim.push_pull_interval);
        });
        let b = net.member("b");
        b.behave(|manner| (manner.listens, manner.push_pull) = (true, Some(ms(0))));
        net.run_for(secs(5 * wait));
        for pair in accepted(&b).windows(2) {
            assert!((secs(wait)..secs(wait) + ms(100)).contains(&(pair[1] - pair[0])));
        }
        assert!(accepted(&b).len() >= 4);
    }
}

/// The entries in a full state exchange are processed in the order in which they arrive (docs/protocol/swim.md 10.3
/// step 3).
#[test]
fn entries_count_in_their_order() {
    let mut net = TestNet::bench(SEED);
    let (e, a, b) = (net.puppet("e"), net.puppet("a"), net.puppet("b"));
    let entries = vec![
        a.entry(3, State::Alive),
        a.entry(3, State::Suspect),
        b.entry(3, State::Suspect),
        b.entry(3, State::Alive),
    ];
    exchange(&mut net, &e, false, entries);
    assert_eq!(net.state_at("n1", "a"), Some((State::Suspect, 3)));
    assert_eq!(net.state_at("n1", "b"), Some((State::Alive, 3)));
}
