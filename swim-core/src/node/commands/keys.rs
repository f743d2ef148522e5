//! Commands that list or change the encryption keys of all members.

use zeroize::Zeroizing;

use crate::ids::{CommandId, KeyringChange};
use crate::node::Node;
use crate::node::input::{Input, KeyRef};
use crate::serf::internal_query::{KeyBytes, KeyCommand, KeyOperation};
use crate::serf::query::QueryError;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::keyring::Key;

/// # Encryption keys
impl Node {
    /// Installs an encryption key on every member, including this node.
    ///
    /// The key must be 32 bytes long. Serf's protocol also allows 16 or 24 bytes. Key changes run one at a time.
    ///
    /// The replies are [`Reply::Members`](crate::Reply::Members), then a [`Reply::Key`](crate::Reply::Key) from each
    /// member that answers, and finally [`Reply::Done`](crate::Reply::Done). Each [`Reply::Key`](crate::Reply::Key)
    /// says whether that member installed the key.
    ///
    /// Members refuse an invalid key with the same error text as HashiCorp's Serf. The invalid bytes never leave this
    /// node: it sends the same number of zeros instead.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`query`](Self::query), and [`QueryError::Busy`] if too many key changes are waiting. With
    /// the native protocol, returns [`QueryError::NotEnforced`] if this node has keys but still sends or accepts
    /// unencrypted packets.
    ///
    /// # Examples
    ///
    /// To rotate a key, install the new key, use it, and remove the old key. Complete each step on all members before
    /// you start the next.
    ///
    /// ```
    /// use swim_core::{Key, Reply};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// # let old = [1; 32];
    /// # let (mut now, mut a, mut b) = two_with(|config| {
    /// #     config.wire.keyring.add(Key::new(&old).expect("32 bytes")).expect("the first");
    /// # });
    ///
    /// let new = [2; 32];
    /// let id = a.install_key(now, &new)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// assert_eq!(a.poll_reply(), Some((id, Reply::Members(2))));
    /// for _ in 0..2 {
    ///     let Some((_, Reply::Key { result, message, .. })) = a.poll_reply() else { panic!("one has not answered") };
    ///     assert!(result, "{message}");
    /// }
    /// assert_eq!(a.poll_reply(), Some((id, Reply::Done(Ok(())))));
    /// assert!(b.keyring().keys().any(|key| key.as_bytes() == new));
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn install_key(&mut self, now: Instant, key: &[u8]) -> Result<CommandId, QueryError> {
        self.key_command(now, KeyOperation::Install, key)
    }

    /// Makes every member encrypt with this key from now on. The key must already be installed. See
    /// [`install_key`](Self::install_key).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`install_key`](Self::install_key).
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Key;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// # let (mut now, mut a, mut b) = two_with(|config| {
    /// #     for byte in 1..=2 {
    /// #         config.wire.keyring.add(Key::new(&[byte; 32]).expect("32 bytes")).expect("there is room");
    /// #     }
    /// # });
    ///
    /// let new = [2; 32];
    /// a.use_key(now, &new)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// assert_eq!(b.keyring().primary().map(Key::as_bytes), Some(&new[..]));
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn use_key(&mut self, now: Instant, key: &[u8]) -> Result<CommandId, QueryError> {
        self.key_command(now, KeyOperation::Use, key)
    }

