//! Requests in flight to several servers.

use crate::quorum::per_server::PerServer;
use futures_util::future::BoxFuture;
use std::{future::poll_fn, task::Poll};

/// The requests, each with its server's index. There are few, so all are polled each time: `FuturesUnordered` is made for thousands, and
/// costs its task one more wake-up.
pub(crate) struct InFlight<T>(PerServer<(usize, BoxFuture<'static, T>)>);

impl<T: Send + 'static> InFlight<T> {
    pub(crate) fn new() -> InFlight<T> {
        InFlight(PerServer::new())
    }

    /// Adds a request. It starts when [`InFlight::next`] is awaited.
    pub(crate) fn push(&mut self, server: usize, request: BoxFuture<'static, T>) {
        self.0.push((server, request));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the next result with its server, or `None` if no request is left.
    pub(crate) async fn next(&mut self) -> Option<(usize, T)> {
        poll_fn(|cx| {
            for i in 0..self.0.len() {
                if let Poll::Ready(result) = self.0[i].1.as_mut().poll(cx) {
                    return Poll::Ready(Some((self.0.remove(i).0, result)));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }

    /// Returns a future that completes the remaining requests and discards their results, or `None` if none is left.
    pub(crate) fn into_remaining(mut self) -> Option<BoxFuture<'static, ()>> {
        (!self.is_empty()).then(|| Box::pin(async move { while self.next().await.is_some() {} }) as _)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn nothing_remains_to_run_in_the_background_after_the_last_result() {
        let mut requests = InFlight::new();
        requests.push(2, Box::pin(async { "reply" }));
        assert!(!requests.is_empty());
        assert_eq!(requests.next().now_or_never(), Some(Some((2, "reply"))));
        assert!(requests.into_remaining().is_none());
    }
}
