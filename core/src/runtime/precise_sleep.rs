//! Sleeps that end on time. tokio's timers are up to 2 ms late, and a rate limit without a burst never gives back the time that was overslept.

use crate::runtime::sys;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// How late tokio may be.
const LATE: Duration = Duration::from_millis(2);

/// The last part of a sleep is the system's. That takes a descriptor, so one has it at a time.
#[derive(Default)]
pub(crate) struct Punctual(Mutex<()>);

impl Punctual {
    pub(crate) async fn sleep_until(&self, end: Instant) {
        let left = || end.saturating_duration_since(Instant::now());
        if left().is_zero() {
            return;
        }
        if left() > LATE {
            sleep_until(end - LATE).await;
        }
        let exactly = async {
            let _one = self.0.lock().await;
            left().is_zero() || sys::sleep_exactly(left()).await.is_ok()
        };
        tokio::select! {
            biased;
            true = exactly => {}
            () = sleep_until(end) => {}
        }
    }
}
