//! An ordered list of the cluster's encryption keys. A node encrypts messages with the first key, and accepts messages
//! that are encrypted with any of the keys (memberlist: `keyring.go`).

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use zeroize::{Zeroize, ZeroizeOnDrop};

use super::cipher::Cipher;

/// A symmetric encryption key. With Serf's protocol, a key is 16, 24 or 32 bytes long, for AES-128, AES-192 or AES-256.
/// The native protocol requires 32-byte keys.
///
/// A key is secret: it cannot be serialised, `Debug` prints only its [`KeyId`], and it is wiped from memory when it is
/// dropped.
#[derive(Clone)]
pub struct Key {
    bytes: [u8; KEY_LEN_MAX],
    len: usize,
}

impl Key {
    /// Creates a key from a copy of `bytes`.
    ///
    /// # Errors
    ///
    /// Returns an error if the length is not 16, 24 or 32 bytes.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Key;
    /// use swim_core::wire::keyring::KeyLengthError;
    ///
    /// let key = Key::new(&[7; 32])?;
    /// assert_eq!(format!("{key:?}"), format!("Key({})", key.id()));
    /// assert_eq!(Key::new(b"a pass phrase"), Err(KeyLengthError));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(bytes: &[u8]) -> Result<Self, KeyLengthError> {
        if !matches!(bytes.len(), 16 | 24 | 32) {
            return Err(KeyLengthError);
        }
        let mut key = Self { bytes: [0; KEY_LEN_MAX], len: bytes.len() };
        for (to, from) in key.bytes.iter_mut().zip(bytes) {
            *to = *from;
        }
        Ok(key)
    }

    /// The secret bytes, as passed to [`Key::new`].
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or(&self.bytes)
    }

    /// Returns an identifier that does not reveal the key: 8 bytes of a ChaCha20 stream that is generated with the key.
    /// A key has the same identifier on every machine.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Key, KeyId};
    ///
    /// let key = Key::new(&[7; 32])?;
    /// assert_eq!(key.id(), Key::new(&[7; 32])?.id());
    /// assert_ne!(key.id(), Key::new(&[7; 16])?.id());
    /// assert_eq!(key.id().to_string().len(), 16);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn id(&self) -> KeyId {
        KeyId(self.derive(KEY_ID_STREAM))
    }

    /// The beginning of a ChaCha20 stream of this key. Each purpose has a `stream` of its own, whose last byte is 0.
    pub(super) fn derive<const N: usize>(&self, stream: u64) -> [u8; N] {
        let mut seed = self.bytes;
        let mut rng = ChaCha20Rng::from_seed(seed);
        seed.zeroize();
        // A short key is padded with zeros. The stream number depends on the length of the key, so that a longer key
        // that ends in zeros gives different bytes.
        rng.set_stream(stream.wrapping_add(self.len as u64));
        let mut derived = [0; N];
        rng.fill_bytes(&mut derived);
        // The random generator contains the key and has no function to wipe it, so overwrite the generator. `black_box`
        // keeps the compiler from removing the assignment.
        rng = ChaCha20Rng::from_seed(seed);
        core::hint::black_box(&rng);
        derived
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl Drop for Key {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}

impl ZeroizeOnDrop for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

/// Identifies a [`Key`] in logs and recordings without revealing it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct KeyId(pub [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error for a key whose length is not 16, 24 or 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key size must be 16, 24 or 32 bytes")]
pub struct KeyLengthError;

/// The error for a text that is not a key. It omits the text, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key must be 16, 24 or 32 bytes in base64")]
#[non_exhaustive]
pub struct ParseKeyError;

/// The installed encryption keys. The first key is the primary key, which encrypts outgoing messages. Without keys,
/// nothing is encrypted.
///
/// The cipher for a key is prepared only once, when the key is added.
///
/// ```
/// use swim_core::{Config, Key};
///
/// # #[cfg(feature = "encryption")]
/// # {
/// let mut config = Config::lan("web-1", "10.0.0.7:7946".parse()?);
/// for bytes in [[2; 32], [1; 32]] {
///     config.wire.keyring.add(Key::new(&bytes)?)?;
/// }
/// // Sent data is sealed with the first key; received data may be sealed with either.
/// assert_eq!(config.wire.keyring.primary().map(Key::as_bytes), Some(&[2; 32][..]));
/// # }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default)]
pub struct Keyring {
    entries: Vec<Entry>,
    long_keys_only: bool,
}

#[derive(Clone)]
struct Entry {
    key: Key,
    cipher: Box<Cipher>,
}

impl Keyring {
    /// Maximum number of installed keys. The number is limited because a node may have to try every key to decrypt a
    /// message, and because other members can add keys with a query.
    pub const KEYS_MAX: usize = 64;

    /// Creates an empty keyring.
    pub const fn new() -> Self {
        Self { entries: Vec::new(), long_keys_only: false }
    }

    /// Adds a key at the end of the keyring. The first key that is added becomes the primary key. If the key is already
    /// installed, nothing changes.
    ///
    /// # Errors
    ///
    /// Returns an error if the maximum number of keys is already installed, if the protocol cannot use a key of this
    /// length, or if this build does not support encryption.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Key, Keyring};
    ///
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// let mut ring = Keyring::new();
    /// ring.add(Key::new(&[1; 16])?)?;
    /// ring.add(Key::new(&[2; 32])?)?;
    /// ring.add(Key::new(&[1; 16])?)?; // already installed
    /// assert_eq!(ring.keys().len(), 2);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn add(&mut self, key: Key) -> Result<(), KeyringError> {
        if self.position(&key).is_some() {
            return Ok(());
        }
        if self.long_keys_only && key.len != KEY_LEN_MAX {
            return Err(KeyringError::UnfitLength);
        }
        if self.entries.len() >= Self::KEYS_MAX {
            return Err(KeyringError::Full);
        }
        let cipher = Cipher::new(&key).ok_or(KeyringError::NoCiphers)?;
        self.entries.push(Entry { key, cipher: Box::new(cipher) });
        Ok(())
    }

    /// Makes an installed key the primary key, which encrypts outgoing messages. The other keys keep their order.
    ///
    /// # Errors
    ///
    /// Returns an error if the key is not installed.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::wire::keyring::KeyringError;
    /// use swim_core::{Key, Keyring};
    ///
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// let (old, new) = (Key::new(&[1; 32])?, Key::new(&[2; 32])?);
    /// let mut ring = Keyring::new();
    /// ring.add(old)?;
    /// assert_eq!(ring.use_key(&new), Err(KeyringError::NotInstalled));
    /// ring.add(new.clone())?;
    /// ring.use_key(&new)?;
    /// assert_eq!(ring.primary(), Some(&new));
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn use_key(&mut self, key: &Key) -> Result<(), KeyringError> {
        let position = self.position(key).ok_or(KeyringError::NotInstalled)?;
        if let Some(front) = self.entries.get_mut(..=position) {
            front.rotate_right(1);
        }
        Ok(())
    }

    /// Removes a key. If the key is not installed, nothing changes.
    ///
    /// # Errors
    ///
    /// Returns an error if the key is the primary key.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::wire::keyring::KeyringError;
    /// use swim_core::{Key, Keyring};
    ///
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// let (primary, old) = (Key::new(&[1; 32])?, Key::new(&[2; 32])?);
    /// let mut ring = Keyring::new();
    /// ring.add(primary.clone())?;
    /// ring.add(old.clone())?;
    /// ring.remove(&old)?;
    /// assert_eq!(ring.remove(&primary), Err(KeyringError::Primary));
    /// assert_eq!(ring.keys().len(), 1);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn remove(&mut self, key: &Key) -> Result<(), KeyringError> {
        match self.position(key) {
            None => Ok(()),
            Some(0) => Err(KeyringError::Primary),
            Some(position) => {
                self.entries.remove(position);
                Ok(())
            }
        }
    }

    /// The primary key, which encrypts outgoing messages; `None` if no key is installed.
    pub fn primary(&self) -> Option<&Key> {
        self.entries.first().map(|entry| &entry.key)
    }

    /// All installed keys, beginning with the primary key.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Key, Keyring};
    ///
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// let mut ring = Keyring::new();
    /// for byte in [1, 2, 3] {
    ///     ring.add(Key::new(&[byte; 32])?)?;
    /// }
    /// ring.use_key(&Key::new(&[3; 32])?)?;
    /// assert_eq!(ring.keys().map(|key| key.as_bytes()[0]).collect::<Vec<_>>(), [3, 1, 2]);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.entries.iter().map(|entry| &entry.key)
    }

    /// Whether no key is installed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Sets whether the keyring accepts only keys of 32 bytes. The native wire format needs such keys for XChaCha20,
    /// but Serf's can also use shorter ones.
    pub(crate) fn require_long_keys(&mut self, required: bool) {
        self.long_keys_only = required;
    }

    pub(crate) fn primary_cipher(&self) -> Option<&Cipher> {
        self.entries.first().map(|entry| &*entry.cipher)
    }

    pub(crate) fn ciphers(&self) -> impl Iterator<Item = &Cipher> {
        self.entries.iter().map(|entry| &*entry.cipher)
    }

    fn position(&self, key: &Key) -> Option<usize> {
        self.entries.iter().position(|entry| entry.key == *key)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.keys()).finish()
    }
}

