//! Times since an event, which are comparable between servers whose clocks differ.

use crate::runtime::clock::{Clock, Moment, SystemClock};
use std::time::Duration;

/// The time since an event, as measured at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Age {
    measured: Moment,
    age: Duration,
}

impl Age {
    pub(super) fn now(age: Duration) -> Age {
        Age { measured: SystemClock.now(), age }
    }

    pub(super) fn at(self, moment: Moment) -> Duration {
        self.age.saturating_add(moment.since(self.measured)).saturating_sub(self.measured.since(moment))
    }
}
