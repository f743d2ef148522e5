//! Asks the [`Borders`](crate::swim::borders::Borders) how much a probe holds back (docs/protocol/failures.md 1), and
//! tells them of probes without an answer.

use super::WitnessDetector;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::swim::borders::ProbeRestraint;
use crate::swim::detector::Env;

/// Whether to leave the regular probe of a member to its own zone.
pub(super) fn is_spared(cx: &mut Cx<'_>, env: &Env<'_>, id: MemberId) -> bool {
    let borders = env.dissemination.borders();
    borders.skips_probe(cx.now, borders.zone_of(cx.roster, id), env.stall_tolerance(), cx.targets)
}

impl WitnessDetector {
    pub(super) fn is_excused(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> bool {
        let probe = &self.running[index];
        let tolerance = env.stall_tolerance() * self.restraint(cx, env, index).tolerance;
        !probe.seems_crashed() && probe.first.is_some_and(|first| cx.now - first < tolerance)
    }

    pub(super) fn restraint(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> ProbeRestraint {
        let probe = &self.running[index];
        let tolerance = env.stall_tolerance();
        let zone = env.dissemination.borders().zone_of(cx.roster, probe.target);
        if let Some(borders) = env.dissemination.borders_mut()
            && let Some(first) = probe.first.filter(|first| cx.now - *first >= tolerance / 3)
        {
            let silent = self.running.iter().filter(|it| it.pings > 1 && borders.zone_of(cx.roster, it.target) == zone);
            let probes = silent.count();
            borders.note_silence(cx.now, zone, first, probes);
        }
        let is_tunnelled = cx.paths.is_streams_only(cx.roster.address(probe.target));
        env.dissemination.borders().probe_restraint(cx.now, zone, tolerance, is_tunnelled)
    }
}
