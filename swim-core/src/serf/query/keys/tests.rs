//! Tests the rules for queries about keys in docs/protocol/serf.md 10.5.

use alloc::vec;

use super::*;
use crate::ids::LamportTime;
use crate::serf::event::Event;
use crate::serf::query::tests::{Scene, asked, encoded, response};
use crate::testing::address;
use crate::wire::serf::{self, SerfMessage};

impl Scene {
    /// Passes a query from the member `b` to the node, and returns the node's answer.
    pub(in crate::serf) fn told(&mut self, keyring: &mut Keyring, name: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
        self.told_if(true, keyring, name, payload)
    }

    fn told_if(&mut self, enforced: bool, keyring: &mut Keyring, name: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
        let time = self.serf.queries.clock.time().0;
        let payload = Some(payload.into());
        self.receive(&encoded(&serf::Query { name, payload, ..asked(time, 1) }));
        self.serf.run_key_tasks(&mut self.parts.cx(), &mut self.swim, keyring, enforced);
        let (to, message) = self.sent().pop()?;
        assert_eq!(to, address(2));
        let Ok(SerfMessage::QueryResponse(response)) = Codec::Native.decode_serf(&message) else { panic!() };
        Some(response.payload.unwrap().to_vec())
    }

    pub(in crate::serf) fn events(&mut self) -> Vec<Event> {
        iter::from_fn(|| self.serf.poll_event()).collect()
    }
}

fn request(key: &[u8]) -> Vec<u8> {
    let mut payload = Vec::new();
    Codec::Native.encode_key_request(key, &mut payload);
    payload
}

#[test]
fn without_keys_there_is_nothing_to_change() {
    let mut scene = Scene::new();
    for (name, text) in [
        ("_serf_install-key", "No keyring to modify (encryption not enabled)"),
        ("_serf_use-key", "No keyring to modify (encryption not enabled)"),
        ("_serf_remove-key", "No keyring to modify (encryption not enabled)"),
        ("_serf_list-keys", "Keyring is empty (encryption not enabled)"),
    ] {
        let payload = scene.told(&mut Keyring::new(), name.as_bytes(), &request(&[1; 32])).unwrap();
        let response = Codec::Native.decode_key_response(&payload).unwrap();
        assert_eq!((response.result, response.message, response.primary), (false, text.as_bytes(), &b""[..]));
        assert_eq!(response.keys.count(), 0);
    }
    assert_eq!(scene.events(), []);
}

#[cfg(feature = "encryption")]
mod with_keys {
    use super::*;

    fn keyring(keys: impl IntoIterator<Item = u8>) -> Keyring {
        keyring_of(32, keys)
    }

    fn keyring_of(len: usize, keys: impl IntoIterator<Item = u8>) -> Keyring {
        let mut keyring = Keyring::new();
        for key in keys {
            keyring.add(Key::new(&[key; 32][..len]).unwrap()).unwrap();
        }
        keyring
    }