    /// Removes a key from every member. The primary key cannot be removed. See [`install_key`](Self::install_key).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`install_key`](Self::install_key).
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Key, Reply};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// # let (mut now, mut a, mut b) = two_with(|config| {
    /// #     for byte in 1..=2 {
    /// #         config.wire.keyring.add(Key::new(&[byte; 32]).expect("32 bytes")).expect("there is room");
    /// #     }
    /// # });
    ///
    /// let (primary, old) = ([1; 32], [2; 32]);
    /// a.remove_key(now, &old)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// assert_eq!(b.keyring().keys().len(), 1);
    /// # while a.poll_reply().is_some() {}
    ///
    /// a.remove_key(now, &primary)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// let refused = std::iter::from_fn(|| a.poll_reply());
    /// let refused = refused.filter(|(_, reply)| matches!(reply, Reply::Key { result: false, .. }));
    /// assert_eq!(refused.count(), 2);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn remove_key(&mut self, now: Instant, key: &[u8]) -> Result<CommandId, QueryError> {
        self.key_command(now, KeyOperation::Remove, key)
    }

    /// Lists the keys of every member; see [`install_key`](Self::install_key).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`install_key`](Self::install_key).
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Key, Reply};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// # let (mut now, mut a, mut b) = two_with(|config| {
    /// #     config.wire.keyring.add(Key::new(&[1; 32]).expect("32 bytes")).expect("the first");
    /// # });
    ///
    /// a.list_keys(now)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// let mut lists = std::collections::BTreeMap::new();
    /// while let Some((_, reply)) = a.poll_reply() {
    ///     if let Reply::Key { from, keys, .. } = reply {
    ///         lists.insert(from, keys);
    ///     }
    /// }
    /// // In base64, from every member.
    /// assert_eq!(lists[&b"a"[..]][0].as_str(), "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=");
    /// assert_eq!(lists[&b"a"[..]], lists[&b"b"[..]]);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn list_keys(&mut self, now: Instant) -> Result<CommandId, QueryError> {
        self.key_command(now, KeyOperation::List, &[])
    }

    /// Reports that the application has stored the keyring, or why it could not.
    ///
    /// If `serf.keyring_stored` is set in the configuration, the node waits for this report before it answers a request
    /// to change the keys. At most 64 answers can wait for a report. Further changes are refused.
    ///
    /// The report covers all changes up to `change`. Take that number from
    /// [`Event::KeyringChanged`](crate::Event::KeyringChanged) or [`last_keyring_change`](Self::last_keyring_change).
    /// The report has no effect on changes that were already answered or never happened, or if the requester has
    /// stopped waiting.
    ///
    /// A failure does not undo the change. The member that requested the change receives the error text as this
    /// member's answer, truncated if necessary. If the request is repeated, the node asks the application to store the
    /// keyring again.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Event, Reply};
    /// # use swim_core::{Key, Keyring};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # #[cfg(feature = "encryption")]
    /// # {
    /// # let (mut now, mut a, mut b) = two_with(|config| {
    /// #     config.serf.keyring_stored = config.name == "b";
    /// #     config.wire.keyring.add(Key::new(&[1; 32]).expect("32 bytes")).expect("the first");
    /// # });
    /// # fn write(_: &Keyring) -> Result<(), String> { Err("no space left on device".to_owned()) }
    ///
    /// let id = a.install_key(now, &[2; 32])?;
    /// # run(&mut now, [&mut a, &mut b], 2);
    /// while let Some(event) = b.poll_event() {
    ///     if let Event::KeyringChanged { change } = event {
    ///         let written = write(b.keyring());
    ///         b.keyring_stored(now, change, written.as_ref().copied().map_err(String::as_str));
    ///     }
    /// }
    /// # run(&mut now, [&mut a, &mut b], 2);
    /// let refusals = std::iter::from_fn(|| a.poll_reply()).filter_map(|(_, reply)| match reply {
    ///     Reply::Key { from, result: false, message, .. } => Some(format!("{from}: {message}")),
    ///     _ => None,
    /// });
    /// assert_eq!(refusals.collect::<Vec<_>>(), ["b: no space left on device"]);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keyring_stored(&mut self, now: Instant, change: KeyringChange, result: Result<(), &str>) {
        let input = || Input::KeyringStored { change, result };
        self.enter(now, input, |core| {
            let (mut cx, swim, serf) = core.parts(now);
            serf.keyring_stored(&mut cx, swim, change, result);
        });
    }

    fn key_command(&mut self, now: Instant, operation: KeyOperation, key: &[u8]) -> Result<CommandId, QueryError> {
        let is_serf = self.config.wire.codec == Codec::Serf;
        let enforced = self.keyring().is_empty() || self.envelope.is_enforcing() || is_serf;
        let named = KeyRef::new(key);
        let is_in_clear = self.keyring().is_empty();
        let input = || match operation {
            KeyOperation::Install => Input::InstallKey { key: named },
            KeyOperation::Use => Input::UseKey { key: named },
            KeyOperation::Remove => Input::RemoveKey { key: named },
            KeyOperation::List => Input::ListKeys,
        };

        self.enter(now, input, |core| {
            if !enforced {
                return Err(QueryError::NotEnforced);
            }
            let key = match named {
                // Without keys, the query is not encrypted, so leave the key out. The members still answer why they
                // cannot take one.
                _ if is_in_clear => alloc::vec![],
                KeyRef::Id(_) => key.to_vec(),
                // Invalid bytes may be some other secret, such as a password, so only their length is sent.
                KeyRef::Unfit(len) => alloc::vec![0; len.into()],
            };
            let id = core.commands.start();
            let (mut cx, swim, serf) = core.parts(now);
            let command = KeyCommand { operation, key: KeyBytes(key.into()) };
            serf.key_command(&mut cx, swim, id, command).map(|()| id)
        })
    }

    /// Applies a key command from a trace. A trace contains only the ids of keys, so the key itself is looked up in the
    /// keyring and in `keys`.
    pub(crate) fn apply_key(&mut self, now: Instant, operation: KeyOperation, key: KeyRef, keys: &[Key]) {
        let bytes = match key {
            KeyRef::Unfit(len) => Some(alloc::vec![0; len.into()]),
            KeyRef::Id(id) => {
                self.keyring().keys().chain(keys).find(|key| key.id() == id).map(|key| key.as_bytes().to_vec())
            }
        };
        if let Some(bytes) = bytes.map(Zeroizing::new) {
            let _not_asked = self.key_command(now, operation, &bytes);
        }
    }
}
