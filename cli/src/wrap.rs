//! Wraps text to the width of the terminal.

use std::io::{self, IsTerminal};
use terminal_size::terminal_size_of;

/// The width of a terminal that reports no size.
const DEFAULT_WIDTH: usize = 80;

/// Returns the width of stdout, or `None` if it is not a terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    io::stdout().is_terminal().then(|| terminal_size_of(io::stdout()).map_or(DEFAULT_WIDTH, |size| size.0.0.into()))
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
