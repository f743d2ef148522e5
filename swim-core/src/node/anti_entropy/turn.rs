//! Computes our next step in the comparison of one set.

use alloc::vec::Vec;

use crate::swim::anti_entropy::ranges::{self, Differences, Listed, ReconciledSet, ranges_for};
use crate::wire::message::anti_entropy::{self, Step};

/// Our next contribution to a comparison.
#[derive(Default)]
pub(super) struct Turn {
    /// The messages that the other member lacks.
    pub(super) items: Vec<Vec<u8>>,
    /// The encoded step that the other member has to answer. Empty if the comparison ends here.
    pub(super) step: Vec<u8>,
    /// If we answer a list, the fingerprints that we ask for.
    pub(super) wanted: Option<Vec<u32>>,
}

/// What a turn depends on, apart from the set.
#[derive(Clone, Copy)]
pub(super) struct TurnInput<'a> {
    /// The step that we answer. `None` if we start the comparison.
    pub(super) received: Option<Step<'a>>,
    /// The number of fingerprints that fit into a packet.
    pub(super) room: usize,
    /// The range with which a list begins.
    pub(super) first_range: usize,
}

impl Turn {
    /// `len` counts the elements of `set`, and `encode` appends the message for one of them.
    pub(super) fn new<S: ReconciledSet>(
        set: &S,
        len: impl FnOnce() -> usize,
        encode: impl Fn(S::Key, &mut Vec<u8>),
        TurnInput { received, room, first_range }: TurnInput<'_>,
    ) -> Self {
        let mut turn = Self::default();
        match received {
            None => anti_entropy::sums(&ranges::sums(set, ranges_for(len())), &mut turn.step),
            Some(Step::Sums(theirs)) => {
                if let Some(Listed { ranges, present, gone }) = ranges::list(set, theirs, room, first_range) {
                    anti_entropy::list(&ranges, &present, &gone, &mut turn.step);
                }
            }
            Some(Step::List(list)) => {
                let Differences { missing_at_peer, mut wanted } = ranges::differences(set, &list);
                turn.items = encode_all(missing_at_peer, encode);
                wanted.truncate(room);
                if !wanted.is_empty() {
                    anti_entropy::wanted(&wanted, &mut turn.step);
                }
                turn.wanted = Some(wanted);
            }
            Some(Step::Wanted(fingerprints)) => turn.items = encode_all(ranges::find(set, fingerprints), encode),
            Some(Step::Items(_) | Step::Fetch(_) | Step::Found(_)) => {}
        }
        turn
    }
}

/// The messages for the first [`ITEMS_MAX`] keys. A key for which `encode` appends nothing gives no message.
pub(super) fn encode_all<K>(keys: Vec<K>, encode: impl Fn(K, &mut Vec<u8>)) -> Vec<Vec<u8>> {
    let encoded = keys.into_iter().take(ITEMS_MAX).map(|key| {
        let mut message = Vec::new();
        encode(key, &mut message);
        message
    });
    encoded.filter(|message| !message.is_empty()).collect()
}

/// Maximum number of members, events or value updates that we send in response to one message. The next comparison
/// finds the remaining ones.
const ITEMS_MAX: usize = 1024;
