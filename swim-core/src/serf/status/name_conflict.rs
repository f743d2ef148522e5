//! Resolves a conflict between two nodes that claim the same name (docs/protocol/serf.md 10.5). Each of them asks the
//! other members who owns the name. A node gives up the name unless the majority of answers contains its address.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::cx::Cx;
use crate::ids::{MemberId, Name};
use crate::log::{log, log_some};
use crate::serf::Serf;
use crate::serf::config::Life;
use crate::serf::event::Event;
use crate::serf::query::{Asker, Query, Return};
use crate::swim::Swim;
use crate::wire::serf::{MemberView, decode_tags};

/// The state of a conflict about our name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NameConflict {
    /// No conflict is known.
    #[default]
    None,
    /// Another node claims our name, and we still have to ask the other members.
    Noticed,
    /// We have asked the other members. `responses` counts their answers, and `matching` counts the answers that
    /// confirm our address.
    Asking { responses: usize, matching: usize },
    /// During a join, we have found that another live member has our name. The state returns to `None` if a later join
    /// finds that this member is gone, or if we get into the cluster anyway.
    Refused,
    /// Our name belongs to another node.
    Lost,
}

impl Serf {
    /// Handles the discovery that two nodes at different addresses claim the same name.
    pub(crate) fn notice_conflict(
        &mut self,
        cx: &mut Cx<'_>,
        id: MemberId,
        name: &Name,
        existing: SocketAddr,
        other: SocketAddr,
    ) {
        if id != self.local {
            log_some!(cx, WARN, "name_disputed", member = name, existing = existing, other = other);
            return;
        }

        let resolve = self.config.resolve_name_conflicts;
        log_some!(cx, ERROR, "name_conflict", other = other, resolution = resolve);
        let is_open = matches!(self.name_conflict, NameConflict::None | NameConflict::Refused);
        if resolve && is_open && self.life() == Life::Alive {
            self.name_conflict = NameConflict::Noticed;
        }
    }

    /// Asks the other members who owns our name, if there is a new conflict. Returns whether there was one.
    pub(crate) fn resolve_conflict(&mut self, cx: &mut Cx<'_>, swim: &mut Swim) -> bool {
        if self.name_conflict != NameConflict::Noticed {
            return false;
        }
        let name = cx.roster.slot(self.local).name.clone();
        let query = Query { name: QUERY, payload: Some(name.as_bytes()), ..Query::default() };
        let asked = self.ask(cx, swim, &query, Asker::NameConflict);
        self.name_conflict = match asked {
            Ok(()) => NameConflict::Asking { responses: 0, matching: 0 },
            Err(_) => NameConflict::None,
        };
        true
    }

    /// Called when a join has checked whether another live member has our name. `lives` says whether there is one.
    pub(crate) fn note_namesake(&mut self, lives: bool) {
        if !lives {
            self.name_conflict = NameConflict::None;
        } else if self.name_conflict != NameConflict::Lost {
            self.name_conflict = NameConflict::Refused;
        }
    }

    /// Ends the state `Refused`, because we are in a cluster now. If we have noticed a new conflict in the meantime,
    /// the state does not change, because that conflict must still be resolved.
    pub(crate) fn forget_refusal(&mut self) {
        if self.name_conflict == NameConflict::Refused {
            self.name_conflict = NameConflict::None;
        }
    }

    pub(crate) fn has_lost_name(&self) -> bool {
        matches!(self.name_conflict, NameConflict::Refused | NameConflict::Lost)
    }

    /// Counts a member's answer about the owner of our name, unless the answer cannot be decoded.
    pub(crate) fn count_claim(&mut self, cx: &Cx<'_>, payload: &[u8]) {
        let NameConflict::Asking { responses, matching } = &mut self.name_conflict else { return };
        if let Ok(view) = self.codec.decode_conflict_response(payload) {
            let is_us = view.is_some_and(|view| view.address() == Some(cx.roster.address(self.local)));
            *responses += 1;
            *matching += usize::from(is_us);
        }
    }

    /// Decides whether we keep our name, after our query has timed out. If no member has answered, we lose the name,
    /// because no majority has confirmed our address.
    pub(crate) fn decide_conflict(&mut self, cx: &mut Cx<'_>) {
        let NameConflict::Asking { responses, matching } = self.name_conflict else { return };
        let majority = responses / 2 + 1;
        if matching >= majority {
            log!(cx, INFO, "name_kept", matching = matching, responses = responses);
            self.name_conflict = NameConflict::None;
        } else {
            log!(cx, WARN, "name_lost", matching = matching, responses = responses);
            self.name_conflict = NameConflict::Lost;
            self.events.push(cx.stats, || Event::NameLost { matching, responses });
        }
    }

    /// Answers a member that asks who owns `name`. The answer contains what we know about the owner. If the name is our
    /// own, we do not answer, because we are a party to the conflict.
    pub(in crate::serf) fn answer_conflict(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, to: &Return, name: &[u8]) {
        if cx.roster.slot(self.local).name.as_bytes() == name {
            return;
        }

        let member = cx.roster.find(name).and_then(|id| Some((id, self.records.get(id).status?)));
        let mut tags = Vec::new();
        let view = member.map(|(id, status)| {
            let slot = cx.roster.slot(id);
            tags.extend(decode_tags(&slot.meta).map_while(Result::ok));
            let address = cx.roster.address(id);
            MemberView {
                name,
                ip: Some(address.ip()),
                port: address.port(),
                tags: tags.iter().copied(),
                status: status as u8,
                versions: cx.roster.versions(id),
            }
        });

        let mut payload = Vec::new();
        self.codec.encode_conflict_response(view.as_ref(), &mut payload);
        self.respond_internally(cx, swim, to, &payload);
    }
}

/// Name of the query that asks who owns a disputed name. Its payload is that name.
pub(crate) const QUERY: &[u8] = b"_serf_conflict";

#[cfg(test)]
mod tests;
