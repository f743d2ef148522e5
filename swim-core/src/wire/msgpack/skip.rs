//! Skips msgpack values without decoding them, and finds the end of a value whose bytes are still arriving.

use alloc::vec::Vec;

use rmp::Marker;

use super::{array_len, map_len, raw_len};
use crate::wire::codec::MessageError;
use crate::wire::reader::Reader;

/// Skips one value of any type.
pub(in crate::wire) fn skip(reader: &mut Reader<'_>) -> Result<(), MessageError> {
    let mut at = 0;
    if !Skip::new(NESTING_MAX).advance(reader.rest(), &mut at)? {
        return Err(MessageError::Truncated);
    }
    reader.take(at)?;
    Ok(())
}

/// Finds the end of a msgpack value whose bytes are still arriving. Each search continues where the previous one
/// stopped.
///
/// The search reads only the headers of values and skips their contents. If a value is incomplete, the next search
/// reads its header again. The total cost is therefore linear in the number of bytes plus the number of searches.
#[derive(Clone, Debug)]
pub(in crate::wire) struct Skip {
    /// For each incomplete map or array, the number of values that are still missing. The outermost one comes first.
    pending: Vec<u64>,
    nesting_max: usize,
}

/// The default is for finding the end of a whole message. The message itself is a map or an array, so one more level of
/// nesting is allowed than in `skip`, which skips the value of a single field.
impl Default for Skip {
    fn default() -> Self {
        Self::new(NESTING_MAX + 1)
    }
}

impl Skip {
    fn new(nesting_max: usize) -> Self {
        Self { pending: Vec::new(), nesting_max }
    }

    /// Moves `at` forward to the end of the current value, or as far as the received bytes allow. Returns true when
    /// `at` has reached the end of the value. The next call then begins with a new value.
    pub(in crate::wire) fn advance(&mut self, received: &[u8], at: &mut usize) -> Result<bool, MessageError> {
        loop {
            let mut reader = Reader::new(received.get(*at..).unwrap_or_default());
            let children = match skip_one(&mut reader) {
                Ok(children) => children,
                Err(MessageError::Truncated) => return Ok(false),
                Err(error) => return Err(error),
            };
            *at = received.len().saturating_sub(reader.remaining());
            if children > 0 {
                if self.pending.len() >= self.nesting_max {
                    return Err(MessageError::TooDeep);
                }
                self.pending.push(children);
            } else if self.complete() {
                return Ok(true);
            }
        }
    }

    /// Records that a value is complete, which may also complete the maps and arrays that contain it. Returns true if
    /// all containing maps and arrays are now complete.
    fn complete(&mut self) -> bool {
        while let Some(missing) = self.pending.last_mut() {
            *missing = missing.saturating_sub(1);
            if *missing > 0 {
                return false;
            }
            self.pending.pop();
        }
        true
    }
}

/// Skips a simple value, or only the header of a map or an array. Returns the number of values that the map or array
/// contains, which is 0 for a simple value.
fn skip_one(reader: &mut Reader<'_>) -> Result<u64, MessageError> {
    let marker = Marker::from_u8(reader.u8()?);
    if let Some(len) = raw_len(marker, reader)? {
        reader.take(len)?;
        return Ok(0);
    }
    if let Some(len) = map_len(marker, reader)? {
        return Ok(u64::from(len).saturating_mul(2));
    }
    if let Some(len) = array_len(marker, reader)? {
        return Ok(len.into());
    }

    // The number of bytes that are still to be skipped. For msgpack's extension types, these include one byte for the
    // number of the type.
    let len = match marker {
        Marker::FixPos(_) | Marker::FixNeg(_) | Marker::Null | Marker::False | Marker::True => 0,
        Marker::U8 | Marker::I8 => 1,
        Marker::U16 | Marker::I16 | Marker::FixExt1 => 2,
        Marker::FixExt2 => 3,
        Marker::U32 | Marker::I32 | Marker::F32 => 4,
        Marker::FixExt4 => 5,
        Marker::U64 | Marker::I64 | Marker::F64 => 8,
        Marker::FixExt8 => 9,
        Marker::FixExt16 => 17,
        Marker::Ext8 => usize::from(reader.u8()?).saturating_add(1),
        Marker::Ext16 => usize::from(reader.u16()?).saturating_add(1),
        Marker::Ext32 => usize::try_from(reader.u32()?).unwrap_or(usize::MAX).saturating_add(1),
        _ => return Err(MessageError::Malformed),
    };
    reader.take(len)?;
    Ok(0)
}

/// Maximum depth to which maps and arrays may be nested in a skipped value. The fields of known messages need four
/// levels.
pub(in crate::wire) const NESTING_MAX: usize = 32;
