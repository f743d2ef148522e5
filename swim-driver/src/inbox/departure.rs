//! The failure or leave of a member, as the snapshot keeps it until a consumer has taken it.

use core::net::SocketAddr;

use swim_core::{Event, MemberEvent, MemberInfo, Name, Status};

/// What the next process needs to report a failure or a leave.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Departure {
    pub(super) name: Name,
    pub(super) address: SocketAddr,
    pub(super) has_left: bool,
    pub(super) meta: Box<[u8]>,
}

impl Departure {
    /// `None` if this kind of change is no departure.
    pub fn new(kind: MemberEvent, member: &MemberInfo) -> Option<Self> {
        let has_left = kind == MemberEvent::Leave;
        (has_left || kind == MemberEvent::Failed).then(|| Self {
            name: member.name.clone(),
            address: member.address,
            has_left,
            meta: member.meta.clone(),
        })
    }

    pub(crate) fn of(event: &Event) -> Option<Self> {
        if let Event::Member { kind, member } = event { Self::new(*kind, member) } else { None }
    }

    pub(super) fn into_event(self) -> Event {
        let (kind, status) =
            if self.has_left { (MemberEvent::Leave, Status::Left) } else { (MemberEvent::Failed, Status::Failed) };
        Event::Member { kind, member: MemberInfo::departed(self.name, self.address, self.meta, status) }
    }
}
