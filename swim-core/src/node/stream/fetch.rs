//! Requests for other members' values that we lack, and our answers to such requests (docs/protocol/repair.md 8).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::{Cx, Packet};
use crate::ids::MemberId;
use crate::node::stream::env::Env;
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::serf::Serf;
use crate::serf::values::store::Want;
use crate::swim::Swim;
use crate::time::Instant;
use crate::wire::message::tree::Range;
use crate::wire::serf::{Wanted, kind};

/// Running requests for values.
#[derive(Debug, Default)]
pub(crate) struct Fetches {
    /// For each running request, by its number: the members whose values it asks for.
    open: BTreeMap<u64, Vec<(MemberId, Want)>>,
    last: u64,
    /// Announcements of new values that we have requested. We pass an announcement on when the values have arrived. It
    /// is stored with the member that has published the values, and the range of members to which it must be passed on.
    held: Vec<(MemberId, Vec<u8>, Range)>,
    /// Number of members whose values have arrived. Reset when no request is running any more.
    found: usize,
}

impl Fetches {
    /// Holds back a message that announces values of `owner` until these values have arrived. Returns false if too many
    /// messages are held, so that this one has to be forwarded now.
    pub(crate) fn hold(&mut self, owner: MemberId, message: &[u8], range: Range) -> bool {
        let has_room = self.held.len() < HELD_MAX;
        if has_room {
            self.held.push((owner, message.to_vec(), range));
        }
        has_room
    }

    /// Takes the announcements whose values have arrived or are no longer requested.
    pub(super) fn release(&mut self, serf: &Serf) -> Vec<(Vec<u8>, Range)> {
        let is_requested = |owner| self.open.values().flatten().any(|(id, _)| *id == owner);
        let released = self.held.extract_if(.., |(owner, ..)| !serf.wants_values_of(*owner) && !is_requested(*owner));
        released.map(|(_, message, range)| (message, range)).collect()
    }

    /// Asks other members for the values that we lack.
    pub(super) fn request_due(&mut self, env: &mut Env<'_>) {
        while self.open.len() < FETCHES_MAX {
            let mut due = env.serf.take_wants(env.cx.now, WANTS_MAX);
            if due.is_empty() {
                break;
            }
            // A second request would only compete with the first for the link. `end` asks again for missing values.
            due.retain(|(owner, _)| !self.is_coming(env, *owner));
            if due.is_empty() {
                continue;
            }
            // A single stream leaves a narrow link idle while it opens, and while it waits for its last lost segment.
            // So two requests share the owners that an earlier answer has left out.
            if self.open.is_empty() && due[0].1.tries > 0 {
                for (id, want) in due.split_off(due.len().div_ceil(2)) {
                    env.serf.put_want_back(id, want);
                }
            }
            let Some(peer) = choose_source(&mut env.cx, env.swim, &due) else {
                // There is no member to ask, so give up. Once there is one, comparing values with it finds the missing
                // ones.
                for (id, want) in due {
                    env.serf.put_want_back(id, Want { tries: u32::MAX, ..want });
                }
                break;
            };
            self.request(env, peer, due);
        }

        // If the maximum number of requests is running, no timer is needed: this method is called again when one of
        // them ends.
        if self.open.len() < FETCHES_MAX {
            env.serf.arm_values_fetch(&mut env.cx);
        }
    }

    /// Whether a running request asks for the values of `owner`, and its source has not fallen silent. A request that
    /// is still dialling counts too, because it has a short deadline.
    fn is_coming(&self, env: &Env<'_>, owner: MemberId) -> bool {
        let silence = FETCH_SILENCE + env.swim.dissemination.rto() * 2;
        let mut moving = env.streams.open.values().filter(|it| it.moved.is_none_or(|at| env.cx.now - at < silence));
        let asks = |number| self.open.get(&number).is_some_and(|wants| wants.iter().any(|(id, _)| *id == owner));
        moving.any(|stream| matches!(stream.role, Role::Fetch(number) if asks(number)))
    }

    fn request(&mut self, env: &mut Env<'_>, peer: SocketAddr, wants: Vec<(MemberId, Want)>) {
        let Env { cx, swim, serf, streams } = env;
        let mut message = request::begin(kind::VALUES_WANTED, swim);
        for (id, _) in &wants {
            serf.records().wanted(cx.roster, *id).write(&mut message);
        }

        let tries = wants.first().map_or(0, |(_, want)| want.tries);
        self.last += 1;
        self.open.insert(self.last, wants);
        cx.stats.values_requests += 1;

        // Other members have the values as well, so the first tries do not wait long for the connection.
        let timeout = (FETCH_DIAL + swim.dissemination.rto() * 2).saturating_mul(tries.saturating_add(1));
        streams.start_request(cx, peer, Role::Fetch(self.last), cx.now + timeout.min(streams.timeout), message);
    }

