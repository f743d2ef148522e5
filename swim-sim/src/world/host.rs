//! Runs one host: handles its arrivals and wake-ups, and takes its outputs.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use swim_core::ids::{CommandId, StreamId};
use swim_core::node::input::Reply;
use swim_core::node::trace::Traced;
use swim_core::{Event, Instant};

use super::clock::Clock;
use super::gate::Gate;
use super::seeds::Names;
use super::snapshot::File;
use super::streams::{News, Pipe, Side};
use super::{Answerer, First, HostId, SOCKET_BUFFER, Scheduled, World};
use crate::application::{Application, Desk, Step};
use crate::script::{Cue, Scene, Script};

pub(super) struct Host {
    pub(super) address: SocketAddr,
    pub(super) role: Role,
    /// When the scheduled wake-up is due. `wake_serial` is its serial number, and wake-ups with other numbers are
    /// ignored.
    pub(super) wake: Option<Instant>,
    pub(super) wake_serial: u64,
    pub(super) idle_wakes: u32,
    pub(super) paused_until: Option<Instant>,
    /// What the host handles first when it resumes after a pause: arrivals or due timers.
    pub(super) first: First,
    pub(super) blocked: bool,
    pub(super) clock: Clock,
    /// How long the host takes to handle a message. `busy_until` is when it will have handled all waiting messages.
    pub(super) service: Duration,
    pub(super) busy_until: Instant,
    /// The gate between a node and its sockets, which `World::set_gate` creates when it is first called. See `gate.rs`.
    pub(super) gate: Option<Box<Gate>>,
    /// What arrived while the host was frozen or busy.
    pub(super) inbox: VecDeque<Arrival>,
    pub(super) inbox_bytes: usize,
    /// The host's streams by id, each with its connection (see `streams.rs`) and the host's side of the connection.
    pub(super) streams: BTreeMap<StreamId, (Pipe, Side)>,
    pub(super) answerer: Option<Box<Answerer>>,
    pub(super) application: Option<Box<dyn Application>>,
    pub(super) listening: bool,
    pub(super) events: Vec<(Instant, Event)>,
    pub(super) replies: Vec<(Instant, CommandId, Reply)>,
    pub(super) names: Names,
    pub(super) snapshot: File,
}

pub(super) enum Role {
    Node(Box<Traced<Option<Vec<u8>>>>),
    Script(Box<dyn Script>),
    Gone,
    /// A placeholder while the node or the script is in use.
    OnStage,
}

/// Something that arrives at a host.
pub(super) enum Arrival {
    Datagram {
        from: SocketAddr,
        datagram: Vec<u8>,
    },
    Accept {
        pipe: Pipe,
        from: SocketAddr,
    },
    Stream {
        id: StreamId,
        news: News,
    },
    /// A wake-up for the application.
    Alarm,
}

impl Arrival {
    /// The number of bytes that the arrival takes up in the socket buffer. Streams have their own buffers.
    fn len(&self) -> usize {
        match self {
            Self::Datagram { datagram, .. } => datagram.len(),
            Self::Accept { .. } | Self::Stream { .. } | Self::Alarm => 0,
        }
    }
}

impl Host {
    pub(super) fn new(address: SocketAddr, role: Role) -> Self {
        Self {
            address,
            role,
            wake: None,
            wake_serial: 0,
            idle_wakes: 0,
            paused_until: None,
            first: First::default(),
            blocked: false,
            clock: Clock::default(),
            service: Duration::ZERO,
            busy_until: Instant::ZERO,
            gate: None,
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            streams: BTreeMap::new(),
            answerer: None,
            application: None,
            listening: true,
            events: Vec::new(),
            replies: Vec::new(),
            names: Names::default(),
            snapshot: File::default(),
        }
    }

    /// Whether the host is neither frozen nor busy.
    pub(super) fn is_free(&self) -> bool {
        self.paused_until.is_none() && self.inbox.is_empty()
    }

    /// Takes the oldest waiting arrival.
    pub(super) fn take_arrival(&mut self) -> Option<Arrival> {
        let arrival = self.inbox.pop_front()?;
        self.inbox_bytes -= arrival.len();
        Some(arrival)
    }
}

impl World {
    /// Handles an arrival immediately, or keeps it while the host is frozen or busy.
    pub(super) fn arrive(&mut self, id: HostId, arrival: Arrival) {
        let host = self.host_mut(id);
        if matches!(host.role, Role::Gone) {
            return;
        }
        let is_slow = !host.service.is_zero() || !host.inbox.is_empty();
        if host.paused_until.is_some() || is_slow {
            if host.inbox_bytes + arrival.len() > SOCKET_BUFFER {
                self.datagrams_lost += 1;
                return;
            }
            host.inbox_bytes += arrival.len();
            if host.paused_until.is_some() {
                host.inbox.push_back(arrival);
            } else {
                self.serve_later(id, arrival);
            }
            return;
        }
        let Some(arrival) = self.pass_gate(id, arrival) else { return };
        self.deliver(id, arrival);
        self.drain(id);
    }

