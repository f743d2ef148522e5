//! Keeps a cache from staying stale. The guide shows this function, and the simulator tests it under faults.
#![allow(clippy::wildcard_enum_match_arm, reason = "other events do not concern a cache")]

use std::collections::HashMap;

use swim_driver::{Event, MemberEvent};

/// Applies an event to a cache. A writer changes the source first, and then sends `invalidate` with the key.
pub(crate) fn invalidate<V>(cache: &mut HashMap<String, V>, event: &Event) {
    match event {
        Event::User { name, payload: Some(key), .. } if **name == *b"invalidate" => {
            cache.remove(&*String::from_utf8_lossy(key));
        }
        // After each of these, a write may have happened whose event never arrives.
        Event::Member { kind: MemberEvent::Join | MemberEvent::Failed | MemberEvent::Leave, .. }
        | Event::Restarted { .. }
        | Event::Isolated { .. }
        | Event::IsolationOver { .. }
        | Event::Missed { .. } => cache.clear(),
        _ => {}
    }
}
