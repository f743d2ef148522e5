//! A future with a time limit.

use core::pin::Pin;
use core::task::{Context, Poll};
use std::io;

pin_project_lite::pin_project! {
    /// The future of [`Runtime::timeout`](crate::Runtime::timeout). It is `Send` if its work is.
    #[derive(Debug)]
    #[must_use = "a future does nothing unless it is awaited"]
    pub struct Timeout<F, S> {
        #[pin]
        pub(super) work: F,
        #[pin]
        pub(super) end: S,
    }
}

impl<F: Future, S: Future> Future for Timeout<F, S> {
    type Output = io::Result<F::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.work.poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => this.end.poll(cx).map(|_| Err(io::ErrorKind::TimedOut.into())),
        }
    }
}
