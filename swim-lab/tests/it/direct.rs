//! Messages that one member sends directly to another, in networks that lose and duplicate packets and break
//! connections.

use core::ops::Range;
use core::time::Duration;

use swim_core::Event;
use swim_core::ids::CommandId;
use swim_core::internal::serf::{DirectAnswer, DirectMessage};
use swim_core::node::input::{CommandError, ExchangeError, Reply, StreamFailure};
use swim_core::node::trace::Replay;
use swim_core::serf::direct::{Delivery, SendError};
use swim_core::wire;
use swim_core::wire::keyring::{Key, Keyring};
use swim_core::wire::serf::Refusal;
use swim_driver::{Cluster, MessageError, Options};
use swim_sim::internal::Manner;
use swim_sim::internal::{Puppet, Said, StreamSaid};
use swim_sim::network::{Fault, Route};
use swim_sim::rng::Rng;
use swim_sim::world::Verdict;
use swim_sim::{Latency, Simulated, TestNet, ms, secs};

use crate::members::{Members, NAMES, stories};

const SEED: u64 = 9;
const BOTH: [Delivery; 2] = [Delivery::Datagram, Delivery::Stream];

/// The messages that the application of `name` received, with their senders and how they were sent.
fn heard(net: &TestNet, name: &str) -> Vec<(String, Vec<u8>, Delivery)> {
    let messages = net.events(name).iter().filter_map(|(_, event)| {
        let Event::Message { from, payload, by } = event else { return None };
        Some((from.to_string(), payload.to_vec(), *by))
    });
    messages.collect()
}

/// The result of a command, or `None` while the command is still running.
fn done(net: &TestNet, name: &str, command: CommandId) -> Option<Result<(), CommandError>> {
    match net.replies(name, command)[..] {
        [] => None,
        [(_, Reply::Done(result))] => Some(result),
        ref other => panic!("{other:?}"),
    }
}

/// Waits until a command has finished, and returns its result.
fn outcome(net: &mut TestNet, name: &str, command: CommandId) -> Result<(), CommandError> {
    net.run_until(|net| done(net, name, command).is_some(), secs(120));
    done(net, name, command).expect("the command has ended")
}

fn noise(len: usize) -> Vec<u8> {
    (0..len as u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 11) as u8).collect()
}

fn sealed(config: &mut wire::Config) {
    config.keyring.add(Key::new(&[7; 32]).expect("a key of 32 bytes")).expect("the first key");
}

/// Short messages sent by datagram or by stream, and a message of the maximum length sent by stream, arrive unchanged,
/// exactly once, and only at their receiver. This holds with and without encryption.
#[test]
fn messages_come_as_they_were_sent() {
    for encrypted in [false, true] {
        let mut net = TestNet::tuned(4, SEED, move |config| {
            if encrypted {
                sealed(&mut config.wire);
            }
        });
        net = net.converged();
        let long = noise(1 << 20);
        for (payload, by) in [
            (&b"hello"[..], Delivery::Datagram),
            (b"hello", Delivery::Stream),
            (b"", Delivery::Stream),
            (&long, Delivery::Stream),
        ] {
            let before = heard(&net, "n3").len();
            let command = net.send("n1", "n3", payload, by).expect("n3 is alive");
            assert_eq!(outcome(&mut net, "n1", command), Ok(()));
            net.run_for(secs(1));
            assert_eq!(
                heard(&net, "n3")[before..],
                [("n1".to_owned(), payload.to_vec(), by)],
                "encrypted: {encrypted}"
            );
        }
        for name in ["n1", "n2", "n4"] {
            assert_eq!(heard(&net, name), [], "{name}");
        }
        let stats = net.stats("n1");
        assert_eq!((stats.messages_direct_sent, stats.messages_direct_confirmed), (4, 3));
        assert_eq!(net.deaths(), []);
    }
}

