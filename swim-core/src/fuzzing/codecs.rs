//! Fuzzes the two codecs: what one of them decodes, the other must be able to encode.

use alloc::vec::Vec;

use super::bytes::Bytes;
use super::restate::{Form, native};
use crate::wire::codec::Codec;

/// Converts a message from one codec to the other, and back.
///
/// The first byte selects how to decode the rest. Its low seven bits, modulo 23, select the type: datagram message,
/// stream message, Serf message, filter, name conflict response, key request, key response, coordinate, or tags. Its
/// highest bit selects Serf's codec instead of the native one.
///
/// The types from 9 on exist only in the native format, and are converted to it: news, compare, push/pull with its
/// extensions, greeting, records of a tunnel, digest of an ack, digest of a probe, values, values wanted, header of an
/// event, events wanted, events found, query confirmation, and zone.
///
/// # Panics
///
/// If the other codec cannot encode the message, although it exists in both formats; if a message in Serf's format
/// changes when it is converted to the native format and back; if repeating a conversion gives a different result.
pub fn run(bytes: &[u8]) {
    let mut input = Bytes(bytes);
    let Some(first) = input.byte() else { return };
    let index = usize::from(first & 0x7f) % (Form::ALL.len() + native::FORMS.len());
    let Some(&form) = Form::ALL.get(index) else {
        let (form, restate) = native::FORMS[index - Form::ALL.len()];
        let mut said = Vec::new();
        let mut again = Vec::new();
        if restate(input.0, &mut said).is_some() {
            assert!(restate(&said, &mut again).is_some() && again == said, "{form}, said twice: {:02x?}", input.0);
        }
        return;
    };

    let (here, there) = if first & 0x80 == 0 { (Codec::Native, Codec::Serf) } else { (Codec::Serf, Codec::Native) };
    let heard = input.0;
    let Some(said) = form.restate(here, here, heard) else { return };
    let Some(restated) = form.restate(here, there, heard) else {
        assert!(here == Codec::Native && form == Form::Serf, "{form:?} of {here:?} alone: {heard:02x?}");
        return; // Only the native format has direct messages.
    };

    let back = form.restate(there, here, &restated);
    // Only messages in Serf's format must come back unchanged. Native messages may lose data in Serf's format, which
    // has no feature flags and encodes every unknown member state as 255.
    if here == Codec::Serf {
        assert_eq!(back.as_ref(), Some(&said), "{form:?}, by way of {restated:02x?}");
    }

    let restated_again = back.as_deref().and_then(|back| form.restate(here, there, back));
    assert_eq!(restated_again.as_ref(), Some(&restated), "{form:?} of {here:?}, there again: {heard:02x?}");
    assert_eq!(form.restate(here, here, &said), Some(said), "{form:?} of {here:?}, said twice: {heard:02x?}");
}
