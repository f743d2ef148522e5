//! What only this project's crates, tests and benchmarks need. These items may change in any release.

pub use crate::election::work::Role;
pub use crate::ids::sequence_number::SequenceNumber;
pub use crate::node::standing::{Electorate, Standing, Voter};
pub use crate::rate::Backoff;
pub use crate::serf::event::{origin, queue_limit};
pub use crate::serf::expression::Expression;
pub use crate::wire::envelope::{Each, Envelope, Packet, PartError};
pub use crate::wire::frames::{FrameReader, Side, frame_with_nonce};
pub use crate::wire::scan::StreamScan;
pub use crate::wire::segment::{answers_knock, knock};

pub mod compound {
    pub use crate::wire::compound::*;
}

pub mod describe {
    pub use crate::node::trace::describe::*;
}

pub mod lists {
    pub use crate::node::trace::lists::*;
}

/// The messages of the membership protocol.
pub mod message {
    pub use crate::wire::bytes::Bytes;
    pub use crate::wire::message::accusation::Accusation;
    pub use crate::wire::message::alive::Alive;
    pub use crate::wire::message::decoded::{Message, StreamMessage};
    pub use crate::wire::message::ping::{Ack, IndirectPing, Nack, Ping, Source};
    pub use crate::wire::message::push_pull::{Entry, PushPull, PushPullHeader};

    pub mod kind {
        pub use crate::wire::message::kind::*;
    }
}

/// Serf's messages.
pub mod serf {
    pub use crate::wire::serf::conflict::{MemberTags, MemberView};
    pub use crate::wire::serf::coordinate::WireCoordinate;
    pub use crate::wire::serf::decoded::{Join, Leave, SerfMessage};
    pub use crate::wire::serf::direct::{DirectAnswer, DirectMessage};
    pub use crate::wire::serf::filter::Filter;
    pub use crate::wire::serf::keys::{KeyRequest, KeyResponse, Keys};
    pub use crate::wire::serf::list::Names;
    pub use crate::wire::serf::push_pull::{
        EventSlot, EventSlots, PushPullState, RecordedEvent, RecordedEvents, Statuses,
    };
    pub use crate::wire::serf::query::{Filters, Query, QueryResponse, flag};
    pub use crate::wire::serf::relay::{Destination, Relay};
    pub use crate::wire::serf::tags::{Tags, decode_tags, encode_tags};
    pub use crate::wire::serf::user_event::UserEvent;

    pub mod kind {
        pub use crate::wire::serf::kind::*;
    }
}

pub mod tap {
    pub use crate::node::trace::tap::*;
}

pub mod wire_change {
    pub use crate::serf::wire_change::*;
}
