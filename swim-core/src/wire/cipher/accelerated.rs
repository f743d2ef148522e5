//! XChaCha20-Poly1305, computed by `ring`. That has only ChaCha20-Poly1305, so each message gets a subkey from
//! HChaCha20 and the first 16 bytes of its nonce (draft-irtf-cfrg-xchacha-03, section 2).

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::{Key, NATIVE_NONCE, TAG};

pub(super) fn seal(key: &Key, nonce: &[u8; NATIVE_NONCE], aad: &[u8], plain: &mut [u8]) -> Option<[u8; TAG]> {
    let (key, nonce) = derive(key, nonce)?;
    key.seal_in_place_separate_tag(nonce, Aad::from(aad), plain).ok()?.as_ref().try_into().ok()
}

/// Returns whether the tag matches. If not, `ring` zeroes the text, which the next key still needs. So this works on a
/// copy, and returns `None` for a text that is longer than a usual datagram.
pub(super) fn open(
    key: &Key,
    nonce: &[u8; NATIVE_NONCE],
    aad: &[u8],
    text: &mut [u8],
    tag: &[u8; TAG],
) -> Option<bool> {
    let mut copy = [0; COPY_LEN];
    let copy = copy.get_mut(..text.len())?;
    let (key, nonce) = derive(key, nonce)?;
    copy.copy_from_slice(text);
    let is_authentic = key.open_in_place_separate_tag(nonce, Aad::from(aad), (*tag).into(), text, 0..).is_ok();
    if !is_authentic {
        text.copy_from_slice(copy);
    }
    Some(is_authentic)
}

fn derive(key: &Key, nonce: &[u8; NATIVE_NONCE]) -> Option<(LessSafeKey, Nonce)> {
    let [head @ .., a, b, c, d, e, f, g, h] = *nonce;
    let subkey = chacha20::hchacha::<chacha20::R20>(key.as_bytes().try_into().ok()?, (&head).into());
    let subkey = UnboundKey::new(&CHACHA20_POLY1305, &*Zeroizing::<[u8; 32]>::new(subkey.into())).ok()?;
    Some((LessSafeKey::new(subkey), Nonce::assume_unique_for_key([0, 0, 0, 0, a, b, c, d, e, f, g, h])))
}

const COPY_LEN: usize = 1500;

#[cfg(test)]
mod tests {
    use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305};

    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_pure_cipher_and_survive_a_wrong_key() {
        let [key, wrong] = [1, 2].map(|byte| Key::new(&[byte; 32]).unwrap());
        let (pure, nonce) = (XChaCha20Poly1305::new_from_slice(key.as_bytes()).unwrap(), b"a nonce of twenty-four B");
        for len in 0..=COPY_LEN {
            let plain = alloc::vec![len as u8; len];
            let (mut text, mut expected) = (plain.clone(), plain.clone());
            let tag = seal(&key, nonce, b"aad", &mut text).unwrap();
            assert_eq!(pure.encrypt_inout_detached(nonce.into(), b"aad", expected.as_mut_slice().into()).unwrap(), tag);
            assert_eq!((open(&wrong, nonce, b"aad", &mut text, &tag), &text), (Some(false), &expected));
            assert_eq!((open(&key, nonce, b"aad", &mut text, &tag), &text), (Some(true), &plain));
        }
    }
}
