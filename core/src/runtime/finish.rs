//! Work that must complete even if its caller leaves, but gets a task of its own only then.

use crate::error::Result;
use crate::runtime::{Process, call::Work, executor, wait_group::WaitGuard};
use futures_util::future::Either;
use std::pin::Pin;
use std::task::{Context, Poll};

impl Process {
    /// Like [`Process::run_to_completion`], but a caller that is a task runs `work` itself. It must poll or drop the future without delay.
    pub(crate) fn finish<T: Send + 'static>(&'static self, work: Work<T>) -> impl Future<Output = Result<T>> {
        if executor::in_task() {
            Either::Left(FinishOnDrop { process: self, work: Some(work), _pending: self.background.enter() })
        } else {
            Either::Right(self.run_to_completion(work))
        }
    }
}

/// Polls `work`, and passes it to a new task if it is dropped before the end.
struct FinishOnDrop<T: Send + 'static> {
    process: &'static Process,
    work: Option<Work<T>>,
    /// Makes the shutdown wait for the work.
    _pending: WaitGuard,
}

impl<T: Send + 'static> Future for FinishOnDrop<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        // Work that panics is not put back, so no task polls it again.
        let mut work = self.work.take().expect("a future is not polled after its end");
        let polled = work.as_mut().poll(cx);
        self.work = polled.is_pending().then_some(work);
        polled
    }
}

impl<T: Send + 'static> Drop for FinishOnDrop<T> {
    fn drop(&mut self) {
        match self.work.take() {
            Some(work) if self.process.is_current() => drop(self.process.run_to_completion(work)),
            stale => std::mem::forget(stale),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::runtime::{block_on::block_on, process, run};
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    #[test]
    fn work_completes_although_its_caller_leaves_before_or_after_the_first_poll() {
        for is_polled in [false, true] {
            let (resume, resumed) = oneshot::channel();
            let (report, reported) = oneshot::channel();
            let work = Box::pin(async move { Ok(report.send(resumed.await)) });
            let caller = async move {
                let mut finishing = Box::pin(process()?.finish(work));
                assert!(!is_polled || finishing.as_mut().now_or_never().is_none());
                Ok(())
            };
            block_on(run(Box::pin(caller))).unwrap();
            resume.send(7).unwrap();
            assert_eq!(block_on(reported), Ok(Ok(7)));
        }
    }
}