    #[test]
    fn keys_are_changed_in_order() {
        let (mut scene, mut keyring) = (Scene::new(), keyring([1]));
        #[rustfmt::skip]
        let table = [
            ("_serf_install-key", &[2; 32][..], Ok(()),                                           vec![1, 2]),
            ("_serf_install-key", &[2; 32],     Ok(()),                                           vec![1, 2]),
            ("_serf_install-key", &[2; 3],      Err("key size must be 16, 24 or 32 bytes"),       vec![1, 2]),
            ("_serf_use-key",     &[3; 32],     Err("Requested key is not in the keyring"),       vec![1, 2]),
            ("_serf_use-key",     &[3; 3],      Err("Requested key is not in the keyring"),       vec![1, 2]),
            ("_serf_use-key",     &[2; 32],     Ok(()),                                           vec![2, 1]),
            ("_serf_remove-key",  &[2; 32],     Err("Removing the primary key is not allowed"),   vec![2, 1]),
            ("_serf_remove-key",  &[1; 32],     Ok(()),                                           vec![2]),
            ("_serf_remove-key",  &[1; 32],     Ok(()),                                           vec![2]), // gone
            ("_serf_remove-key",  &[1; 3],      Ok(()),                                           vec![2]),
        ];
        for (name, key, done, ring) in table {
            let payload = scene.told(&mut keyring, name.as_bytes(), &request(key)).unwrap();
            let response = Codec::Native.decode_key_response(&payload).unwrap();
            let row = (name, key.len(), key[0]);
            assert_eq!(
                (response.result, response.message),
                (done.is_ok(), done.err().unwrap_or("").as_bytes()),
                "{row:?}"
            );
            let keys: Vec<u8> = keyring.keys().map(|key| key.as_bytes()[0]).collect();
            assert_eq!(keys, ring, "{row:?}");
            let changed = scene.events().into_iter().filter(|event| matches!(event, Event::KeyringChanged { .. }));
            assert_eq!(changed.count(), usize::from(done.is_ok()), "{row:?}");
        }
        assert_eq!(scene.told(&mut keyring, b"_serf_install-key", b""), None, "it cannot be decoded");
    }

    /// If unencrypted packets are still sent or accepted, all requests about keys are refused. Otherwise anybody could
    /// send such a request, and anybody could read the answer.
    #[test]
    fn nobody_is_told_keys_that_are_not_enforced() {
        let (mut scene, mut keyring) = (Scene::new(), keyring([1]));
        for name in ["_serf_install-key", "_serf_use-key", "_serf_remove-key", "_serf_list-keys"] {
            let payload = scene.told_if(false, &mut keyring, name.as_bytes(), &request(&[2; 32])).unwrap();
            let response = Codec::Native.decode_key_response(&payload).unwrap();
            assert_eq!((response.result, response.primary), (false, &b""[..]));
            assert!(response.message.starts_with(b"encryption is not enforced"), "{name}");
            assert_eq!(response.keys.count(), 0);
            assert_eq!(keyring.keys().collect::<Vec<_>>(), [&Key::new(&[1; 32]).unwrap()]);
        }
        assert_eq!(scene.events(), []);
    }

    /// If the list of keys is too long for an answer, the answer contains as many of the first keys as fit.
    #[test]
    fn long_lists_are_cut() {
        for (len, count, shown) in [(32, 1, 1), (32, 2, 2), (32, 20, 20), (32, 30, 20), (32, 64, 20), (16, 64, 38)] {
            let (mut scene, mut keyring) = (Scene::new(), keyring_of(len, 0..count));
            let payload = scene.told(&mut keyring, b"_serf_list-keys", &request(b"")).unwrap();
            let response = Codec::Native.decode_key_response(&payload).unwrap();
            let keys: Vec<_> = response.keys.clone().collect();
            assert!(response.result);
            assert_eq!(response.primary, KeyText::new(&Key::new(&[0; 32][..len]).unwrap()).as_ref());
            assert_eq!(keys[0], response.primary);
            let message = String::from_utf8_lossy(response.message).into_owned();
            if shown == count {
                assert_eq!((keys.len(), &*message), (count.into(), ""));
            } else {
                // How many keys fit depends on the codec. There may be up to two fewer than `shown`.
                assert!(keys.len() <= usize::from(shown) && keys.len() + 2 >= usize::from(shown), "{}", keys.len());
                let expected = format!("truncated key list response, showing first {} of {count} keys", keys.len());
                assert_eq!(message, expected);
            }
        }
    }
}

