//! The environment variables that the command gets.

use crate::time::{format_time, from_ms};
use std::process::Command;

/// The details of a run that the command receives. Ticks are milliseconds since 1970, and 0 if there is none.
#[derive(Clone, Copy, Default)]
pub(super) struct Variables {
    pub fence: u64,
    pub tick: u64,
    pub last_tick: u64,
}

impl Variables {
    pub(super) fn set(self, name: &str, command: &mut Command) {
        command.env("QUORLOCK_NAME", name).env("QUORLOCK_FENCE", self.fence.to_string());
        if self.tick != 0 {
            let format = |tick| if tick == 0 { String::new() } else { format_time(from_ms(tick)) };
            command.env("QUORLOCK_TICK", format(self.tick)).env("QUORLOCK_LAST_TICK", format(self.last_tick));
        }
    }
}