/// When a message is sent by stream, the sender gets `Ok` only after the message is in the receiver's event queue.
#[test]
fn a_confirmation_follows_the_message() {
    let mut net = TestNet::lan(2, SEED).converged();
    net.set_latency(Latency::Constant(ms(50)));
    let sent = net.now();
    let command = net.send("n1", "n2", b"hello", Delivery::Stream).expect("n2 is alive");
    outcome(&mut net, "n1", command).expect("n2 accepts it");
    let (confirmed, _) = net.replies("n1", command)[0];
    let told = net.events("n2").iter().find(|(_, event)| matches!(event, Event::Message { .. })).map(|(at, _)| *at);
    // Opening the stream takes one round trip. The message and the answer to it take another.
    assert_eq!((told, confirmed), (Some(sent + ms(150)), sent + ms(200)));
}

/// A node does not send a message that is too long or whose receiver is not a member, and sends none after it has left.
/// The application gets an error instead.
#[test]
fn some_messages_are_not_sent() {
    let mut net = TestNet::lan(3, SEED).converged();
    net.leave("n3");
    net.run_for(secs(10));
    let limit = 1 << 20;
    let too_long = net.send("n1", "n2", &noise(limit + 1), Delivery::Stream);
    assert_eq!(too_long, Err(SendError::TooLong { len: limit + 1, limit }));
    let Err(SendError::TooLong { len: 1400, limit }) = net.send("n1", "n2", &noise(1400), Delivery::Datagram) else {
        panic!("no packet holds that")
    };
    assert!(net.send("n1", "n2", &noise(limit), Delivery::Datagram).is_ok());
    net.run_for(secs(1));
    for by in BOTH {
        assert_eq!(net.send("n1", "nobody", b"hello", by), Err(SendError::NoMember));
        assert_eq!(net.send("n1", "n3", b"hello", by), Err(SendError::NoMember), "n3 has left");
        assert_eq!(net.send("n3", "n1", b"hello", by), Err(SendError::NotAlive));
    }
    assert_eq!(heard(&net, "n2").len(), 1);
}

/// Serf's wire format has no direct messages. A node that uses this format sends none, and skips a received one as
/// unknown.
#[test]
fn serf_has_no_such_messages() {
    let mut net = TestNet::bench_with(SEED, |config| config.wire = wire::Config::serf());
    let w = net.member("w");
    for by in BOTH {
        assert_eq!(net.send("n1", "w", b"hello", by), Err(SendError::SerfWire));
    }
    let before = net.stats("n1").serf_messages_unknown;
    let said = says("w", "n1", b"hello");
    net.tell(&w, "n1", Said::User(said.clone()));
    net.dial(&w, "n1", &StreamSaid::User(said));
    net.run_for(secs(1));
    assert_eq!(net.stats("n1").serf_messages_unknown, before + 2);
    assert_eq!((heard(&net, "n1"), w.stream_messages()), (Vec::new(), Vec::new()));
}

/// The sender does not learn of a lost datagram. But once the receiver has confirmed a message sent by stream, the
/// message has arrived exactly once, however many packets the network loses.
#[test]
fn a_network_that_loses() {
    let mut net = TestNet::lan(2, SEED).converged();
    net.set_loss(0.2);
    let payload = noise(8_000);
    let (mut confirmed, mut commands) = (0, 0);
    for n in 0..60_u8 {
        commands += 1;
        net.send("n1", "n2", &[n], Delivery::Datagram).expect("n2 is alive");
        let mut payload = payload.clone();
        payload[0] = n;
        let command = net.send("n1", "n2", &payload, Delivery::Stream).expect("n2 is alive");
        confirmed += usize::from(outcome(&mut net, "n1", command).is_ok());
    }
    net.set_loss(0.0);
    net.run_for(secs(60));
    let heard = heard(&net, "n2");
    let datagrams = heard.iter().filter(|(.., by)| *by == Delivery::Datagram).count();
    assert!((30..60).contains(&datagrams), "{datagrams} of {commands} datagrams");
    let streams: Vec<u8> =
        heard.iter().filter(|(.., by)| *by == Delivery::Stream).map(|(_, payload, _)| payload[0]).collect();
    assert!(confirmed > 50, "{confirmed} of {commands} confirmed");
    assert!(streams.len() >= confirmed, "{confirmed} confirmed, {} heard", streams.len());
    assert!(streams.is_sorted_by(|a, b| a < b), "none twice: {streams:?}");
}