    /// Ends a request. Values that have not arrived are wanted again. Returns false if the request was not running.
    pub(super) fn end(&mut self, now: Instant, serf: &mut Serf, number: u64) -> bool {
        let Some(wants) = self.open.remove(&number) else { return false };
        let asked = wants.len();
        let missing: Vec<_> = wants.into_iter().filter(|(id, _)| serf.records().lacks_values(*id)).collect();
        let found = asked - missing.len();
        self.found += found;

        for (id, want) in missing {
            let again = match found {
                0 => Want { at: now + RETRY_BACKOFF * want.tries, tries: want.tries + 1, ..want },
                // The answer had no room for all values, so request the rest immediately. If `tries` is at least 1, the
                // request goes to a random member. Otherwise, the last few values would always be requested from the
                // member that told us about them, and the load would not be spread.
                _ => Want { at: now, tries: want.tries.max(1), ..want },
            };
            serf.put_want_back(id, again);
        }
        true
    }

    /// Whether the last request has ended, after the values of several members have arrived. We may then lack more,
    /// because a comparison lists only as many as fit into a packet. Once no request runs, the count begins anew.
    pub(super) fn take_may_lack_more(&mut self) -> bool {
        self.open.is_empty() && core::mem::take(&mut self.found) > 1
    }

    pub(crate) fn check(&self) {
        assert!(self.open.len() <= FETCHES_MAX, "{} requests for values", self.open.len());
        assert!(self.open.values().all(|wants| wants.len() <= WANTS_MAX), "a request for too many values");
        assert!(self.held.len() <= HELD_MAX, "{} announcements are held", self.held.len());
    }
}

/// Whom to ask for the values that are `due`.
///
/// If we lack the values of many members, we have probably just joined. All other members have these values, so ask
/// random ones, to spread the load. If we lack only a few, ask the member that told us about them, because others may
/// not have them yet. The address from which we were told may be forged, so use it only if it is a known member's.
fn choose_source(cx: &mut Cx<'_>, swim: &mut Swim, due: &[(MemberId, Want)]) -> Option<SocketAddr> {
    let &(owner, first) = due.first()?;
    let is_much = due.len() > FEW || first.tries > 0;

    // Stay in the zone that has told us, so that the values cross a border about once.
    let told_by = swim.member_at(cx.roster, first.from).unwrap_or(swim.local());
    let is_in_that_zone = |id| cx.roster.zone(id) == cx.roster.zone(told_by) && cx.roster.capabilities(id).native;

    if first.tries == 2 && due.len() <= FEW && swim.is_active(owner) && is_in_that_zone(owner) {
        Some(cx.roster.address(owner)) // Perhaps nobody else has them.
    } else if is_much || !swim.is_native_at(cx.roster, first.from) {
        let there = swim.choose(cx.targets, 1, is_in_that_zone).pop();
        let member = there.or_else(|| swim.choose_native(cx, None))?;
        Some(cx.roster.address(member))
    } else {
        Some(first.from)
    }
}

/// Merges the answer to one of our requests.
pub(super) fn merge(cx: &mut Cx<'_>, swim: &mut Swim, serf: &mut Serf, answer: &[u8]) {
    // Clear the sender's address. Otherwise, the Serf layer would itself request the values that are still missing, but
    // `Fetches::end` does that.
    *cx.packet = Packet::default();
    serf.handle_found(cx, swim, answer);
}

/// The answer to another member's request for values, or `None` if the message is not such a request.
pub(super) fn answer(cx: &mut Cx<'_>, swim: &Swim, serf: &Serf, message: &[u8]) -> Option<Vec<u8>> {
    let (is_ours, wanted) = request::read(kind::VALUES_WANTED, swim, message)?;
    let mut answer = alloc::vec![kind::VALUES_FOUND];
    if !is_ours {
        // The request is meant for a member that had our address before, unless the cluster is still taking shape.
        cx.stats.strays += u64::from(serf.healer.seeds.history.has_lost_members);
        return Some(answer);
    }

    match Wanted::read_all(wanted) {
        Ok(wanted) => serf.answer_wanted(cx.roster, &wanted, &mut answer),
        Err(_) => cx.stats.messages_malformed += 1,
    }
    Some(answer)
}

/// Maximum number of requests that run at the same time.
const FETCHES_MAX: usize = 16;
/// Maximum number of members whose values one request asks for.
const WANTS_MAX: usize = 16;
/// If we lack the values of more members than this, we request them from random members, to spread the load.
const FEW: usize = 4;
/// Maximum number of announcements that we hold back until we have the announced values. Further announcements are
/// passed on immediately.
const HELD_MAX: usize = 1024;
/// A failed request for values is repeated immediately. If it fails again, we wait for this time before the next
/// attempt. Each further backoff is longer by the same amount.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// How long the first request for values waits for its connection, in addition to a few round trips.
const FETCH_DIAL: Duration = Duration::from_millis(500);
/// After a source has been silent for this time and a few round trips, another one may be asked as well.
const FETCH_SILENCE: Duration = Duration::from_secs(1);
