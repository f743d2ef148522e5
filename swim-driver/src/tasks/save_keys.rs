//! Keeps the keyring file up to date, for the library and for the agent.

use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use event_listener::listener;
use futures_lite::future::{or, pending};
use swim_core::{Keyring, KeyringChange};

use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::sync::thread::on_thread;

/// Writes a keyring file, and logs the result. The last argument is the error of the previous call.
pub(crate) type Store = fn(&Path, &Keyring, Option<&str>) -> Result<(), String>;

/// Writes the keys after each change, and reports the result to the node, which then answers the request for the
/// change. Retries after a failure, and a last time when the member stops.
pub(crate) async fn keep<R: Runtime>(shared: Arc<Shared<R>>, path: PathBuf, store: Store) {
    let mut handled = KeyringChange(0);
    let mut failure: Option<String> = None;
    loop {
        listener!(shared.keyring_changed => changed);
        let is_last = shared.stopping.is_raised();
        let (change, keyring) = shared.read(|node| (node.last_keyring_change(), node.keyring().clone()));
        if (change != handled || failure.is_some()) && !shared.has_panicked() {
            let path = path.clone();
            let write = move || store(&path, &keyring, failure.as_deref()).err();
            // A slow disk must not delay probes.
            failure = if shared.runtime.has_threads() {
                on_thread("swim-keyring", write)
                    .await
                    .unwrap_or(Some("the thread that writes the keys could not run".into()))
            } else {
                write()
            };
            shared.call(|node, now| node.keyring_stored(now, change, failure.as_deref().map_or(Ok(()), Err)));
            handled = change;
        }

        if is_last {
            return;
        }

        let again = async {
            if failure.is_some() { shared.runtime.sleep_until(shared.after(AGAIN)).await } else { pending().await }
        };
        or(or(changed, shared.stopping.wait()), again).await;
    }
}

/// Time after which a failed write is tried again.
const AGAIN: Duration = Duration::from_mins(1);
