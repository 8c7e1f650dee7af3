//! Shortens and escapes the text of users and servers, so that it cannot flood a message, forge a line or drive a terminal.

use std::fmt::{self, Write};

/// The maximum number of characters that a message quotes from an input.
const MAX_QUOTED: usize = 200;

/// Returns the first line of `input`, truncated to [`MAX_QUOTED`] characters. An ellipsis marks the cut. The rest is never formatted.
pub(crate) fn excerpt(input: impl fmt::Display) -> String {
    struct Start(String, usize);

    impl Write for Start {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for c in text.chars() {
                if self.1 == MAX_QUOTED || matches!(c, '\n' | '\r') {
                    return Err(fmt::Error);
                }
                self.0.push(c);
                self.1 += 1;
            }
            Ok(())
        }
    }

    let mut start = Start(String::new(), 0);
    if write!(start, "{input}").is_ok() { start.0 } else { start.0 + "…" }
}

/// Keeps the first and the last [`MAX_QUOTED`] characters of a server's message, because the reason may precede or follow a long quote.
pub(crate) fn truncate_middle(text: String) -> String {
    let mut starts = text.char_indices().map(|(start, _)| start);
    match (starts.nth(MAX_QUOTED), starts.nth_back(MAX_QUOTED - 1)) {
        (Some(head), Some(tail)) => format!("{}…{}", &text[..head], &text[tail..]),
        _ => text,
    }
}

/// Escapes line breaks, control characters and invisible formatting in the notation of Rust, which messages use for names.
///
/// Quotes and backslashes stay, so escaping twice changes nothing.
pub fn one_line(text: &str) -> String {
    escape(text, |c| c.escape_default().to_string())
}

/// Like [`one_line`], in another `notation`.
pub fn escape(text: &str, notation: fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let sets_direction =
            matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let is_invisible_separator = matches!(c, '\u{200b}' | '\u{2028}' | '\u{2029}' | '\u{2060}' | '\u{feff}');
        if c.is_control() || sets_direction || is_invisible_separator {
            escaped.push_str(&notation(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}
