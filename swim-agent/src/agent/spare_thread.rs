//! Keeps one of tokio's threads for blocking work alive. At the system's limit on processes, which event handlers can
//! reach, `spawn_blocking` waits for an existing thread, but panics if there is none.

use core::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// For how long an idle thread stays.
pub(super) const KEEP_ALIVE: Duration = Duration::from_mins(2);

/// Never returns.
pub(super) async fn keep() {
    loop {
        _ = spawn_blocking(|| ()).await;
        sleep(KEEP_ALIVE / 2).await;
    }
}
