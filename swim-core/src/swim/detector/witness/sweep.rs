//! Probes the members behind our silent successors on the hash ring, since nobody may be watching them. After a failure
//! of many members, neighbours on the ring would otherwise be found one after the other.

use alloc::vec::Vec;

use super::WitnessDetector;
use super::probe::Trigger;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::swim::detector::Env;

impl WitnessDetector {
    /// Must be called when a member has become `silent`. If it belongs to the unbroken run of silent members that
    /// follow us on the ring, this probes the members behind that run.
    ///
    /// It does so even if we seem isolated: if half of the members have failed, all our latest probes may have gone to
    /// them. It does nothing if round trips are long.
    pub(super) fn sweep(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, silent: MemberId) {
        if env.dissemination.rto() >= env.stall_tolerance() / 4 {
            return;
        }
        let run_len = env.dissemination.successors().take_while(|id| self.is_silent(*id)).count();
        let is_in_run = env.dissemination.successors().take(run_len).any(|id| id == silent);
        if is_in_run {
            let unwatched: Vec<_> = env.dissemination.successors().skip(run_len).take(STEP).collect();
            for id in unwatched {
                self.try_start(cx, env, id, Trigger::Sweep);
            }
        }
    }
}

/// Number of members that are probed at once.
const STEP: usize = 7;
/// Maximum number of running probes of our neighbours on the ring, in addition to the others.
pub(super) const PROBES_MAX: usize = STEP * 2;
