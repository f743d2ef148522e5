//! SWIM's probe round: one member at a time is pinged, first directly, then through relays and over a stream (SWIM
//! §3.1; Lifeguard, LHA-Probe; docs/protocol/swim.md 4).

use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{Incarnation, MemberId, SequenceNumber};
use crate::log::log;
use crate::outbox::Outgoing;
use crate::swim::config::Config;
use crate::swim::detector::{Env, ProbeVerdict, Tick};
use crate::swim::members::selection::choose;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::State;

#[derive(Debug, Default)]
pub(crate) struct Lifeguard {
    running: Option<LifeguardProbe>,
    /// Whether a tick came during the running probe. If so, the next probe starts as soon as this one ends. Only used
    /// with [`Baseline::buffered_ticks`](crate::swim::config::Baseline::buffered_ticks).
    tick_kept: bool,
}

#[derive(Debug)]
struct LifeguardProbe {
    target: MemberId,
    seq: SequenceNumber,
    /// The target's incarnation when the probe began. If the target does not answer, it is suspected with this
    /// incarnation.
    incarnation: Incarnation,
    stage: Stage,
    /// How long to wait for the ack to the direct ping.
    timeout: Duration,
    /// Number of packets of this probe that are still waiting to be sent.
    unsent: u32,
    nacks_expected: u32,
    nacks: u32,
}

/// The progress of a probe.
#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The direct ping is still waiting to be sent.
    Queued,
    /// The direct ping has been sent, and there is still time to answer it.
    Direct { sent: Instant },
    /// The direct ping was not answered in time. Other members have been asked to ping the target, and we try to ping
    /// it over a stream.
    Indirect { sent: Instant, stream_contact: bool },
    /// The time for the probe ran out while some of its packets were still waiting to be sent. Only used with
    /// `Baseline::stale_probe_on_release`.
    Expired,
}

