//! Tests that a key change is answered only after the keys have been stored, and that the answer contains the error if
//! they could not be stored (docs/protocol/serf.md 10.5).

use alloc::format;
use alloc::string::String;
use alloc::vec;
use core::iter;
use core::time::Duration;

use super::*;
use crate::ids::CommandId;
use crate::serf::config::Config;
use crate::serf::query::keys::{KeyBytes, KeyCommand, KeyOperation};
use crate::serf::query::tests::{Scene, asked, encoded};
use crate::serf::reply::Reply;
use crate::wire::codec::Codec;
use crate::wire::keyring::{Key, Keyring};
use crate::wire::serf::{self, SerfMessage};

/// A node that has a key, and whose application stores the keys.
struct Member {
    scene: Scene,
    keyring: Keyring,
    asked: u32,
}

impl Member {
    fn new() -> Self {
        Self::with(Config::default())
    }

    fn with(config: Config) -> Self {
        let mut scene = Scene::new();
        scene.serf.config = Config { keyring_stored: true, ..config };
        let mut keyring = Keyring::new();
        keyring.add(Key::new(&[1; 32]).unwrap()).unwrap();
        Self { scene, keyring, asked: 0 }
    }

    /// The member `b` sends the node the request `name` for the key `key`. The request has a timeout of five seconds.
    fn hear(&mut self, name: &str, key: u8) {
        self.asked += 1;
        let (name, mut payload) = (name.as_bytes(), Vec::new());
        Codec::Native.encode_key_request(&[key; 32], &mut payload);
        let time = self.scene.serf.queries.clock.time().0;
        let payload = Some((&*payload).into());
        self.scene.receive(&encoded(&serf::Query { name, payload, ..asked(time, self.asked) }));
        self.run();
    }

    fn run(&mut self) {
        let Self { scene, keyring, .. } = self;
        scene.serf.run_key_tasks(&mut scene.parts.cx(), &mut scene.swim, keyring, true);
        scene.serf.keys.unstored.check();
    }

    fn stored(&mut self, change: u64, result: Result<(), &str>) {
        let Self { scene, .. } = self;
        scene.serf.keyring_stored(&mut scene.parts.cx(), &mut scene.swim, KeyringChange(change), result);
        scene.serf.keys.unstored.check();
    }

    /// The answers that `b` has received since the last call: whether the request succeeded, and the error text.
    fn told(&mut self) -> Vec<(bool, String)> {
        let sent = self.scene.sent().into_iter();
        sent.map(|(_, message)| {
            assert!(message.len() <= self.scene.serf.config.query_response_size_limit);
            let Ok(SerfMessage::QueryResponse(response)) = Codec::Native.decode_serf(&message) else { panic!() };
            let response = response.payload.unwrap();
            let response = Codec::Native.decode_key_response(&response).unwrap();
            (response.result, core::str::from_utf8(response.message).unwrap().into())
        })
        .collect()
    }

    /// The numbers of the key changes that were reported to the application since the last call.
    fn changes(&mut self) -> Vec<u64> {
        iter::from_fn(|| self.scene.serf.poll_event())
            .map(|event| {
                let Event::KeyringChanged { change } = event else { panic!("{event:?}") };
                change.0
            })
            .collect()
    }

    fn count(&self) -> usize {
        self.keyring.keys().len()
    }
}

fn ok() -> (bool, String) {
    (true, String::new())
}

fn not(text: &str) -> (bool, String) {
    (false, text.into())
}

#[test]
fn changes_are_answered_when_they_are_stored() {
    let mut member = Member::new();
    member.hear("_serf_install-key", 2);
    member.hear("_serf_use-key", 2);
    member.hear("_serf_remove-key", 1);
    assert_eq!((member.changes(), member.told()), (vec![1, 2, 3], vec![]));
    assert_eq!(member.count(), 1, "they are made, all the same");
    member.stored(2, Ok(()));
    assert_eq!(member.told(), [ok(), ok()], "those that the stored keyring has");
    // The application's report is ignored if the change was already answered, or if there is no such change.
    member.stored(2, Err("no"));
    member.stored(4, Ok(()));
    member.stored(u64::MAX, Ok(()));
    assert_eq!(member.told(), []);
    member.stored(3, Err("no space left on device"));
    assert_eq!(member.told(), [not("no space left on device")]);
    // Key 1 has already been removed, but the application could not store this change. So if a member requests the
    // removal again, the application has to store the keys again.
    member.hear("_serf_remove-key", 1);
    assert_eq!((member.changes(), member.told()), (vec![4], vec![]));
    member.stored(4, Ok(()));
    assert_eq!(member.told(), [ok()]);
}

