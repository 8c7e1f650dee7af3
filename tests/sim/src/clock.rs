//! The true time, which only the simulation knows, and the clocks of its machines. All in µs.

use std::time::Duration;
use tokio::time::Instant;

pub type Us = i64;

pub const MS: Us = 1000;
pub const SECOND: Us = 1000 * MS;

/// What a correct wall clock shows at the start.
const START: Us = 1_800_000_000 * SECOND;

thread_local!(static BEGAN: Instant = Instant::now());

pub fn now() -> Us {
    BEGAN.with(Instant::elapsed).as_micros() as Us
}

pub fn duration(us: Us) -> Duration {
    Duration::from_micros(us.max(0) as u64)
}

pub async fn sleep(us: Us) {
    if us > 0 {
        tokio::time::sleep(duration(us)).await;
    }
}

/// A clock with an offset of `ahead`, and a rate error of `gains` parts per million.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    pub ahead: Us,
    pub gains: i64,
}

impl Clock {
    pub fn shows(self) -> Us {
        let now = now();
        START + self.ahead + now + now * self.gains / 1_000_000
    }

    /// Returns the true time at which the clock shows `shown`, unless it is stepped before.
    pub fn when(self, shown: Us) -> Us {
        ((shown - START - self.ahead) as f64 / (1.0 + self.gains as f64 / 1e6)) as Us
    }
}
