use std::collections::BTreeMap;

use swim_tokio::swim_core::serf::tags::Tags;

use crate::handle::files::{keyring_text, parse_keyring, parse_tags, tags_text};
use crate::handle::values;

/// If the first byte of the input is even, parses the rest as a tags file and as a values file, otherwise as a
/// keyring file.
///
/// # Panics
///
/// If the decoded contents change when they are encoded and decoded again.
pub fn files(bytes: &[u8]) {
    let Some((first, text)) = bytes.split_first() else { return };
    if first & 1 == 0 {
        if let Ok(kept) = values::decode(text) {
            assert_eq!(values::decode(&values::encode(&kept).expect("keys are text")), Ok(kept));
        }
        let Ok(read) = parse_tags(text) else { return };
        let tags: Tags = read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let written = tags_text(&tags).expect("tags are text");
        let again: BTreeMap<String, String> = parse_tags(&written).expect("it has just been written");
        assert_eq!(again, read);
    } else {
        let Ok(ring) = parse_keyring(text) else { return };
        assert!(!ring.is_empty(), "a keyring without keys");
        let written = keyring_text(&ring).expect("keys are text");
        let again = parse_keyring(&written).expect("it has just been written");
        // Use `assert!`, because `assert_eq!` would print the keys.
        assert!(again.keys().eq(ring.keys()), "other keys, or in another order");
    }
}