/// Why the keyring was not changed. The `Display` texts of `NotInstalled` and `Primary` are the same as in HashiCorp's
/// Serf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyringError {
    /// The key cannot become the primary key, because it is not installed.
    #[error("Requested key is not in the keyring")]
    NotInstalled,
    /// The key cannot be removed, because it is the primary key.
    #[error("Removing the primary key is not allowed")]
    Primary,
    /// The key cannot be installed, because the native protocol accepts only 32-byte keys.
    #[error("key size must be 32 bytes")]
    UnfitLength,
    /// The maximum number of keys, [`Keyring::KEYS_MAX`], is already installed.
    #[error("the keyring is full")]
    Full,
    /// This build does not support encryption, because it was compiled without the `encryption` feature.
    #[error("encryption is not part of this build")]
    NoCiphers,
}

pub(crate) const KEY_LEN_MAX: usize = 32;
/// [`Key::id`] takes the identifier of a key from the ChaCha20 stream whose number is this constant plus the length of
/// the key. The constant is arbitrary, but must stay the same, because traces contain these identifiers.
const KEY_ID_STREAM: u64 = 0x6b65_792d_6964_0000;

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may fail")]
mod tests {
    use alloc::format;
    use alloc::string::ToString;

    use super::*;

    fn key(byte: u8, len: usize) -> Key {
        Key::new(&[byte; 32][..len]).unwrap()
    }