impl Lifeguard {
    pub(super) fn on_tick(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Tick {
        if self.running.is_some() {
            self.tick_kept = env.config.baseline.buffered_ticks;
            return Tick::Done;
        }
        if cx.outbox.has_probe() {
            cx.stats.probe_ticks_skipped += 1;
            return Tick::Done;
        }
        self.probe_next(cx, env)
    }

    /// Starts the next probe if a tick was kept while the previous one ran.
    pub(super) fn use_kept_tick(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Tick {
        if core::mem::take(&mut self.tick_kept) { self.probe_next(cx, env) } else { Tick::Done }
    }

    /// Probes the next member, unless a round has just ended.
    pub(super) fn probe_next(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Tick {
        let Some(target) = env.table.next_in_round(cx.targets) else { return Tick::ReapFirst };
        let seq = env.observer.sequence.next();
        let config = env.config;
        let awareness = &env.observer.awareness;
        let timeout = if config.baseline.scale_probe_timeout {
            awareness.scale(config.probe_timeout)
        } else {
            config.probe_timeout
        };
        self.running = Some(LifeguardProbe {
            target,
            seq,
            incarnation: env.table.record(target).incarnation,
            stage: Stage::Queued,
            timeout,
            unsent: 1,
            nacks_expected: 0,
            nacks: 0,
        });

        let whole = awareness.scale(config.probe_interval);
        if !config.baseline.stale_probe_on_release {
            cx.timers.arm(Timer::ProbeDirect, cx.now + timeout.min(whole));
        }
        cx.timers.arm(Timer::ProbeEnd, cx.now + whole);
        cx.outbox.push(Outgoing::Probe { seq });
        cx.stats.probes += 1;
        Tick::Done
    }

    pub(super) fn on_ping_sent(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut Env<'_>,
        seq: SequenceNumber,
    ) -> Option<ProbeVerdict> {
        let probe = self.find(seq)?;
        probe.unsent -= 1;
        if matches!(probe.stage, Stage::Expired) {
            probe.ask_relays(cx, env);
            return self.fail_if_expired(cx, env);
        }
        probe.stage = Stage::Direct { sent: cx.now };
        if env.config.baseline.stale_probe_on_release {
            let overdue = cx.now + probe.timeout;
            let end = cx.timers.deadline(Timer::ProbeEnd).unwrap_or(overdue);
            cx.timers.arm(Timer::ProbeDirect, overdue.min(end));
        }
        None
    }

    pub(super) fn on_indirect_sent(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut Env<'_>,
        seq: SequenceNumber,
    ) -> Option<ProbeVerdict> {
        let probe = self.find(seq)?;
        probe.unsent = probe.unsent.saturating_sub(1);
        self.fail_if_expired(cx, env)
    }

    /// Handles a direct ping that was not answered in time: asks relays, and tries a stream.
    pub(super) fn on_direct_timeout(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) {
        let Some(probe) = self.running.as_mut() else { return };
        let Stage::Direct { sent } = probe.stage else {
            // Our own socket is blocked, and the direct ping has not been sent. If it were sent now, the target would
            // have too little time to answer. So drop this probe. The next tick starts another one.
            self.running = None;
            cx.timers.disarm(Timer::ProbeEnd);
            return;
        };
        probe.stage = Stage::Indirect { sent, stream_contact: false };
        probe.ask_relays(cx, env);
        env.probe_by_stream(cx, probe.seq, probe.target);
    }

    pub(super) fn on_ack(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, seq: SequenceNumber) -> Option<ProbeVerdict> {
        let probe = self.running.as_ref().filter(|probe| probe.seq == seq)?;
        let member = probe.target;
        let rtt = cx.now - probe.stage.awaits_ack_since()?;
        // Check the clock as well, because packets are read before timers fire. So this ack may have waited in our
        // socket until it was too late.
        let is_late = matches!(probe.stage, Stage::Indirect { .. }) || rtt > probe.timeout;

        self.running = None;
        cx.timers.disarm(Timer::ProbeDirect);
        cx.timers.disarm(Timer::ProbeEnd);
        env.observer.awareness.apply(-1);
        if is_late {
            cx.stats.probes_acked_late += 1;
            Some(ProbeVerdict::Alive { member, rtt: None })
        } else {
            cx.stats.probes_acked_directly += 1;
            env.observer.was_acked_directly = true;
            Some(ProbeVerdict::Alive { member, rtt: Some(rtt) })
        }
    }

    pub(super) fn on_nack(&mut self, cx: &mut Cx<'_>, config: &Config, seq: SequenceNumber) {
        let most = u32::try_from(config.indirect_checks).unwrap_or(u32::MAX).saturating_add(1);
        match self.find(seq) {
            Some(probe) => probe.nacks = probe.nacks.saturating_add(1).min(most),
            None => cx.stats.unknown_acks += 1,
        }
    }

    /// An answer over a stream counts only if no ack has arrived by the end of the probe, because the purpose of a
    /// probe is to test datagrams.
    pub(super) fn on_stream_ack(&mut self, seq: SequenceNumber) {
        if let Some(LifeguardProbe { stage: Stage::Indirect { stream_contact, .. }, .. }) = self.find(seq) {
            *stream_contact = true;
        }
    }

    pub(super) fn on_end(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Option<ProbeVerdict> {
        cx.timers.disarm(Timer::ProbeDirect);
        if env.config.baseline.stale_probe_on_release
            && let Some(probe) = self.running.as_mut().filter(|probe| probe.unsent > 0)
        {
            probe.stage = Stage::Expired;
            return None;
        }

        let probe = self.running.take()?;
        match probe.stage {
            // Packets of this probe are still waiting to be sent, so the missing answer says nothing about the target
            // or about us.
            Stage::Queued | Stage::Expired => None,
            Stage::Indirect { stream_contact: true, .. } => {
                cx.stats.probes_acked_by_stream += 1;
                log!(cx, WARN, "only_stream_answers", member = cx.roster.slot(probe.target).name);
                env.observer.awareness.apply(-1);
                Some(ProbeVerdict::Alive { member: probe.target, rtt: None })
            }
            Stage::Direct { .. } | Stage::Indirect { .. } => Some(probe.fail(cx, env)),
        }
    }

    pub(super) fn target(&self, seq: SequenceNumber) -> Option<MemberId> {
        self.running.as_ref().filter(|probe| probe.seq == seq).map(|probe| probe.target)
    }

    pub(super) fn latest_target(&self) -> Option<MemberId> {
        self.running.as_ref().map(|probe| probe.target)
    }

    fn find(&mut self, seq: SequenceNumber) -> Option<&mut LifeguardProbe> {
        self.running.as_mut().filter(|probe| probe.seq == seq)
    }

    /// If the time of the probe ran out before all its packets were sent, the probe fails as soon as the last packet is
    /// sent.
    fn fail_if_expired(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Option<ProbeVerdict> {
        let probe = self.running.take_if(|probe| matches!(probe.stage, Stage::Expired) && probe.unsent == 0)?;
        Some(probe.fail(cx, env))
    }
}

impl LifeguardProbe {
    fn ask_relays(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) {
        choose(env.table, cx.targets, env.config.indirect_checks, false, &mut env.observer.chosen, |id| {
            id != self.target && env.table.state(id) == Some(State::Alive)
        });
        for &relay in &env.observer.chosen {
            let peer = cx.roster.capabilities(relay);
            let relay = cx.roster.address(relay);
            let nack = env.config.nacks && peer.nacks;
            self.nacks_expected += u32::from(nack);
            cx.outbox.push(Outgoing::Indirect { seq: self.seq, relay, nack, checksum: peer.checksum });
            self.unsent += 1;
        }
    }

    /// Ends a probe whose target has answered neither us nor the relays.
    fn fail(self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> ProbeVerdict {
        cx.stats.probes_failed += 1;
        log!(cx, INFO, "probe_failed", member = cx.roster.slot(self.target).name);
        // Each nack shows that a relay has received our request. If nacks are missing, our own node is probably the
        // slow one (Lifeguard).
        let delta = match self.nacks_expected {
            0 => 1,
            expected => expected.saturating_sub(self.nacks),
        };
        env.observer.awareness.apply(delta as i32);
        ProbeVerdict::Suspect { member: self.target, incarnation: self.incarnation }
    }
}

impl Stage {
    /// When the ping was sent. `None` if no ack is expected now, because the ping has not been sent yet, or because the
    /// probe has run out of time.
    fn awaits_ack_since(self) -> Option<Instant> {
        match self {
            Self::Direct { sent } | Self::Indirect { sent, .. } => Some(sent),
            Self::Queued | Self::Expired => None,
        }
    }
}
