//! Tests the resolution of name conflicts (docs/protocol/serf.md 10.5).

use alloc::string::ToString;
use core::assert_matches;

use super::*;
use crate::serf::query::tests::{Scene, response};
use crate::testing::address;
use crate::wire::codec::Codec;
use crate::wire::keyring::Keyring;

#[test]
fn disputed_names_are_looked_up() {
    let mut scene = Scene::new();
    scene.meet(2);
    let keyring = &mut Keyring::new();
    assert_eq!(scene.told(keyring, b"_serf_conflict", b"me"), None, "a party says nothing");
    let payload = scene.told(keyring, b"_serf_conflict", b"nobody").unwrap();
    assert_matches!(Codec::Native.decode_conflict_response(&payload), Ok(None));
    let payload = scene.told(keyring, b"_serf_conflict", b"c").unwrap();
    let view = Codec::Native.decode_conflict_response(&payload).unwrap().unwrap();
    assert_eq!((view.name, view.address(), view.status), (&b"c"[..], Some(address(3)), 1));
}

/// We keep our name if the majority of the valid answers contains our address.
#[test]
fn names_are_kept_by_majority() {
    #[rustfmt::skip]
    let table = [
        // Each row: the number of answers that confirm our address, that contain another address, that do not know the
        // name, and that are invalid; whether we keep the name.
        ((0,       0,          0,           0),          false), // no answers, no majority
        ((1,       0,          0,           0),          true),
        ((1,       1,          0,           0),          false),
        ((2,       1,          0,           0),          true),
        ((1,       0,          1,           0),          false),
        ((1,       0,          0,           5),          true),
        ((0,       2,          0,           0),          false),
    ];
    for ((ours, theirs, nobody, garbage), kept) in table {
        let mut scene = Scene::new();
        scene.meet(2);
        let conflict = crate::swim::Change::Conflict(scene.swim.local(), address(64));
        for _ in 0..2 {
            scene.serf.handle_change(&mut scene.parts.cx(), &mut scene.swim, conflict.clone());
        }
        assert!(scene.serf.resolve_conflict(&mut scene.parts.cx(), &mut scene.swim));
        assert!(!scene.serf.resolve_conflict(&mut scene.parts.cx(), &mut scene.swim), "one query at a time");
        let to = scene.running();
        let mut members = (0u32..).map(|n| n.to_string());
        for (count, place) in [(ours, Some(1)), (theirs, Some(64)), (nobody, None)] {
            for _ in 0..count {
                let view = place.map(|n| MemberView {
                    name: b"me",
                    ip: Some(address(n).ip()),
                    port: address(n).port(),
                    tags: [],
                    status: 1,
                    versions: crate::testing::versions(),
                });
                let mut payload = Vec::new();
                Codec::Native.encode_conflict_response(view.as_ref(), &mut payload);
                scene.receive(&response(to, &members.next().unwrap(), 0, &payload));
            }
        }
        for _ in 0..garbage {
            scene.receive(&response(to, &members.next().unwrap(), 0, b"\x07"));
        }
        scene.events();
        scene.parts.now += core::time::Duration::from_secs(4);
        scene.serf.on_query_timeout(&mut scene.parts.cx(), &mut scene.swim, to.0, to.1);
        let (matching, responses) = (ours, ours + theirs + nobody);
        let lost = Event::NameLost { matching, responses };
        assert_eq!(scene.events(), Vec::from_iter((!kept).then_some(lost)), "{matching} of {responses}");
        // If we have lost the name, another conflict about it does not cause a new query.
        scene.serf.handle_change(&mut scene.parts.cx(), &mut scene.swim, conflict);
        assert_eq!(scene.serf.resolve_conflict(&mut scene.parts.cx(), &mut scene.swim), kept);
    }
    let mut scene = Scene::new();
    scene.serf.config.resolve_name_conflicts = false;
    let conflict = crate::swim::Change::Conflict(scene.swim.local(), address(64));
    scene.serf.handle_change(&mut scene.parts.cx(), &mut scene.swim, conflict.clone());
    assert!(!scene.serf.resolve_conflict(&mut scene.parts.cx(), &mut scene.swim));
}
