//! Passes on what `swim-core` logs about members. Unlike the cluster's events, these log events are not coalesced, so
//! they include a failure that is over within a moment.

use core::fmt;
use std::sync::OnceLock;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tracing::Event;
use tracing::field::Field;

use crate::log::CORE;

#[derive(Debug)]
pub(crate) struct MemberLine {
    pub(crate) news: News,
    /// The member's name as it is displayed, with escapes for control characters and invalid UTF-8.
    pub(crate) member: String,
}

/// What has happened to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum News {
    Joined,
    Left,
    Failed,
    Reaped,
    /// If the member was not alive before, this directly follows `Joined`.
    Restarted,
    Silent,
    Degraded,
}

impl News {
    fn of_event(name: &str) -> Option<Self> {
        Some(match name {
            "member_join" => Self::Joined,
            "member_leave" | "member_leave_forced" => Self::Left,
            "member_failed" => Self::Failed,
            "member_reap" | "member_reap_forced" => Self::Reaped,
            "member_restart" => Self::Restarted,
            "member_silent" => Self::Silent,
            "member_degraded" => Self::Degraded,
            _ => return None,
        })
    }
}

/// The node is locked while it logs, so another task handles the lines. The channel needs no bound, because that task
/// empties it between two turns of the node, on the same thread.
#[derive(Default)]
pub(super) struct Follower(OnceLock<UnboundedSender<MemberLine>>);

impl Follower {
    pub(super) fn subscribe(&self) -> UnboundedReceiver<MemberLine> {
        let (sender, receiver) = unbounded_channel();
        self.0.get_or_init(|| sender);
        receiver
    }

    pub(super) fn note(&self, event: &Event<'_>) {
        if let Some(sender) = self.0.get()
            && event.metadata().target() == CORE
            && let Some(news) = News::of_event(event.metadata().name())
        {
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
                if field.name() == "member" {
                    // The receiver is gone only while the agent exits.
                    let _ = sender.send(MemberLine { news, member: format!("{value:?}") });
                }
            });
        }
    }
}
