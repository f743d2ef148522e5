//! Requests for other members' values that we lack, and our answers to such requests (docs/protocol/repair.md 8).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Packet;
use crate::ids::MemberId;
use crate::node::Core;
use crate::node::input::ExchangeError;
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::serf::values::store::Want;
use crate::swim::dissemination::Outcome;
use crate::time::Instant;
use crate::wire::message::StreamMessage;
use crate::wire::message::anti_entropy::Set;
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

impl Core {
    /// Holds back a message that announces values of `owner` until these values have arrived. Returns false if too many
    /// messages are held, so that this one has to be forwarded now.
    pub(crate) fn hold_until_fetched(&mut self, owner: MemberId, message: &[u8], range: Range) -> bool {
        let has_room = self.fetches.held.len() < HELD_MAX;
        if has_room {
            self.fetches.held.push((owner, message.to_vec(), range));
        }
        has_room
    }

    /// Asks other members for the values that we lack.
    pub(crate) fn fetch_values(&mut self, now: Instant) {
        self.release_held(now);
        while self.fetches.open.len() < FETCHES_MAX {
            let due = self.serf.take_wants(now, WANTS_MAX);
            let Some(&(owner, first)) = due.first() else { break };

            // If we lack the values of many members, we have probably just joined. All other members have these values,
            // so ask random ones, to spread the load. If we lack only a few, ask the member that told us about them,
            // because others may not have them yet. The address from which we were told may be forged, so use it only
            // if it belongs to a known member.
            let is_much = due.len() > FEW || first.tries > 0;
            let from = first.from;

            let (mut cx, swim, _) = self.parts(now);
            // Stay in the zone that has told us, so that the values cross a border about once.
            let told_by = swim.member_at(cx.roster, from).unwrap_or(swim.local());
            let is_in_that_zone =
                |id| cx.roster.zone(id) == cx.roster.zone(told_by) && cx.roster.capabilities(id).native;

            if first.tries == 2 && due.len() <= FEW && swim.is_active(owner) && is_in_that_zone(owner) {
                self.request_values(now, self.roster.address(owner), due); // Perhaps nobody else has them.
            } else if is_much || !swim.is_native_at(cx.roster, from) {
                let there = swim.choose(cx.targets, 1, is_in_that_zone).pop();
                let Some(member) = there.or_else(|| swim.choose_native(&mut cx, None)) else {
                    // There is no member to ask, so give up. Once there is one, comparing values with it finds the
                    // missing ones.
                    for (id, want) in due {
                        self.serf.put_want_back(id, Want { tries: u32::MAX, ..want });
                    }
                    break;
                };
                self.request_values(now, self.roster.address(member), due);
            } else {
                self.request_values(now, from, due);
            }
        }

        // If the maximum number of requests is running, no timer is needed: this method is called again when one of
        // them ends.
        if self.fetches.open.len() < FETCHES_MAX {
            let (mut cx, _, serf) = self.parts(now);
            serf.arm_values_fetch(&mut cx);
        }
    }

    fn request_values(&mut self, now: Instant, peer: SocketAddr, wants: Vec<(MemberId, Want)>) {
        let mut message = request::begin(kind::VALUES_WANTED, &self.swim);
        for (id, _) in &wants {
            self.serf.records().wanted(&self.roster, *id).write(&mut message);
        }

        let tries = wants.first().map_or(0, |(_, want)| want.tries);
        self.fetches.last += 1;
        self.fetches.open.insert(self.fetches.last, wants);
        self.stats.values_requests += 1;

        // Other members have the values as well, so the first tries do not wait long for the connection.
        let timeout = (FETCH_DIAL + self.swim.dissemination.rto() * 2).saturating_mul(tries.saturating_add(1));
        let role = Role::Fetch(self.fetches.last);
        let (mut cx, streams) = self.stream_parts(now);
        streams.start_request(&mut cx, peer, role, now + timeout.min(streams.timeout), message);
    }

    /// Handles the answer to one of our requests.
    pub(crate) fn handle_found(&mut self, now: Instant, answer: &StreamMessage<'_>) -> Result<(), ExchangeError> {
        let bytes = request::answer(kind::VALUES_FOUND, answer)?;
        let (mut cx, swim, serf) = self.parts(now);
        // Clear the sender's address. Otherwise, the Serf layer would itself request the values that are still
        // missing, but `fetch_over` does that.
        *cx.packet = Packet::default();
        serf.handle_found(&mut cx, swim, bytes);
        Ok(())
    }

    /// Ends a request. Values that have not arrived are requested again, from a random member.
    pub(crate) fn fetch_over(&mut self, now: Instant, number: u64) {
        let Some(wants) = self.fetches.open.remove(&number) else { return };
        let asked = wants.len();
        let missing: Vec<_> = wants.into_iter().filter(|(id, _)| self.serf.records().lacks_values(*id)).collect();
        let found = asked - missing.len();
        self.fetches.found += found;

        for (id, want) in missing {
            let again = match found {
                0 => Want { at: now + RETRY_BACKOFF * want.tries, tries: want.tries + 1, ..want },
                // The answer had no room for all values, so request the rest immediately. If `tries` is at least 1, the
                // request goes to a random member. Otherwise, the last few values would always be requested from the
                // member that told us about them, and the load would not be spread.
                _ => Want { at: now, tries: want.tries.max(1), ..want },
            };
            self.serf.put_want_back(id, again);
        }
        self.fetch_values(now);

        if self.fetches.open.is_empty() && core::mem::take(&mut self.fetches.found) > 1 {
            // Compare our values with another member's again, because we may lack more of them: a comparison lists only
            // as many as fit into a packet.
            let (mut cx, swim, _) = self.parts(now);
            if let Some(member) = swim.choose_native(&mut cx, None) {
                self.send_sums(now, member, Set::Values);
            }
        }
    }

    /// Passes on the announcements whose values have arrived or are no longer requested.
    fn release_held(&mut self, now: Instant) {
        let mut held = core::mem::take(&mut self.fetches.held);
        held.retain(|(owner, message, range)| {
            let waits = self.serf.wants_values_of(*owner) || self.fetches.is_open(*owner);
            if !waits {
                self.forward(now, message, *range, Outcome::New);
            }
            waits
        });
        self.fetches.held = held;
    }

    /// The answer to another member's request for values, or `None` if the message is not such a request.
    pub(crate) fn answer_wanted(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (is_ours, wanted) = request::read(kind::VALUES_WANTED, &self.swim, bytes)?;
        let mut answer = alloc::vec![kind::VALUES_FOUND];
        if !is_ours {
            // The request is meant for a member that had our address before, unless the cluster is still taking shape.
            self.stats.strays += u64::from(self.serf.healer.seeds.history.has_lost_members);
            return Some(answer);
        }

        match Wanted::read_all(wanted) {
            Ok(wanted) => self.serf.answer_wanted(&self.roster, &wanted, &mut answer),
            Err(_) => self.stats.messages_malformed += 1,
        }
        Some(answer)
    }
}

impl Fetches {
    pub(crate) fn check(&self) {
        assert!(self.open.len() <= FETCHES_MAX, "{} requests for values", self.open.len());
        assert!(self.open.values().all(|wants| wants.len() <= WANTS_MAX), "a request for too many values");
        assert!(self.held.len() <= HELD_MAX, "{} announcements are held", self.held.len());
    }

    fn is_open(&self, owner: MemberId) -> bool {
        self.open.values().flatten().any(|(id, _)| *id == owner)
    }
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
