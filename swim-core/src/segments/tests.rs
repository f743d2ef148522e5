//! What outsiders can do to a node without TCP, and what a bad network can do to its streams.

use core::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::testing::address;
use crate::wire::segment::{DATA_MAX, HEADER_LEN, SPAN};

const NOW: Instant = Instant::ZERO;
const KEY: Key = Key(7);

/// A node that accepts every stream.
struct Acceptor {
    segments: Segments,
    timers: Timers,
    accepted: u64,
}

impl Acceptor {
    fn new() -> Self {
        Self { segments: Segments::new([1; 32], NOW), timers: Timers::new(1), accepted: 0 }
    }

    fn receive(&mut self, now: Instant, from: SocketAddr, segment: Segment<'_>) -> Option<Progress> {
        self.segments.accept(now, from, &segment, || {
            self.accepted += 1;
            Some(StreamId(self.accepted))
        });
        self.segments.receive(now, &mut self.timers, from, &segment)
    }

    fn act(&mut self, action: StreamAction) {
        self.segments.act(NOW, &mut self.timers, action);
    }

    fn sent(&mut self) -> Vec<Vec<u8>> {
        let mut buf = Vec::new();
        core::iter::from_fn(|| {
            self.segments.poll_transmit(NOW, &mut self.timers, |_| Duration::ZERO, &mut buf).map(|_| buf.clone())
        })
        .collect()
    }

    /// Asks for a token from address 2, and returns the first segment of a request with that token.
    fn request(&mut self) -> Segment<'static> {
        self.receive(NOW, address(2), Segment::bare(Kind::Open, KEY, 0));
        let token = Segment::read(&self.sent()[0]).unwrap().token;
        Segment { number: 1, data: b"request", ..Segment::bare(Kind::Data, KEY, token) }
    }
}

#[test]
fn a_forged_source_gets_no_more_bytes_than_it_sent_and_leaves_no_state() {
    let mut acceptor = Acceptor::new();
    // The forger has a valid token, but for its real address.
    let token = acceptor.request().token;
    let table =
        [(Kind::Open, Some(Kind::Offer)), (Kind::Offer, None), (Kind::Data, Some(Kind::End)), (Kind::End, None)];
    for (kind, answer) in table {
        for token in [0, token] {
            assert_eq!(acceptor.receive(NOW, address(3), Segment::bare(kind, KEY, token)), None);
            let sent = acceptor.sent();
            let answers = Vec::from_iter(sent.iter().map(|bytes| (Segment::read(bytes).unwrap().kind, bytes.len())));
            assert_eq!(answers, Vec::from_iter(answer.map(|kind| (kind, HEADER_LEN))), "{kind:?}");
            assert!(acceptor.segments.connections.is_empty() && acceptor.timers.next().is_none(), "{kind:?}");
        }
    }
}

#[test]
fn the_answers_to_a_flood_are_bounded_while_the_socket_is_blocked() {
    let mut acceptor = Acceptor::new();
    for key in 0..2 * LOOSE_MAX as u64 {
        acceptor.receive(NOW, address(3), Segment::bare(Kind::Open, Key(key), 0));
    }
    assert_eq!(acceptor.sent().len(), LOOSE_MAX);
}

#[test]
fn a_stream_that_never_fills_its_gap_holds_one_span() {
    let mut acceptor = Acceptor::new();
    let request = acceptor.request();
    for number in (2..1000).chain([u32::MAX, 0]) {
        let progress = acceptor.receive(NOW, address(2), Segment { number, data: &[0; DATA_MAX], ..request });
        assert_eq!(progress.unwrap().data, b"");
    }
    let held = acceptor.receive(NOW, address(2), request).unwrap().data.len() - request.data.len();
    assert_eq!(held, (SPAN as usize - 1) * DATA_MAX);
}

#[test]
fn a_replayed_segment_delivers_nothing() {
    let mut acceptor = Acceptor::new();
    let request = acceptor.request();
    assert_eq!(acceptor.receive(NOW, address(2), request).unwrap().data, b"request");
    assert_eq!(acceptor.receive(NOW, address(2), request).unwrap().data, b"", "while the stream is open");

    acceptor.act(StreamAction::Finish { id: StreamId(1) });
    for seconds in (0..200).step_by(10) {
        assert_eq!(
            acceptor.receive(NOW + Duration::from_secs(seconds), address(2), request),
            None,
            "after {seconds} s"
        );
    }
    assert_eq!(acceptor.accepted, 1);
}

#[test]
fn a_segment_with_the_key_but_not_the_token_does_not_disturb_a_stream() {
    let mut acceptor = Acceptor::new();
    let request = acceptor.request();
    acceptor.receive(NOW, address(2), request);
    for kind in [Kind::Open, Kind::Offer, Kind::Data, Kind::End] {
        let forged = Segment { kind, token: request.token ^ 1, number: 2, ..request };
        assert_eq!(acceptor.receive(NOW, address(2), forged), None, "{kind:?}");
    }
    assert_eq!(acceptor.receive(NOW, address(2), Segment { number: 2, ..request }).unwrap().data, b"request");
}

#[test]
fn a_stream_is_finished_only_if_all_its_segments_have_arrived() {
    for (number, end) in [(2, End::Finished), (3, End::Reset), (0, End::Reset)] {
        let mut acceptor = Acceptor::new();
        let request = acceptor.request();
        acceptor.receive(NOW, address(2), request);
        let progress = acceptor.receive(NOW, address(2), Segment { kind: Kind::End, number, data: &[], ..request });
        assert_eq!(progress.unwrap().end, Some(end), "{number}");
        assert_eq!(acceptor.segments.connections.len(), usize::from(end == End::Finished));
    }
}

/// All tests of whole nodes check rule 2 in this way.
#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "rule 2")]
fn finishing_before_the_answer_is_acknowledged_is_a_bug() {
    let mut acceptor = Acceptor::new();
    let request = acceptor.request();
    acceptor.receive(NOW, address(2), request);
    acceptor.act(StreamAction::Send { id: StreamId(1), data: b"answer".to_vec() });
    acceptor.act(StreamAction::Finish { id: StreamId(1) });
}

/// A step of the fuzz target in which nobody changes a segment.
fn honest_step() -> impl Strategy<Value = Vec<u8>> {
    let step = |what: core::ops::Range<u8>| (what, 0..16_u8).prop_map(|(what, n)| alloc::vec![n << 4 | what]);
    let send = (0..16_u8, 1..40_000_u16).prop_map(|(n, len)| [&[n << 4 | 2][..], &len.to_le_bytes()].concat());
    prop_oneof![3 => step(0..1), 1 => step(1..2), 3 => send, 1 => step(4..6), 12 => step(6..14)]
}

proptest! {
    #![proptest_config(Config {
        cases: 128, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default()
    })]

    #[test]
    fn under_any_loss_duplication_and_reordering_a_stream_delivers_its_bytes_in_order_or_fails(
        steps in prop::collection::vec(honest_step(), 0..100),
    ) {
        crate::fuzzing::segments::run(&[&[1][..], &steps.concat()].concat());
    }
}
