//! Sleeps that end on time. tokio's timers are up to 2 ms late, and a rate limit without a burst can never make up for oversleeping.

use crate::runtime::sys;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

const MAX_TOKIO_DELAY: Duration = Duration::from_millis(2);

/// Uses a system timer for the last part of a sleep. That takes a file descriptor, so only one sleep at a time gets it.
#[derive(Default)]
pub(crate) struct PreciseTimer(Mutex<()>);

impl PreciseTimer {
    pub(crate) async fn sleep_until(&self, deadline: Instant) {
        let remaining = || deadline.saturating_duration_since(Instant::now());
        if remaining().is_zero() {
            return;
        }
        if remaining() > MAX_TOKIO_DELAY {
            sleep_until(deadline - MAX_TOKIO_DELAY).await;
        }
        let precise = async {
            let _guard = self.0.lock().await;
            remaining().is_zero() || sys::precise_sleep(remaining()).await.is_ok()
        };
        tokio::select! {
            biased;
            true = precise => {}
            () = sleep_until(deadline) => {}
        }
    }
}