/// If the receiver has stopped, cannot be reached, is frozen, or closes the stream, the sender gets an error. The
/// message may have arrived nevertheless.
#[test]
fn nobody_answers() {
    let mut net = TestNet::lan(2, SEED).converged();
    let timeout = net["n1"].config().swim.stream_timeout;
    // The receiver is frozen: its kernel accepts the stream, but its process does not read from it.
    net.pause("n2", timeout + secs(1));
    let asleep = net.send("n1", "n2", b"hello", Delivery::Stream).expect("no failure detected yet");
    assert_eq!(outcome(&mut net, "n1", asleep), Err(CommandError::TimedOut));
    net.run_for(secs(5));
    assert_eq!(heard(&net, "n2").len(), 1, "the message has arrived anyway");

    let mut net = TestNet::lan(2, SEED).converged();
    net.partition(&[&["n1"], &["n2"]]);
    let cut_off = net.send("n1", "n2", b"hello", Delivery::Stream).expect("no failure detected yet");
    let lost = net.send("n1", "n2", b"hello", Delivery::Datagram).expect("no failure detected yet");
    assert_eq!(outcome(&mut net, "n1", cut_off), Err(CommandError::TimedOut));
    assert_eq!(done(&net, "n1", lost), Some(Ok(())), "`Ok` only means that it was sent");
    net.heal();

    let mut net = TestNet::lan(2, SEED).converged();
    net.crash("n2");
    let gone = net.send("n1", "n2", b"hello", Delivery::Stream).expect("no failure detected yet");
    let refused = ExchangeError::Stream(StreamFailure::Refused);
    assert_eq!(outcome(&mut net, "n1", gone), Err(CommandError::Exchange(refused)));
    net.run_for(secs(60));
    assert_eq!(net.send("n1", "n2", b"hello", Delivery::Stream), Err(SendError::NoMember), "the failure is known now");
    assert_eq!(net.stats("n1").messages_direct_failed, 1);

    let mut net = TestNet::bench(SEED);
    let w = net.member("w");
    w.behave(|manner| *manner = Manner { listens: true, hangs_up: true, ..Manner::default() });
    let hung_up = net.send("n1", "w", b"hello", Delivery::Stream).expect("w is alive");
    assert_eq!(outcome(&mut net, "n1", hung_up), Err(CommandError::Exchange(ExchangeError::Closed)));
}

fn says(from: &str, to: &str, payload: &[u8]) -> Vec<u8> {
    let mut said = Vec::new();
    DirectMessage { to: to.as_bytes(), from: from.as_bytes(), payload }.encode(&mut said);
    said
}

fn answers(refusal: Option<Refusal>) -> StreamSaid {
    let mut answer = Vec::new();
    DirectAnswer { refusal }.encode(&mut answer);
    StreamSaid::User(answer)
}

/// Sends a message to the node `n1` by datagram and by stream. `from` and `to` are the names of sender and receiver in
/// the message, and may be false. Returns the answers that arrive by stream.
fn say(net: &mut TestNet, speaker: &Puppet, from: &str, to: &str, payload: &[u8]) -> Vec<StreamSaid> {
    speaker.forget();
    let said = says(from, to, payload);
    net.tell(speaker, "n1", Said::User(said.clone()));
    net.dial(speaker, "n1", &StreamSaid::User(said));
    net.run_for(ms(500));
    speaker.stream_messages().into_iter().map(|(_, said)| said).collect()
}