#[test]
fn no_key_is_retired_while_a_restart_would_bring_back_other_keys() {
    let mut member = Member::new();
    let keys = |member: &Member| Vec::from_iter(member.keyring.keys().map(|key| key.as_bytes()[0]));
    member.hear("_serf_install-key", 2);
    member.stored(1, Err("read-only"));
    member.hear("_serf_use-key", 2);
    member.hear("_serf_remove-key", 2);
    assert_eq!(keys(&member), [1, 2]);

    member.stored(1, Ok(()));
    member.hear("_serf_use-key", 2);
    member.stored(2, Err("read-only"));
    member.hear("_serf_remove-key", 1);
    assert_eq!(keys(&member), [2, 1]);

    // The repetition of the step makes the application try again.
    member.hear("_serf_use-key", 2);
    member.stored(3, Ok(()));
    member.hear("_serf_remove-key", 1);
    assert_eq!(keys(&member), [2]);
}

#[test]
fn what_fails_or_changes_nothing_is_answered_at_once() {
    let mut member = Member::new();
    member.hear("_serf_use-key", 2);
    member.hear("_serf_remove-key", 1);
    member.hear("_serf_list-keys", 0);
    let told = [not("Requested key is not in the keyring"), not("Removing the primary key is not allowed"), ok()];
    assert_eq!(member.told(), told);
    assert_eq!(member.changes(), [0; 0]);
    assert_eq!(member.scene.serf.last_keyring_change(), KeyringChange(0));
}

#[test]
fn changes_that_wait_are_bounded() {
    let mut member = Member::new();
    for _ in 0..HELD_MAX {
        member.hear("_serf_install-key", 2);
    }
    assert_eq!((member.told(), member.scene.parts.stats.queries_over_limit), (vec![], 0));
    member.hear("_serf_install-key", 3);
    assert_eq!(member.told(), [not("too many changes of keys are waiting")]);
    assert_eq!((member.count(), member.scene.parts.stats.queries_over_limit), (2, 1), "it is not made either");
    member.hear("_serf_list-keys", 0);
    assert_eq!(member.told(), [ok()]);
    assert_eq!(member.changes().len(), HELD_MAX);
    // After five seconds, the members that requested these changes no longer wait for an answer.
    member.scene.parts.now += Duration::from_secs(5);
    member.hear("_serf_install-key", 3);
    assert_eq!((member.told(), member.count()), (vec![], 3));
    member.stored(HELD_MAX as u64 + 1, Ok(()));
    assert_eq!(member.told(), [ok()]);
}

#[test]
fn changes_wait_no_longer_than_who_asked() {
    for (wait, told) in [(4_999, vec![ok()]), (5_000, vec![])] {
        let mut member = Member::new();
        member.hear("_serf_install-key", 2);
        member.scene.parts.now += Duration::from_millis(wait);
        member.stored(1, Ok(()));
        assert_eq!(member.told(), told, "after {wait} ms");
    }
}

/// If we change the keys of all members, our own answer also waits until our application has stored the keys. Then the
/// next change starts.
#[test]
fn our_own_change_waits_as_well() {
    let mut member = Member::new();
    for id in [1, 2] {
        let command = KeyCommand { operation: KeyOperation::Install, key: KeyBytes(vec![2; 32].into()) };
        let scene = &mut member.scene;
        scene.serf.key_command(&mut scene.parts.cx(), &mut scene.swim, CommandId(id), command).unwrap();
        member.run();
    }
    assert_eq!(member.scene.answers(), [(1, Reply::Members(1))]);
    member.stored(1, Err("read-only file system"));
    member.run();
    let key = |result, message: &str| Reply::Key {
        from: "me".into(),
        result,
        message: message.into(),
        keys: vec![],
        primary: None,
    };
    let refused = key(false, "read-only file system");
    assert_eq!(member.scene.answers(), [(1, refused), (1, Reply::Done(Ok(()))), (2, Reply::Members(1))]);
    // If no member answers, the query ends at its timeout.
    let (time, id) = member.scene.running();
    member.scene.parts.now += Duration::from_mins(1);
    member.scene.serf.on_query_timeout(&mut member.scene.parts.cx(), &mut member.scene.swim, time, id);
    assert_eq!(member.scene.answers(), [(2, Reply::Done(Ok(())))]);
    member.stored(2, Ok(()));
    assert_eq!(member.scene.answers(), []);
}

/// If an error text is too long for the answer, it is cut between two characters.
#[test]
fn long_texts_are_cut() {
    for (limit, len) in [(1024, 10), (1024, 2000), (100, 100), (70, 40)] {
        let mut member = Member::with(Config { query_response_size_limit: limit, ..Config::default() });
        member.hear("_serf_install-key", 2);
        let text = "ü".repeat(len);
        member.stored(1, Err(&text));
        let told = member.told();
        let [(false, said)] = &told[..] else { panic!("{limit}: {told:?}") };
        assert!(text.starts_with(&**said), "{limit}: {said}");
        assert!(said.len() == text.len() || said.len() + 64 > limit, "{limit}: {}", said.len());
    }
    assert_eq!(shortened("aü", 0), "aü");
    assert_eq!(shortened("aü", 1), "a");
    assert_eq!((shortened("aü", 3), shortened("aü", 9)), ("", ""));
    assert_eq!(format!("{:?}", KeyringChange(7)), "7");
}
