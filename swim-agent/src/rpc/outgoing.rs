//! Writes to one RPC client. Several tasks send replies and records at the same time, but each message is written as a
//! whole.

use core::time::Duration;
use std::io;

use tokio::io::AsyncWrite;
use tokio::sync::{Mutex, Notify};

use crate::rpc::messages::ResponseHeader;
use crate::rpc::msgpack::encode;
use crate::write_timeout::write_all;

pub(crate) struct Outgoing {
    /// The connection. `None` after a failed write, because the client cannot decode anything that follows a partial
    /// message.
    stream: Mutex<Option<Box<dyn AsyncWrite + Send + Unpin>>>,
    broken: Notify,
}

impl Outgoing {
    pub(crate) fn new(stream: Box<dyn AsyncWrite + Send + Unpin>) -> Self {
        Self { stream: Mutex::new(Some(stream)), broken: Notify::new() }
    }

    /// Sends a header and its encoded body as one message.
    ///
    /// If a client does not read, only the tasks that send to this client are blocked. When the write times out, the
    /// connection ends.
    pub(crate) async fn send(&self, seq: u64, error: &str, body: Option<Vec<u8>>) -> io::Result<()> {
        self.write(|| message(seq, error, body)).await
    }

    /// Sends a record, such as an event. `body` is called only when all earlier messages are written. So if a client
    /// with hundreds of streams does not read, only one encoded record is in memory, not hundreds.
    pub(crate) async fn send_record(&self, seq: u64, body: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
        self.write(|| message(seq, "", Some(body()))).await
    }

    async fn write(&self, message: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
        let mut place = self.stream.lock().await;
        let Some(stream) = place.as_mut() else { return Err(io::ErrorKind::BrokenPipe.into()) };
        let sent = write_all(stream, &message(), WRITE_TIMEOUT).await;
        if sent.is_err() {
            *place = None;
            self.broken.notify_one();
        }
        sent
    }

    /// Waits until a write has failed.
    pub(crate) async fn broken(&self) {
        self.broken.notified().await;
    }
}

fn message(seq: u64, error: &str, body: Option<Vec<u8>>) -> Vec<u8> {
    let mut out = encode(ResponseHeader { error: error.to_owned(), seq });
    out.extend_from_slice(&body.unwrap_or_default());
    out
}

/// If nothing can be written for this long, the write fails.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_is_given_up() {
        let (near, mut far) = duplex(64);
        let outgoing = Outgoing::new(Box::new(near));
        assert!(outgoing.send(1, "", None).await.is_ok());
        let start = Instant::now();
        let error = outgoing.send(2, &"x".repeat(100), None).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        // Allow one millisecond more, because that is the resolution of Tokio's timers.
        assert!((10_000..=10_001).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
        outgoing.broken().await;
        // After a partial message, nothing more is sent, even if the client begins to read again.
        let mut read = [0; 64];
        far.read_exact(&mut read).await.unwrap();
        assert_eq!(&read[..14], b"\x82\xa5Error\xa0\xa3Seq\x01\x82");
        let error = outgoing.send(3, "", None).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_all_of_it() {
        let (near, mut far) = duplex(64);
        let outgoing = Outgoing::new(Box::new(near));
        let reader = async {
            let mut read = vec![0; 64];
            let mut len = 0;
            while len < 300 {
                // Read shortly before the write would time out.
                sleep(WRITE_TIMEOUT - Duration::from_millis(2)).await;
                len += far.read(&mut read).await.unwrap();
            }
        };
        let (sent, ()) = tokio::join!(outgoing.send_record(1, || encode("x".repeat(300))), reader);
        assert!(sent.is_ok());
    }
}
