//! Ends a future early when another one completes. The combined future takes up no more memory than the two futures
//! together.

use core::pin::Pin;
use core::task::{Context, Poll};

use pin_project_lite::pin_project;

/// Returns the output of `work`, or `None` if `end` completes first.
///
/// This is not an `async fn`, because an `async fn` would store its arguments twice at each level of nesting. The
/// memory matters, because all work for a stream is wrapped in this function.
pub(crate) fn unless<E, W>(end: E, work: W) -> Unless<E, W>
where
    E: Future<Output = ()>,
    W: Future,
{
    Unless { end, work }
}

pin_project! {
    /// The future that [`unless`] returns.
    #[derive(Debug)]
    pub(crate) struct Unless<E, W> {
        #[pin]
        end: E,
        #[pin]
        work: W,
    }
}

impl<E: Future<Output = ()>, W: Future> Future for Unless<E, W> {
    type Output = Option<W::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if this.end.poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        this.work.poll(cx).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use core::future::{pending, ready};

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn whatever_comes_first() {
        assert_eq!(block_on(unless(pending(), ready(1))), Some(1));
        assert_eq!(block_on(unless(ready(()), pending::<u8>())), None);
        assert_eq!(block_on(unless(ready(()), ready(1))), None, "`end` wins");
        assert_eq!(block_on(poll_once(unless(pending(), pending::<u8>()))), None);
    }

    #[test]
    fn it_is_no_larger_than_its_parts() {
        let work = async {
            let mut large = [1_u8; 1000];
            pending::<()>().await;
            large.fill(2);
        };
        let parts = size_of_val(&work);
        assert!(size_of_val(&unless(pending(), work)) <= parts + size_of::<usize>());
    }
}
