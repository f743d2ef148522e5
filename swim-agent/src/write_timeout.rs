//! Writes to clients that may be slow, or may have stopped reading.

use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::io;

use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

/// A writer that fails if `limit` passes without any progress. The total time has no limit, because lists of members
/// may be long, and some connections are slow.
pub(crate) struct WriteTimeout<W> {
    writer: W,
    limit: Duration,
    /// Runs while a write is blocked.
    stall: Option<Pin<Box<Sleep>>>,
}

impl<W> WriteTimeout<W> {
    pub(crate) fn new(writer: W, limit: Duration) -> Self {
        Self { writer, limit, stall: None }
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { writer, limit, stall } = &mut *self;
        if let Poll::Ready(written) = Pin::new(writer).poll_write(cx, bytes) {
            *stall = None;
            return Poll::Ready(written);
        }
        let stall = stall.get_or_insert_with(|| Box::pin(sleep(*limit)));
        stall.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}