/// The members' answers to a key change are reported as they arrive. When all members have answered, the query ends,
/// and the next change starts.
#[test]
fn keys_are_changed_one_at_a_time() {
    let mut scene = Scene::new();
    scene.meet(1);
    let command = |operation| KeyCommand { operation, key: KeyBytes(vec![7; 32].into()) };
    let start = |scene: &mut Scene, id, operation| {
        scene.serf.key_command(&mut scene.parts.cx(), &mut scene.swim, CommandId(id), command(operation)).unwrap();
    };
    start(&mut scene, 1, KeyOperation::Install);
    let first = scene.running();
    start(&mut scene, 2, KeyOperation::Use);
    start(&mut scene, 3, KeyOperation::List);
    assert_eq!(scene.answers(), [(1, Reply::Members(2)), (3, Reply::Members(2))], "the listing need not wait");
    let said = |from: &str, result, message: &str| Reply::Key {
        from: from.into(),
        result,
        message: message.into(),
        keys: vec![],
        primary: None,
    };
    let mut payload = Vec::new();
    let ok = KeyResponse { result: true, message: &b""[..], keys: NO_KEYS, primary: b"" };
    Codec::Native.encode_key_response(&ok, &mut payload);
    scene.receive(&response(first, "b", 0, &payload));
    scene.receive(&response(first, "b", 0, &payload));
    assert_eq!(scene.answers(), [(1, said("b", true, ""))]);
    scene.receive(&response(first, "c", 0, b"\x09\x01"));
    let wrong = said("c", false, "Invalid key query response type: [9 1]");
    assert_eq!(scene.answers(), [(1, wrong), (1, Reply::Done(Ok(()))), (2, Reply::Members(2))]);
    let second = scene.running();
    scene.receive(&response(second, "c", 0, b"\x08"));
    scene.receive(&response(second, "d", 0, b""));
    let (bad, none) = ("Failed to decode key query response: [8]", "Invalid key query response type: []");
    assert_eq!(scene.answers(), [(2, said("c", false, bad)), (2, said("d", false, none)), (2, Reply::Done(Ok(())))]);

    // Up to `KEY_COMMANDS_MAX` changes can wait for the current one to end. One more is refused.
    start(&mut scene, 4, KeyOperation::Remove);
    for id in 0..KEY_COMMANDS_MAX as u64 {
        start(&mut scene, 10 + id, KeyOperation::Remove);
    }
    let refused =
        scene.serf.key_command(&mut scene.parts.cx(), &mut scene.swim, CommandId(99), command(KeyOperation::Use));
    assert_eq!(refused, Err(QueryError::Busy));
    assert_eq!(scene.running().0, LamportTime(4));
}

/// Up to `KEY_TASKS_MAX` requests of other members can wait. One more is ignored and counted.
#[test]
fn requests_that_wait_are_bounded() {
    let mut scene = Scene::new();
    for n in 0..=KEY_TASKS_MAX as u32 {
        assert_eq!(scene.parts.stats.queries_over_limit, 0, "{n}");
        scene.receive(&encoded(&serf::Query { name: b"_serf_list-keys", ..asked(1 + u64::from(n / 32), n) }));
    }
    assert_eq!((scene.serf.keys.tasks.len(), scene.parts.stats.queries_over_limit), (KEY_TASKS_MAX, 1));
}

/// Only the first `KEYS_MAX` keys of a member's answer are read, and only the first `NUMBERS_MAX` bytes of an invalid
/// answer are shown.
#[test]
fn lists_of_keys_are_bounded() {
    let read = |payload: &[u8]| read_key_response(Codec::Native, "b".into(), payload);
    for (count, taken) in [(KEYS_MAX, KEYS_MAX), (KEYS_MAX + 1, KEYS_MAX)] {
        let (keys, mut payload) = (vec!["key"; count], Vec::new());
        let response = KeyResponse { result: true, message: &b""[..], keys: &*keys, primary: b"" };
        Codec::Native.encode_key_response(&response, &mut payload);
        let Reply::Key { keys, .. } = read(&payload) else { panic!() };
        assert_eq!(keys.len(), taken);
    }
    for (len, taken) in [(NUMBERS_MAX, NUMBERS_MAX), (NUMBERS_MAX + 1, NUMBERS_MAX)] {
        let Reply::Key { message, .. } = read(&vec![9; len]) else { panic!() };
        assert_eq!(message.matches('9').count(), taken, "{message}");
    }
}
