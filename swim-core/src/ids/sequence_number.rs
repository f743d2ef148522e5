//! The number of a ping.

use serde::{Deserialize, Serialize};

/// The number of a ping. Acks and nacks contain it, to show which ping they answer. Not related to an [`Incarnation`](super::Incarnation).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct SequenceNumber(pub u32);

impl SequenceNumber {
    /// The next number. The highest number is followed by 0.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::internal::SequenceNumber;
    ///
    /// assert_eq!(SequenceNumber(7).next(), SequenceNumber(8));
    /// assert_eq!(SequenceNumber(u32::MAX).next(), SequenceNumber(0));
    /// ```
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}
