//! The parts of the core that the fetches of events and values borrow.

use crate::cx::Cx;
use crate::node::stream::table::Streams;
use crate::serf::Serf;
use crate::swim::Swim;

/// What a mechanism that sends requests is lent for one call.
pub(in crate::node) struct Env<'a> {
    pub(in crate::node) cx: Cx<'a>,
    pub(in crate::node) swim: &'a mut Swim,
    pub(in crate::node) serf: &'a mut Serf,
    pub(in crate::node) streams: &'a mut Streams,
}