/// A message is accepted only if it is addressed to the node that receives it, and names a member other than this node
/// as its sender. Names are not authenticated, so a stranger with the keys can use a member's name.
#[test]
fn strangers_are_not_listened_to() {
    let mut net = TestNet::bench_with(SEED, |config| config.serf.message_size_limit = 100);
    let (w, stranger) = (net.member("w"), net.puppet("stranger"));
    assert_eq!(say(&mut net, &w, "w", "n1", b"hello"), [answers(None)]);
    let told = BOTH.map(|by| ("w".to_owned(), b"hello".to_vec(), by));
    assert_eq!(heard(&net, "n1"), told);
    #[rustfmt::skip]
    let table = [
        // Who sends the message, the names of sender and receiver in it, its length, and why it is refused:
        // sender     claimed name  to     len     refusal
        (&stranger,   "stranger",   "n1",  5,      Refusal::Stranger),
        (&stranger,   "",           "n1",  5,      Refusal::Stranger),
        (&w,          "nobody",     "n1",  5,      Refusal::Stranger),
        (&w,          "n1",         "n1",  5,      Refusal::Stranger),
        (&w,          "w",          "n2",  5,      Refusal::Misaddressed),
        (&w,          "w",          "",    5,      Refusal::Misaddressed),
        (&w,          "w",          "n1",  101,    Refusal::TooLong),
    ];
    for (speaker, from, to, len, refusal) in table {
        assert_eq!(say(&mut net, speaker, from, to, &noise(len)), [answers(Some(refusal))], "{from} to {to}");
    }
    assert_eq!(heard(&net, "n1"), told, "nothing more");
    let stats = net.stats("n1");
    assert_eq!((stats.messages_direct_received, stats.messages_direct_refused), (2, 10));
    assert_eq!(stats.messages_direct_misaddressed, 4);
    assert_eq!(say(&mut net, &stranger, "w", "n1", b"hello"), [answers(None)], "names are not authenticated");
    assert_eq!(say(&mut net, &w, "w", "n1", &noise(100)), [answers(None)], "the longest allowed");
    // Messages from failed members are accepted too, because these members may not know that others consider them
    // failed. Here `w` counts as failed, because it has left without a leave intent.
    net.tell(&w, "n1", w.dead("w", 1));
    assert_eq!(say(&mut net, &w, "w", "n1", b"still here"), [answers(None)]);
}

/// A datagram duplicated by the network is received twice, because messages in datagrams have no sequence numbers.
#[test]
fn a_doubled_datagram_is_heard_twice() {
    let mut net = TestNet::bench(SEED);
    let w = net.member("w");
    let datagram = w.datagram(&[Said::User(says("w", "n1", b"hello"))]);
    let (from, to) = (w.address(), net.address("n1"));
    for _ in 0..2 {
        net.world_mut().inject(from, to, &datagram);
    }
    net.run_for(ms(10));
    assert_eq!(heard(&net, "n1").len(), 2);
}

/// A recorded run with direct messages can be replayed: the node then sends the same bytes as before.
#[test]
fn a_trace_with_messages_replays() {
    let tune = |config: &mut swim_core::Config| {
        sealed(&mut config.wire);
        config.serf.message_size_limit = 20_000;
    };
    let mut net = TestNet::tuned(2, SEED, tune);
    let host = net.start_recorded("n3");
    net = net.converged();
    for n in 0..20_usize {
        for by in BOTH {
            net.send("n3", "n1", &noise(n * 50), by).expect("n1 is alive");
            net.send("n1", "n3", &noise(n * 50), by).expect("n3 is alive");
            net.send("n3", "n3", b"a note", by).expect("n3 knows itself");
        }
        net.run_for(ms(100));
    }
    net.crash("n1");
    let failing = net.send("n3", "n1", &noise(20_000), Delivery::Stream).expect("no failure detected yet");
    assert!(outcome(&mut net, "n3", failing).is_err());
    let stats = net.stats("n3").clone();
    assert_eq!((stats.messages_direct_received, stats.messages_direct_confirmed), (80, 20));
    let trace = net.world_mut().take_trace(host);
    let mut keyring = Keyring::new();
    keyring.add(Key::new(&[7; 32]).expect("a key of 32 bytes")).expect("the first key");
    let mut replay = Replay::new(&trace, keyring, None).expect("a trace of this build");
    replay.run().expect("the node repeats its outputs");
    assert_eq!(replay.node().stats(), &stats);
}

