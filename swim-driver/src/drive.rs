//! The main loop of a member: it sends datagrams, waits, receives datagrams, and calls the node when a timer is due.

use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Instant as StdInstant;

use event_listener::listener;
use futures_lite::future::{or, pending, yield_now};
use swim_core::Event;
use tracing::{debug, error, info, warn};

use crate::backoff::Backoff;
use crate::bind::{for_socket, from_socket};
use crate::member_version::Changes;
use crate::runtime::{Runtime, Udp};
use crate::seeds::refresh;
use crate::shared::{Shared, count};
use crate::streams;

/// Runs the main loop until the member stops. A member with the transport tcp has no `socket`.
pub(crate) async fn drive<R: Runtime>(shared: Arc<Shared<R>>, socket: Option<R::Udp>) {
    let mut sender = Sender::default();
    let mut receiver = Receiver::default();
    loop {
        // Start listening for calls to the node before reading its output, so that a call between the reading and the
        // wait below still wakes the loop.
        listener!(shared.called => called);
        if shared.stopping.is_raised() {
            return;
        }
        if shared.has_panicked() {
            error!("the node has panicked, the cluster stops");
            return;
        }
        match &socket {
            Some(socket) => sender.drain(&shared, socket),
            // This call also puts packets into their tunnels, so it is needed although it returns no datagram.
            None => while shared.with(|node, now| node.poll_transmit(now, &mut sender.datagram)).is_some() {},
        }
        drain_others(&shared);

        let (due, stops_at) = shared.with_all(|guarded, _| (guarded.node.poll_timeout(), guarded.stops_at));
        if stops_at.is_some_and(|at| may_stop(&shared, &sender, at)) {
            return;
        }
        let due = due.and_then(|at| shared.clock.when(at));
        let check = stops_at.map(|at| at.min(shared.after(DRAIN_CHECK)));
        let deadline = [due, check, sender.patience(), receiver.pause].into_iter().flatten().min();
        or(
            or(called, async {
                match deadline {
                    Some(at) => shared.runtime.sleep_until(at).await,
                    None => pending().await,
                }
            }),
            async {
                match &socket {
                    Some(socket) => or(receiver.readable(&shared, socket), sender.writable(socket)).await,
                    None => pending().await,
                }
            },
        )
        .await;

        // Handle received datagrams before timers that are due. Otherwise a member could be suspected although its ack
        // is already waiting in the socket.
        let more = socket.as_ref().is_some_and(|socket| receiver.receive(&shared, socket));
        shared.with(|node, now| node.handle_timeout(now));
        if more {
            shared.backlog.notify(1);
            // Let other tasks run. On a single-threaded runtime, a flood of datagrams would otherwise keep them
            // waiting.
            yield_now().await;
        }
    }
}

/// Whether a shutdown has sent everything, or has reached its `deadline`.
fn may_stop<R: Runtime>(shared: &Shared<R>, sender: &Sender, deadline: StdInstant) -> bool {
    let is_drained = sender.blocked.is_none() && shared.with(|node, now| node.node().is_drained(now));
    let is_late = !is_drained && shared.runtime.now() >= deadline;
    if is_late {
        info!("shutting down although some messages are unsent or unacknowledged");
    }
    is_drained || is_late
}

/// Takes all output except datagrams from the node. Passes on the instructions for streams, the events, and the replies
/// for pending calls, and resolves the names of the seeds if the node requests it.
fn drain_others<R: Runtime>(shared: &Arc<Shared<R>>) {
    let (mut dials, mut events, mut wakers) = (Vec::new(), Vec::new(), Vec::new());
    let (resolve, counted, has_lost_name) = shared.with_all(|guarded, _| {
        while let Some(action) = guarded.node.poll_stream() {
            dials.extend(guarded.mailboxes.dispatch(action));
        }
        if let Some(snapshot) = &shared.snapshot {
            snapshot.follow(&mut guarded.node);
        }
        while let Some(event) = guarded.node.poll_event_with_origin() {
            events.push(event);
        }
        while let Some((id, reply)) = guarded.node.poll_reply() {
            wakers.extend(guarded.waiters.receive(id, reply));
        }
        let resolve = guarded.node.poll_resolve();
        let node = guarded.node.node();
        (resolve, Changes::count(node.stats()), node.has_lost_name())
    });
    if resolve {
        refresh::resolve(shared);
    }
    for dial in dials {
        streams::dial(shared, dial);
    }
    events.retain(|(event, _)| !shared.elections.take(event));
    // Publish events before waking the calls that wait for replies: when a join returns, the events that it has caused
    // must already be in the event queues.
    for (event, origin) in &events {
        shared.consumers.publish(event, origin.as_ref());
    }
    let events: Vec<_> = events.into_iter().map(|(event, _)| event).collect();
    shared.changes.note(counted, &events);
    if is_name_lost(&events, has_lost_name) {
        shared.name_lost.raise();
    }
    for waker in wakers {
        waker.wake();
    }
}

