//! Connects the node to its [`Segments`], which take the place of the driver's TCP with
//! [`Transport::UdpOnly`](crate::Transport::UdpOnly).

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::log::log;
use crate::node::Node;
use crate::node::input::{Input, StreamFailure, StreamInput, Transmit};
use crate::node::trace::recorder::Recorder;
use crate::segments::{End, Progress, Segments};
use crate::time::Instant;
use crate::wire::envelope::DatagramError;
use crate::wire::segment::Segment;

impl Node {
    /// Notes that a datagram could not be sent, because the host has no route to its destination. With
    /// [`Transport::UdpOnly`](crate::Transport::UdpOnly), a join to that address then fails at once, with this reason.
    /// The call is optional, and has no effect with other transports.
    pub fn note_unreachable(&mut self, now: Instant, to: SocketAddr) {
        if self.segments.is_none() {
            return;
        }
        let record = |recorder: &mut Recorder, (): &()| recorder.input(now, &Input::Unreachable { to });
        self.enter_with(now, (), record, |node, ()| {
            let Some(segments) = &mut node.segments else { return };
            for id in segments.end_dials(&mut node.core.timers, to) {
                node.handle_any_stream(now, id, StreamInput::Failed(StreamFailure::Unreachable));
            }
        });
    }

    /// Handles a datagram that has the mark of a segment. Returns `None` if it has to be treated like any other.
    #[inline(never)]
    pub(in crate::node) fn handle_segment(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Option<Result<(), DatagramError>> {
        let Self { segments, core, .. } = self;
        let error = match (segments, Segment::read(datagram)) {
            (Some(segments), Ok(segment)) => {
                segments.accept(now, from, &segment, || core.accept_stream(now, from));
                if let Some(progress) = segments.receive(now, &mut core.timers, from, &segment) {
                    self.report_progress(now, &progress);
                }
                return Some(Ok(()));
            }
            (Some(_), Err(error)) => error,
            (None, Ok(_)) => {
                if core.rejected.should_report(now, from.ip()) {
                    log!(core, WARN, "transport_differs", from = from);
                }
                DatagramError::Unsupported
            }
            (None, Err(_)) => return None,
        };
        core.reject(now, from, error);
        Some(Err(error))
    }

    /// Passes the stream actions to the segments, so that the driver never sees one.
    #[inline(never)]
    pub(in crate::node) fn carry_streams(&mut self, now: Instant) {
        let Self { segments: Some(segments), core, .. } = self else { return };
        while let Some(action) = core.outbox.streams.poll() {
            segments.act(now, &mut core.timers, action);
        }
    }

    /// Writes the next segment. Call this only when no packet waits, so that a long message delays no probe.
    #[inline(never)]
    pub(in crate::node) fn transmit_segment(&mut self, now: Instant, buf: &mut Vec<u8>) -> Option<Transmit> {
        // The last packets may have gone into a tunnel, or have caused a dial. The driver will not ask again.
        self.settle(now);
        let Self { segments, core, .. } = self;
        let queue_timeout = |peer| core.swim.dissemination.stream_queue_timeout(peer);
        let destination = segments.as_mut()?.poll_transmit(now, &mut core.timers, queue_timeout, buf)?;
        Some(Transmit { destination })
    }

    #[inline]
    pub(in crate::node) fn has_segments_to_send(&self) -> bool {
        self.segments.as_deref().is_some_and(Segments::has_output)
    }

    /// Tells the node what a driver would report, one call at a time.
    fn report_progress(&mut self, now: Instant, progress: &Progress) {
        let Progress { id, is_opened, acknowledged, is_sent, ref data, end } = *progress;
        self.core.note_progress(now, id, acknowledged);

        let inputs = [
            is_opened.then_some(StreamInput::Opened),
            is_sent.then_some(StreamInput::Sent),
            (!data.is_empty()).then_some(StreamInput::Data(data)),
            end.map(|end| match end {
                End::Finished => StreamInput::Finished,
                End::Reset => StreamInput::Failed(StreamFailure::Reset),
            }),
        ];
        for input in inputs.into_iter().flatten() {
            self.handle_any_stream(now, id, input);
            self.settle(now);
        }
    }
}
