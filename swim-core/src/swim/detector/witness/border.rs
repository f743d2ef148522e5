//! Throttles the probes that cross a congested link between zones (docs/protocol/failures.md 1).
//! [`Borders`](crate::swim::borders::Borders) keeps the state of these links, and learns here of unanswered probes.

use super::WitnessDetector;
use super::probe::Probe;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::swim::borders::ProbeThrottle;
use crate::swim::detector::Env;

/// Whether to leave the regular probe of a member to its own zone. This may draw a random number.
pub(super) fn is_left_to_its_zone(cx: &mut Cx<'_>, env: &Env<'_>, id: MemberId) -> bool {
    let borders = env.dissemination.borders();
    borders.skips_probe(cx.now, borders.zone_of(cx.roster, id), env.stall_tolerance(), cx.targets)
}

impl WitnessDetector {
    /// Whether the target is still within the tolerance that the link to its zone gives it now. That may be longer than
    /// when the witnesses were asked. A target that seems to have crashed gets no time.
    pub(super) fn has_time_left(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> bool {
        let probe = &self.running[index];
        let tolerance = env.stall_tolerance() * self.update_throttle(cx, env, index).tolerance;
        !probe.seems_crashed() && probe.first_ping.is_some_and(|first_ping| cx.now - first_ping < tolerance)
    }

    /// Returns the factors by which a probe is throttled. If its target has been silent for a third of the stall
    /// tolerance, this first reports the silence, which may make the link to the target's zone count as congested.
    pub(super) fn update_throttle(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> ProbeThrottle {
        let probe = &self.running[index];
        let tolerance = env.stall_tolerance();
        let zone = env.dissemination.borders().zone_of(cx.roster, probe.target);
        if let Some(borders) = env.dissemination.borders_mut()
            && let Some(first_ping) = probe.first_ping
            && cx.now - first_ping >= tolerance / 3
        {
            let is_unanswered = |other: &&Probe| other.pings > 1 && borders.zone_of(cx.roster, other.target) == zone;
            let unanswered = self.running.iter().filter(is_unanswered).count();
            borders.note_silence(cx.now, zone, first_ping, unanswered);
        }

        let is_streams_only = cx.paths.is_streams_only(cx.roster.address(probe.target));
        env.dissemination.borders().probe_throttle(cx.now, zone, tolerance, is_streams_only)
    }
}