/// Whether this member has lost its name to another member. The event `NameLost` reports this. If events were dropped,
/// `NameLost` may have been among them, so `has_lost_name`, the state of the node, decides. That state alone is not
/// enough, because it is also true after a refused join, which may be tried again.
fn is_name_lost(events: &[Event], has_lost_name: bool) -> bool {
    let is_told = events.iter().any(|event| matches!(event, Event::NameLost { .. }));
    is_told || has_lost_name && events.iter().any(|event| matches!(event, Event::Missed { .. }))
}

/// Sends the node's datagrams. If the socket has no room for a datagram, keeps that datagram and tries again later.
/// Meanwhile, it takes no further datagrams from the node, so that the node can leave out those that become pointless.
#[derive(Default)]
struct Sender {
    datagram: Vec<u8>,
    blocked: Option<Blocked>,
    /// When a send error was last logged.
    complained: Option<StdInstant>,
}

struct Blocked {
    to: SocketAddr,
    /// When to give up and drop the datagram.
    until: StdInstant,
}

impl Sender {
    fn drain<R: Runtime>(&mut self, shared: &Shared<R>, socket: &R::Udp) {
        loop {
            let (to, until) = match self.blocked.take() {
                Some(Blocked { to, until }) => (to, Some(until)),
                None => match shared.with(|node, now| node.poll_transmit(now, &mut self.datagram)) {
                    Some(transmit) => (transmit.destination, None),
                    None => return,
                },
            };
            match socket.try_send_to(&self.datagram, for_socket(to, shared.bound)) {
                Ok(_) => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    let now = shared.runtime.now();
                    let until = until.unwrap_or_else(|| now + SEND_PATIENCE);
                    if now < until {
                        self.blocked = Some(Blocked { to, until });
                        return;
                    }
                    count(&shared.io.sends_blocked);
                    debug!(%to, "no room to send for too long, datagram dropped");
                }
                // Drop the datagram. The protocol tolerates the loss, and one unreachable peer must not delay the
                // datagrams to all others.
                Err(error) => {
                    count(&shared.io.send_errors);
                    // Remote peers can make this node send to addresses that cause errors, so the log must be
                    // rate-limited.
                    let now = shared.runtime.now();
                    if self.complained.is_none_or(|at| now.saturating_duration_since(at) >= QUIET) {
                        self.complained = Some(now);
                        warn!(%to, %error, "cannot send");
                    }
                }
            }
        }
    }

    /// When to try to send the blocked datagram for the last time, even if the socket has not become writable.
    fn patience(&self) -> Option<StdInstant> {
        self.blocked.as_ref().map(|blocked| blocked.until)
    }

    async fn writable(&self, socket: &impl Udp) {
        match self.blocked {
            Some(_) if socket.writable().await.is_ok() => {}
            // Either no datagram is blocked, or waiting for the socket has failed. In both cases, do not wake the main
            // loop. At the time given by `patience`, it tries to send a blocked datagram again anyway.
            Some(_) | None => pending().await,
        }
    }
}

/// Reads datagrams from the socket and passes them to the node.
#[derive(Default)]
struct Receiver {
    backoff: Backoff,
    /// When to read from the socket again, if the last attempt has failed.
    pause: Option<StdInstant>,
}

