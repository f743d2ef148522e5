//! Probes across a strained border (docs/protocol/failures.md 1). All members of a zone probe across it. If each
//! answered its losses with more pings, relays and witnesses, these would fill the link, and make healthy members fail.

use super::WitnessDetector;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::swim::detector::Env;
use crate::swim::dissemination::reliable::borders::SMALL_ZONE;
use crate::wire::message::tree::ZoneId;

/// By which factors a probe holds back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restraint {
    /// Its pauses are so much longer, and it asks so many times fewer relays.
    pub(super) pace: u32,
    /// Its target gets so much more time. A zone that is heard can judge its members better than we can.
    pub(super) tolerance: u32,
}

/// Whether to leave the regular probe of a member to its own zone, which is heard through a strained border. The probes
/// of two large zones can take a third of a narrow link.
pub(super) fn is_spared(cx: &mut Cx<'_>, env: &mut Env<'_>, id: MemberId) -> bool {
    let tolerance = env.stall_tolerance();
    env.dissemination.borders().filter(|borders| borders.crowd() > 1).is_some_and(|borders| {
        let zone = ZoneId::of(cx.roster.zone(id));
        let is_strained = borders.is_strained(cx.now, zone) && borders.silence(cx.now, zone) < tolerance;
        let pace = (borders.crowd() as usize).min(borders.members(zone) / SMALL_ZONE);
        is_strained && pace > 1 && cx.targets.below(pace * 2) > 0
    })
}

impl WitnessDetector {
    pub(super) fn is_excused(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> bool {
        let (probe, tolerance) =
            (&self.running[index], env.stall_tolerance() * self.restraint(cx, env, index).tolerance);
        !probe.seems_crashed() && probe.first.is_some_and(|first| cx.now - first < tolerance)
    }

    pub(super) fn restraint(&self, cx: &Cx<'_>, env: &mut Env<'_>, index: usize) -> Restraint {
        let (probe, tolerance) = (&self.running[index], env.stall_tolerance());
        let (name, first) = (cx.roster.zone(probe.target), probe.first.unwrap_or(cx.now));
        let (zone, none) = (ZoneId::of(name), Restraint { pace: 1, tolerance: 1 });
        let Some(borders) =
            env.dissemination.borders().filter(|_| name.is_some() && name != cx.roster.zone(env.table.local()))
        else {
            return none;
        };
        if cx.now - first >= tolerance / 3 {
            let silent = self.running.iter().filter(|it| it.pings > 1 && cx.roster.zone(it.target) == name);
            borders.note_silence(cx.now, zone, first, silent.count());
        }
        let is_tunnelled = cx.paths.is_streams_only(cx.roster.address(probe.target));
        match borders.crowd() {
            // In a tunnel, all pings would pile up behind the first, and cross together when the border is back.
            pace if !borders.is_strained(cx.now, zone) && is_tunnelled => Restraint { pace, tolerance: 1 },
            _ if !borders.is_strained(cx.now, zone) => none,
            pace if borders.silence(cx.now, zone) < tolerance => Restraint { pace, tolerance: pace.min(4) },
            pace => Restraint { pace, tolerance: 1 },
        }
    }
}
