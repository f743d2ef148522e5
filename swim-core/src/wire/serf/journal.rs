//! The request for a part of a member's journal (docs/wire-format.md). Its answer is a status, and then segments.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::wire::native;
use crate::wire::reader::Reader;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request<'a> {
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) to: &'a [u8],
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) from: &'a [u8],
    /// Without `ages`, the segments are wanted that report the failure of this member, or of any if it is empty.
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) about: &'a [u8],
    /// How many microseconds ago each failure was, as `u64`. Unlike times, ages need no common clock.
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) ages: &'a [u8],
}

impl<'a> Request<'a> {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        native::write(self, out);
    }

    pub(crate) fn read(body: &'a [u8]) -> Option<Self> {
        if body.len() > LEN_MAX {
            return None;
        }
        native::read(&mut Reader::new(body)).ok()
    }

    pub(crate) fn ages(&self) -> Vec<u64> {
        self.ages.as_chunks().0.iter().take(AGES_MAX).map(|age| u64::from_le_bytes(*age)).collect()
    }
}

pub(crate) mod status {
    pub(crate) const FOUND: u8 = 0;
    pub(crate) const STRANGER: u8 = 1;
    pub(crate) const BUSY: u8 = 2;
    /// The member keeps no journal, or does not share it.
    pub(crate) const WITHHELD: u8 = 3;
}

pub(crate) const AGES_MAX: usize = 64;
/// Maximum length of the segments in an answer.
pub(crate) const EXCERPT_LEN_MAX: usize = 256 << 10;
const LEN_MAX: usize = 8 << 10;
