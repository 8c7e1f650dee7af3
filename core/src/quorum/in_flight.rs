//! Calls to several servers that are under way.

use futures_util::future::BoxFuture;
use std::future::{Future, poll_fn};
use std::task::Poll;

/// What each call gives, as it comes. There are as many as servers, so all are looked at each time: `FuturesUnordered` is
/// made for thousands, and wakes its task once more than there is news.
pub(crate) struct InFlight<T>(Vec<BoxFuture<'static, T>>);

impl<T> InFlight<T> {
    pub(crate) fn new() -> InFlight<T> {
        InFlight(Vec::new())
    }

    /// Begins a call when [`InFlight::next`] is awaited.
    pub(crate) fn push(&mut self, call: impl Future<Output = T> + Send + 'static) {
        self.0.push(Box::pin(call));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What the next call gives; `None` if none is left.
    pub(crate) async fn next(&mut self) -> Option<T> {
        poll_fn(|cx| {
            for i in 0..self.0.len() {
                if let Poll::Ready(given) = self.0[i].as_mut().poll(cx) {
                    drop(self.0.remove(i));
                    return Poll::Ready(Some(given));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }
}

impl<T: Send + 'static> InFlight<T> {
    /// What lets them go on although nobody waits for what they give; `None` if none is left.
    pub(crate) fn rest(mut self) -> Option<BoxFuture<'static, ()>> {
        (!self.is_empty()).then(|| Box::pin(async move { while self.next().await.is_some() {} }) as _)
    }
}
