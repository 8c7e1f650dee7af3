//! The log of all clients of a case. A line is the message, followed by the fields as `key=value`.

use super::time::now;
use quorlock::log::{self, Event, Level};
use std::cell::RefCell;
use std::sync::Once;

thread_local!(static LINES: RefCell<Vec<(Level, String)>> = const { RefCell::new(Vec::new()) });

/// Installs the hook that all cases share. It runs on the thread of the case that logs.
pub(super) fn capture() {
    static INSTALLED: Once = Once::new();
    let hook = |event: &Event| {
        println!("{:>8} ms {:?}: {event}", now(), event.level);
        LINES.with_borrow_mut(|lines| lines.push((event.level, event.to_string())));
    };
    INSTALLED.call_once(|| log::set_nonblocking_hook(Level::Debug, Box::new(hook)));
}

/// Returns the lines of any level that contain `text`.
pub fn logged(text: &str) -> Vec<String> {
    lines_where(|_, line| line.contains(text))
}

/// Returns all warnings and errors.
pub fn warnings() -> Vec<String> {
    lines_where(|level, _| level >= Level::Warn)
}

fn lines_where(matches: impl Fn(Level, &str) -> bool) -> Vec<String> {
    LINES.with_borrow(|lines| {
        lines.iter().filter(|(level, line)| matches(*level, line)).map(|(_, line)| line.clone()).collect()
    })
}