    pub(super) fn deliver(&mut self, id: HostId, arrival: Arrival) {
        if let Arrival::Alarm = arrival {
            self.with_application(id, |application, desk| application.on_wake(desk));
            return;
        }
        let now = self.now;
        let host = self.host_mut(id);
        let local = host.clock.shows(now);
        match &mut host.role {
            Role::Node(node) => match arrival {
                Arrival::Datagram { from, mut datagram } => {
                    // Errors need no handling, because the node counts them.
                    let _ = node.handle_datagram(local, from, &mut datagram);
                    self.spare.push(datagram);
                }
                Arrival::Accept { pipe, from } => match node.accept_stream(local, from) {
                    Some(stream) => self.accepted(id, stream, pipe),
                    None => self.refused(pipe),
                },
                Arrival::Stream { id: stream, news } => node.handle_stream(local, stream, news.as_input()),
                Arrival::Alarm => {}
            },
            Role::Script(_) => {
                let Role::Script(mut script) = core::mem::replace(&mut host.role, Role::OnStage) else {
                    unreachable!("it was just looked at")
                };
                let mut scene = Scene::new(now, host.address);
                match arrival {
                    Arrival::Datagram { from, datagram } => script.on_datagram(&mut scene, from, &datagram),
                    Arrival::Accept { pipe, from } if script.listens() => {
                        let stream = self.streams.fresh_id();
                        self.accepted(id, stream, pipe);
                        script.on_accept(&mut scene, stream, from);
                    }
                    Arrival::Accept { pipe, .. } => self.refused(pipe),
                    Arrival::Stream { id: stream, news } => {
                        scene.is_from_sidecar = matches!(news, News::OpenedBySidecar);
                        script.on_stream(&mut scene, stream, news.as_input());
                    }
                    Arrival::Alarm => {}
                }
                self.host_mut(id).role = Role::Script(script);
                for (pause, cue) in scene.cues {
                    self.schedule(now + pause, Scheduled::Cue { id, cue });
                }
            }
            Role::Gone | Role::OnStage => {}
        }
    }

    /// Carries out an action of the script that runs on the host.
    pub(crate) fn perform(&mut self, id: HostId, cue: Cue) {
        match cue {
            Cue::Send { to, datagram } => self.send(self.host(id).address, to, &datagram),
            Cue::Write { id: stream, bytes } => self.write_stream(id, stream, bytes),
            Cue::Finish { id: stream } => self.finish_stream(id, stream),
            Cue::Abort { id: stream } => self.abort_stream(id, stream),
        }
    }

    pub(super) fn resume(&mut self, id: HostId) {
        let now = self.now;
        let host = self.host_mut(id);
        if host.paused_until.is_none_or(|until| now < until) {
            return; // the pause was extended
        }
        host.paused_until = None;
        let timers_first = host.first == First::Timers;
        host.inbox_bytes = 0;
        // Deliver datagrams before stream data: a driver reads its datagram socket itself, while data from a stream
        // must first pass through the stream's own task.
        let (datagrams, others): (Vec<_>, Vec<_>) = core::mem::take(&mut host.inbox)
            .into_iter()
            .partition(|arrival| matches!(arrival, Arrival::Datagram { .. }));
        if timers_first {
            // Handle the due timers, and send the datagrams that they cause, before the host handles any arrival.
            self.time_out(id);
            self.drain(id);
        }
        let is_slow = !self.host(id).service.is_zero();
        for arrival in datagrams.into_iter().chain(others) {
            if is_slow {
                self.host_mut(id).inbox_bytes += arrival.len();
                self.serve_later(id, arrival);
            } else {
                self.deliver(id, arrival);
            }
        }
        self.time_out(id);
        self.drain(id);
    }

    pub(super) fn wake(&mut self, id: HostId, serial: u64) {
        let host = self.host_mut(id);
        if host.wake_serial != serial {
            return;
        }
        host.wake = None;
        // A frozen or busy host handles due timers later, when it resumes or has finished its work.
        if host.is_free() {
            self.time_out(id);
            self.drain(id);
        }
    }

    /// Handles the timers that are due on the node's clock.
    pub(super) fn time_out(&mut self, id: HostId) {
        let now = self.now;
        let host = self.host_mut(id);
        let local = host.clock.shows(now);
        // The deadline may have changed since this wake-up was scheduled.
        if let Role::Node(node) = &mut host.role
            && node.poll_timeout().is_some_and(|due| due <= local)
        {
            node.handle_timeout(local);
        }
    }

