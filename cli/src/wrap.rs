//! Wraps text to the width of the terminal.

use std::io::{self, IsTerminal};

const DEFAULT_WIDTH: usize = 80;

/// Returns the width of stdout, or `None` if it is not a terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    let width = reported_width().filter(|width| *width > 0).or_else(|| std::env::var("COLUMNS").ok()?.parse().ok());
    io::stdout().is_terminal().then(|| width.unwrap_or(DEFAULT_WIDTH))
}

#[cfg(unix)]
fn reported_width() -> Option<usize> {
    Some(rustix::termios::tcgetwinsize(io::stdout()).ok()?.ws_col.into())
}

#[cfg(not(unix))]
fn reported_width() -> Option<usize> {
    None
}

/// Wraps `text`, which starts in `column`, and indents its further lines. A command in backticks stays on one line, so that it can be copied.
pub(crate) fn wrap(text: &str, mut column: usize, indent: usize, width: usize) -> String {
    let (mut wrapped, mut in_command) = (String::new(), false);
    let words = text.split(|c| {
        in_command ^= c == '`';
        c == ' ' && !in_command
    });
    for (index, word) in words.enumerate() {
        let length = word.chars().count();
        if index > 0 && column + 1 + length > width {
            wrapped += &format!("\n{:indent$}", "");
            column = indent;
        } else if index > 0 {
            wrapped.push(' ');
            column += 1;
        }
        wrapped += word;
        column += length;
    }
    wrapped
}