thread_local! {
    /// The receive buffer. It is never kept across an await, so all members on a thread can share it. If each member
    /// had its own buffer, the buffer would take up the largest part of the member's memory.
    static DATAGRAM: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

impl Receiver {
    async fn readable<R: Runtime>(&mut self, shared: &Shared<R>, socket: &R::Udp) {
        if self.pause.is_some() {
            pending().await
        } else if let Err(error) = socket.readable().await {
            self.failed(shared, &error);
        }
    }

    /// Reads the datagrams that have arrived and passes them to the node. Returns whether there may be more.
    fn receive<R: Runtime>(&mut self, shared: &Shared<R>, socket: &R::Udp) -> bool {
        if self.pause.is_some_and(|at| shared.runtime.now() < at) {
            return false;
        }
        self.pause = None;
        let mut datagram = DATAGRAM.take();
        if datagram.is_empty() {
            // Allocate a new zeroed buffer instead of resizing the empty one, which would write to all of its pages.
            // The system allocates a page of a zeroed buffer only when the page is first written, and most datagrams
            // fit into one page.
            datagram = vec![0; DATAGRAM_MAX];
        }
        let more = self.receive_into(&mut datagram, shared, socket);
        DATAGRAM.set(datagram);
        more
    }

    fn receive_into<R: Runtime>(&mut self, buffer: &mut [u8], shared: &Shared<R>, socket: &R::Udp) -> bool {
        for _ in 0..DATAGRAMS_PER_WAKE {
            match socket.try_recv_from(buffer) {
                Ok((len, from)) => {
                    self.backoff.reset();
                    let datagram = &mut buffer[..len];
                    // The error can be ignored, because the node itself counts and logs invalid datagrams.
                    let _ = shared.with(|node, now| node.handle_datagram(now, from_socket(from), datagram));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
                // The call was interrupted, or the error concerns a datagram that this member has sent earlier. The
                // socket itself still works.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::Interrupted | ErrorKind::ConnectionReset | ErrorKind::ConnectionRefused
                    ) => {}
                Err(error) => {
                    self.failed(shared, &error);
                    return false;
                }
            }
        }
        true
    }

    fn failed<R: Runtime>(&mut self, shared: &Shared<R>, error: &io::Error) {
        count(&shared.io.receive_errors);
        if self.backoff.is_fresh() {
            warn!(%error, "cannot receive");
        }
        self.pause = Some(shared.after(self.backoff.pause()));
    }
}

/// Length of the longest possible datagram, in bytes.
const DATAGRAM_MAX: usize = 65_535;
/// Maximum number of datagrams to read before handling timers that are due.
const DATAGRAMS_PER_WAKE: usize = 64;
/// How often a shutdown checks whether the node is drained, which may happen without any input.
const DRAIN_CHECK: Duration = Duration::from_millis(10);
/// Minimum time between two log lines about send errors.
const QUIET: Duration = Duration::from_secs(60);
/// How long to keep a datagram for which the socket has no room. The value is close to the timeout of a probe, after
/// which most datagrams are useless.
const SEND_PATIENCE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use core::sync::atomic::Ordering;

    use super::*;
    use crate::lock::lock;
    use crate::testing::{Scripted, ScriptedUdp, shared};

    fn peer(n: u8) -> SocketAddr {
        ([10, 0, 0, n], 7946).into()
    }

    /// Returns a sender that holds one datagram for which the socket had no room.
    fn sender_with(to: SocketAddr, until: StdInstant) -> Sender {
        Sender { datagram: vec![1; 10], blocked: Some(Blocked { to, until }), complained: None }
    }

    fn soon() -> StdInstant {
        StdInstant::now() + Duration::from_secs(60)
    }

    #[test]
    fn a_blocked_datagram_is_kept_and_then_sent_once() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        let until = soon();
        let mut sender = sender_with(peer(2), until);
        lock(&socket.failures).extend([ErrorKind::WouldBlock, ErrorKind::WouldBlock]);
        for _ in 0..2 {
            sender.drain(&shared, &socket);
            assert_eq!(sender.patience(), Some(until), "waiting again does not extend the wait");
        }
        sender.drain(&shared, &socket);
        assert_eq!(*lock(&socket.sent), [peer(2)]);
        assert_eq!(sender.patience(), None);
        sender.drain(&shared, &socket);
        assert_eq!(lock(&socket.sent).len(), 1);
    }

    #[test]
    fn a_datagram_that_is_blocked_for_too_long_is_counted_and_dropped() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        let mut sender = sender_with(peer(2), StdInstant::now());
        lock(&socket.failures).push_back(ErrorKind::WouldBlock);
        sender.drain(&shared, &socket);
        assert!(sender.blocked.is_none() && lock(&socket.sent).is_empty());
        assert_eq!(shared.io.read().sends_blocked, 1);
    }

    #[test]
    fn an_unreachable_peer_is_counted_and_does_not_stop_the_others() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        lock(&socket.failures).push_back(ErrorKind::NetworkUnreachable);
        sender_with(peer(2), soon()).drain(&shared, &socket);
        sender_with(peer(3), soon()).drain(&shared, &socket);
        assert_eq!(*lock(&socket.sent), [peer(3)]);
        assert_eq!(shared.io.read().send_errors, 1);
    }

    /// Checks that send errors are logged at most once a minute, even if other datagrams are sent successfully in
    /// between.
    #[test]
    fn what_cannot_be_sent_is_said_once_a_minute() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        let mut sender = Sender::default();
        let mut send = |fails: bool| {
            lock(&socket.failures).extend(fails.then_some(ErrorKind::PermissionDenied));
            (sender.datagram, sender.blocked) = (vec![1; 10], Some(Blocked { to: peer(2), until: soon() }));
            sender.drain(&shared, &socket);
            sender.complained
        };
        assert_eq!(send(false), None);
        let said = send(true);
        assert!(said.is_some());
        assert_eq!((send(false), send(true)), (said, said));
        assert_eq!(shared.io.read().send_errors, 2);
    }

    #[test]
    fn receive_errors_pause_and_never_end_it() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        let mut receiver = Receiver::default();
        for round in 1..=5 {
            lock(&socket.received).push_back(Err(ErrorKind::Other.into()));
            assert!(!receiver.receive(&shared, &socket));
            assert_eq!(shared.io.read().receive_errors, round);
            let pause = receiver.pause.expect("receiving pauses");
            lock(&socket.received).push_back(Ok((vec![0xff; 4], peer(2))));
            // The first pause lasts only a millisecond and could end before the next call, so replace it with a long
            // one for that call.
            receiver.pause = Some(soon());
            assert!(!receiver.receive(&shared, &socket) && !lock(&socket.received).is_empty());
            receiver.pause = Some(pause);
            std::thread::sleep(pause.saturating_duration_since(StdInstant::now()));
            receiver.receive(&shared, &socket);
            assert!(lock(&socket.received).is_empty() && receiver.backoff.is_fresh());
        }
        let received = shared.read(|node| node.stats().datagrams_received);
        assert_eq!(received, 5);
    }

    #[test]
    fn a_flood_does_not_keep_the_deadlines_waiting() {
        let (shared, socket) = (shared(), ScriptedUdp::default());
        let mut receiver = Receiver::default();
        lock(&socket.received).extend((0..DATAGRAMS_PER_WAKE + 1).map(|_| Ok((vec![0xff; 4], peer(2)))));
        assert!(receiver.receive(&shared, &socket), "there is more");
        assert_eq!(lock(&socket.received).len(), 1);
        assert!(!receiver.receive(&shared, &socket));
    }

    #[test]
    fn a_lost_name_is_noticed_without_its_event() {
        let missed = [Event::Missed { count: 1 }];
        assert!(is_name_lost(&missed, true));
        assert!(!is_name_lost(&missed, false));
        assert!(!is_name_lost(&[], true), "a join was refused");
    }

    #[test]
    fn a_panic_of_the_node_stops_everything() {
        let shared = shared();
        let poisoned = std::panic::catch_unwind(core::panic::AssertUnwindSafe(|| {
            shared.with(|_, _| panic!("a defect, for once on purpose"));
        }));
        assert!(poisoned.is_err());
        let mut events = shared.consumers.add();
        let guard = crate::tasks::StopGuard(shared.clone());
        futures_lite::future::block_on(drive::<Scripted>(shared.clone(), Some(ScriptedUdp::default())));
        drop(guard);
        assert!(shared.stopping.is_raised());
        assert_eq!(futures_lite::future::block_on(events.next()), None);
        assert_eq!(shared.tasks.load(Ordering::Relaxed), 0);
    }
}