    /// Calls the host's application for a reason other than an event or a reply: because it starts, or because it has
    /// asked to be woken now. Afterwards, the caller must take the node's outputs with `drain`.
    pub(super) fn with_application(&mut self, id: HostId, call: impl FnOnce(&mut dyn Application, &mut Desk<'_>)) {
        let now = self.now;
        let host = self.host_mut(id);
        let local = host.clock.shows(now);
        let (Role::Node(node), Some(application)) = (&mut host.role, &mut host.application) else { return };
        let mut desk = Desk { now: local, node, wake_in: None };
        call(application.as_mut(), &mut desk);
        let wake_in = desk.wake_in;
        self.set_alarm(id, wake_in);
    }

    fn set_alarm(&mut self, id: HostId, wake_in: Option<Duration>) {
        if let Some(wait) = wake_in {
            self.schedule(self.now + wait, Scheduled::Alarm(id));
        }
    }

    /// Takes all outputs of a node and schedules its next wake-up.
    pub(super) fn drain(&mut self, id: HostId) {
        let (now, checking, keeping) = (self.now, self.checking, self.keeping);
        let host = self.host_mut(id);
        if host.paused_until.is_some() || !matches!(host.role, Role::Node(_)) {
            return;
        }
        let (address, blocked, local) = (host.address, host.blocked, host.clock.shows(now));
        let Role::Node(mut node) = core::mem::replace(&mut host.role, Role::OnStage) else {
            unreachable!("it was just looked at")
        };
        let mut application = host.application.take();
        let mut wake_in = None;
        let mut outbound = core::mem::take(&mut self.outbound);
        let mut told = core::mem::take(&mut self.told);
        loop {
            while !blocked && let Some(transmit) = node.poll_transmit(local, &mut outbound) {
                self.send(address, transmit.destination, &outbound);
                outbound.clear();
            }
            while let Some(action) = node.poll_stream() {
                if let Some(action) = self.leave_gate(id, action) {
                    self.act(id, Some(node.node()), action);
                }
            }
            let host = self.host_mut(id);
            let mut answered = false;
            while let Some((command, reply)) = node.poll_reply() {
                if let Some(application) = &mut application {
                    let mut desk = Desk { now: local, node: &mut node, wake_in };
                    application.on_reply(&mut desk, command, &reply);
                    wake_in = desk.wake_in;
                    answered = true;
                }
                if keeping {
                    host.replies.push((now, command, reply));
                }
            }
            while host.listening
                && let Some(event) = node.poll_event()
            {
                if let Event::Query { id: query, .. } = event
                    && let Some(answer) = host.answerer.as_mut().and_then(|answer| answer(&event))
                {
                    // Errors need no handling: if the answer is too late or too long, the node does not send it, and
                    // the node that sent the query gets no answer.
                    let _not_sent = node.respond(local, query, &answer);
                    answered = true;
                }
                if let Some(application) = &mut application {
                    let mut desk = Desk { now: local, node: &mut node, wake_in };
                    application.on_event(&mut desk, &event);
                    wake_in = desk.wake_in;
                    answered = true;
                }
                told.push(event);
            }
            if !answered {
                break;
            }
        }
        self.outbound = outbound;
        if checking {
            node.node().check();
        }
        let busy = !self.host(id).is_free();
        if let Some(watcher) = &mut self.watcher {
            watcher.on_step(&Step { at: now, local, host: id, node: node.node(), events: &told, busy });
        }
        let asks = node.poll_resolve();
        let due = node.poll_timeout();
        let host = self.host_mut(id);
        host.snapshot.follow(&mut node);
        host.role = Role::Node(node);
        host.application = application;
        if keeping {
            host.events.extend(told.drain(..).map(|event| (now, event)));
        }
        told.clear();
        let due = due.map(|due| host.clock.reaches(due));
        self.told = told;
        self.set_alarm(id, wake_in);
        self.look_up(id, asks);
        if let Some(due) = due {
            self.wake_at(id, due);
        }
    }

    /// Schedules a wake-up, unless an earlier one is already scheduled. A wake-up that comes too early is cheap,
    /// whereas a new one for every packet that moves the deadline would fill the heap.
    fn wake_at(&mut self, id: HostId, due: Instant) {
        let at = due.max(self.now);
        let now = self.now;
        let host = self.host_mut(id);
        if host.wake.is_some_and(|already| already <= at) {
            return;
        }
        host.idle_wakes = if at == now { host.idle_wakes + 1 } else { 0 };
        assert!(host.idle_wakes < IDLE_WAKES_MAX, "{id:?} keeps asking to be woken at {due:?}, and it is {now:?}");
        host.wake = Some(at);
        let serial = self.event_queue.wake(at, id);
        self.host_mut(id).wake_serial = serial;
    }
}

/// Maximum number of wake-ups in a row at the same instant. If a node needs more, its timer is always due, and time
/// would never advance.
const IDLE_WAKES_MAX: u32 = 10_000;