    #[test]
    fn key_lengths() {
        for len in 0..=33 {
            assert_eq!(Key::new(&[7; 33][..len]).is_ok(), matches!(len, 16 | 24 | 32), "{len}");
        }
        assert_eq!(KeyLengthError.to_string(), "key size must be 16, 24 or 32 bytes");
    }

    #[test]
    fn ids_differ_and_hide_the_key() {
        let mut padded = [9; 32];
        padded[16..].fill(0);
        let ids = [key(9, 16).id(), key(9, 24).id(), key(9, 32).id(), Key::new(&padded).unwrap().id()];
        for (i, a) in ids.iter().enumerate() {
            assert!(ids.iter().skip(i + 1).all(|b| a != b), "{ids:?}");
        }
        assert_eq!(format!("{:?}", key(9, 16)), format!("Key({})", ids[0]));
        assert!(!format!("{:?}", key(9, 16)).contains("0909"));
    }

    #[cfg(feature = "encryption")]
    #[test]
    fn order_and_refusals() {
        let mut ring = Keyring::new();
        assert!(ring.is_empty() && ring.primary().is_none());
        let a = key(1, 16);
        let b = key(2, 24);
        let c = key(3, 32);
        for key in [&a, &b, &c, &b] {
            ring.add(key.clone()).unwrap();
        }
        let order = |ring: &Keyring| ring.keys().map(|key| key.as_bytes()[0]).collect::<Vec<_>>();
        assert_eq!(order(&ring), [1, 2, 3]);
        ring.use_key(&c).unwrap();
        assert_eq!(order(&ring), [3, 1, 2]);
        assert_eq!(ring.primary(), Some(&c));
        assert_eq!(ring.remove(&c).unwrap_err().to_string(), "Removing the primary key is not allowed");
        ring.remove(&a).unwrap();
        ring.remove(&a).unwrap();
        assert_eq!(order(&ring), [3, 2]);
        assert_eq!(ring.use_key(&a).unwrap_err().to_string(), "Requested key is not in the keyring");
        for byte in 4.. {
            let added = ring.add(key(byte, 16));
            assert_eq!(added.is_err(), ring.keys().len() == Keyring::KEYS_MAX && usize::from(byte) > 4 + 61);
            if added.is_err() {
                break;
            }
        }
        let mut native = Keyring::new();
        native.require_long_keys(true);
        assert_eq!(native.add(a), Err(KeyringError::UnfitLength));
        assert_eq!(native.add(c), Ok(()));
    }

    #[cfg(not(feature = "encryption"))]
    #[test]
    fn no_key_without_ciphers() {
        assert_eq!(Keyring::new().add(key(1, 32)), Err(KeyringError::NoCiphers));
    }
}
