//! Checks that a change of the primary key would lock no member out.

use std::collections::BTreeMap;

use crate::cli::{Failure, listed};
use crate::config::key::decode;
use crate::rpc::client::{Client, ClientError, Stream};
use crate::rpc::messages::replies::KeyReply;

/// Fails, with the cure, if a member could not follow the change to `key`.
pub(super) fn check(client: &mut Client<Box<dyn Stream>>, key: &str) -> Result<(), Failure> {
    // The agent refuses such a key itself.
    let Ok(key) = decode(key) else { return Ok(()) };
    let unchecked = |error: String| refusal(&format!("The members' keys cannot be listed: {error}"));

    let unanswered = |error: ClientError| unchecked(error.to_string()).with_advice(&error);
    let failed = client.members_filtered(&BTreeMap::new(), "failed", "").map_err(unanswered)?;
    if !failed.is_empty() {
        let names = Vec::from_iter(failed.into_iter().map(|member| member.name));
        return Err(refusal(&format!(
            "These members have failed, and would come back with the old key: {}. Start them and repeat -install, or \
             remove them with 'force-leave'",
            listed(&names)
        )));
    }

    let (reply, error) = client.keys("list-keys", None).map_err(unanswered)?;
    if !error.is_empty() {
        return Err(super::failure(&reply, super::USE_FAILED, &error));
    }
    let KeyReply { keys, nodes, messages, .. } = reply;
    let holders = keys.into_iter().flatten().find(|(text, _)| decode(text).as_ref() == Ok(&key)).map_or(0, |it| it.1);
    if holders < nodes && !messages.is_empty() {
        return Err(unchecked(super::TOO_MANY_KEYS.to_owned()));
    }
    if holders < nodes {
        return Err(refusal(&format!("Only {holders} of {nodes} members have this key. Run 'keys -install' first")));
    }

    // Serf's agent cannot tell.
    let unstored = client.unstored_keys().unwrap_or_default();
    if !unstored.is_empty() {
        return Err(refusal(&format!(
            "These members do not store their keys, and would restart with the old key: {}. Give each of them a \
             -keyring-file with the keys that are in use",
            listed(&unstored)
        )));
    }
    Ok(())
}

fn refusal(reason: &str) -> Failure {
    Failure::Message(format!("{}: {reason}. Nothing was changed; -force skips this check", super::USE_FAILED))
}