/// Five members with the seed `a`, and a sixth that has just joined it. The other four have not heard of that yet.
async fn newcomer(members: &Members<'_>, rng: &mut Rng) -> Cluster<Simulated> {
    let latency = Latency::Uniform(Duration::from_micros(100), Duration::from_micros(300));
    members.sim.network().default_link_mut().latency = latency;
    members.start(&NAMES, rng, |_| {}).await;
    members.sim.node("new", |_| core::future::pending::<()>());
    let options = Options::lan("new", ([0, 0, 0, 0], 7946).into());
    let new = Cluster::start_on(members.sim.runtime("new"), options).await.expect("the options are valid");
    new.join(&["a"]).await.expect("the seed runs");
    new
}

fn messages(members: &Members<'_>) -> [usize; 5] {
    NAMES.map(|name| members.count(name, |event| matches!(event, Event::Message { .. })))
}

#[test]
fn a_message_right_after_the_join_arrives_once() {
    for by in BOTH {
        stories(4, async |members, rng| {
            let new = newcomer(members, rng).await;
            for name in NAMES.iter().rev() {
                assert_eq!(new.send(name.as_bytes(), b"my keys, please", by).await, Ok(()), "to {name} by {by:?}");
            }
            members.sim.sleep(secs(1)).await;
            assert_eq!(messages(members), [1; 5], "by {by:?}");
        });
    }
}

/// The news of the join is lost on its way to `n2`, and its retransmission is not due yet.
#[test]
fn a_refused_sender_introduces_itself() {
    let mut net = TestNet::lan(2, SEED).converged();
    net.set_latency(Latency::Constant(Duration::from_micros(100)));
    let (receiver, lost_until) = (net.address("n2"), net.now() + ms(100));
    net.world_mut()
        .tap(move |now, _, to, _| if to == receiver && now < lost_until { Verdict::Drop } else { Verdict::Pass });
    net.start("new");
    net.join("new", "n1");
    net.run_to(lost_until);
    let outcomes = [0, 1].map(|_| {
        let command = net.send("new", "n2", b"hello", Delivery::Stream).expect("n2 is alive");
        net.run_for(ms(1));
        done(&net, "new", command)
    });
    assert_eq!(outcomes, [Some(Err(CommandError::Refused(Refusal::Stranger))), Some(Ok(()))]);
}

#[test]
fn a_receiver_that_does_not_admit_the_sender_refuses_it_after_five_seconds() {
    stories(1, async |members, rng| {
        members.start(&["a"], rng, |_| {}).await;
        members.start(&["b"], rng, |options| options.config.swim.members_max = 2).await;
        members.launch("c", |options| options.seeds = vec!["a".to_owned()]);
        members.sim.sleep(secs(2)).await;
        let refused = Err(MessageError::Command(CommandError::Refused(Refusal::Stranger)));
        for wait in [secs(3)..secs(6), Duration::ZERO..ms(100)] {
            let began = members.sim.clock();
            assert_eq!(members.at("c").send(b"b", b"hello", Delivery::Stream).await, refused);
            assert!(wait.contains(&(members.sim.clock() - began)), "after {:?}", members.sim.clock() - began);
        }
    });
}

/// The announcement that introduces a newcomer is left out if the datagram would get too long for some paths.
#[test]
fn an_introduction_makes_no_datagram_too_long() {
    for (mtu, payload_lens) in [(1500, 800..1250), (1200, 600..1000)] {
        introduce_on_a_path_with(mtu, payload_lens);
    }
}

fn introduce_on_a_path_with(mtu: usize, payload_lens: Range<usize>) {
    let mut net = TestNet::tuned(2, SEED, |config| {
        sealed(&mut config.wire);
        config.wire.compression = false;
        config.tags.insert("filler", "x".repeat(300));
    });
    net.join("n2", "n1");
    net.run_until(TestNet::all_agree, secs(1));
    net.impose(Route::all(), Fault::Mtu(mtu));
    for len in payload_lens.clone() {
        net.send("n2", "n1", &noise(len), Delivery::Datagram).expect("it fits into a datagram");
        net.run_for(ms(1));
    }
    net.run_for(ms(10));
    assert_eq!(heard(&net, "n1").len(), payload_lens.len(), "with an MTU of {mtu}");
}
