//! The true time, which only the simulation knows, and the clocks of its machines. All times are in µs.

use std::time::Duration;
use tokio::time::Instant;

pub type Us = i64;

pub const MS: Us = 1000;
pub const SECOND: Us = 1000 * MS;

/// The reading of a correct wall clock at the start.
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

/// A clock with an offset, and a rate error in parts per million.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    pub offset: Us,
    pub drift_ppm: i64,
}

impl Clock {
    pub fn read(self) -> Us {
        let now = now();
        START + self.offset + now + now * self.drift_ppm / 1_000_000
    }

    /// Returns the true time at which the clock reaches `reading`, unless it is stepped before.
    pub fn true_time_of(self, reading: Us) -> Us {
        ((reading - START - self.offset) as f64 / (1.0 + self.drift_ppm as f64 / 1e6)) as Us
    }
}
