//! Shortens and escapes the text of users and servers, so that it cannot flood a message, forge a line or drive a terminal.

use std::fmt::{self, Write};

/// The maximum number of characters that a message quotes from an input.
const MAX_QUOTED: usize = 200;

/// The most characters that `Debug` writes for one: `\u{10ffff}`.
const LONGEST_ESCAPE: usize = 10;

/// Returns the first line of `input`, truncated to [`MAX_QUOTED`] characters. An ellipsis marks the cut. A long rest is never formatted.
pub(crate) fn excerpt(input: impl fmt::Display) -> String {
    struct Start(String, usize);

    impl Write for Start {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for c in text.chars() {
                if self.1 == MAX_QUOTED * LONGEST_ESCAPE || matches!(c, '\n' | '\r') {
                    return Err(fmt::Error);
                }
                self.0.push(c);
                self.1 += 1;
            }
            Ok(())
        }
    }

    let mut start = Start(String::new(), 0);
    let is_complete = write!(start, "{input}").is_ok();
    let text = restore_harmless(&start.0);
    match text.char_indices().nth(MAX_QUOTED) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None if is_complete => text,
        None => text + "…",
    }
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
/// Nothing else is escaped, also in a name that `Debug` has quoted. Quotes and backslashes stay, so escaping twice changes nothing.
pub fn one_line(text: &str) -> String {
    escape(&restore_harmless(text), |c| c.escape_default().to_string())
}

/// Escapes the same characters as [`one_line`], in another `notation`.
pub fn escape(text: &str, notation: fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) {
            escaped.push_str(&notation(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn needs_escape(c: char) -> bool {
    let sets_direction =
        matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let is_invisible_separator = matches!(c, '\u{200b}' | '\u{2028}' | '\u{2029}' | '\u{2060}' | '\u{feff}');
    c.is_control() || sets_direction || is_invisible_separator
}

/// Undoes the needless escapes in quoted strings. `Debug` escapes combining marks and joiners, without which Hindi or Thai is unreadable.
fn restore_harmless(text: &str) -> String {
    let mut restored = String::with_capacity(text.len());
    let (mut chars, mut is_quoted) = (text.chars(), false);
    while let Some(c) = chars.next() {
        is_quoted ^= c == '"';
        if !is_quoted || c != '\\' {
            restored.push(c);
        } else if let Some((harmless, rest)) = harmless_escape(chars.as_str()) {
            restored.push(harmless);
            chars = rest.chars();
        } else {
            // An escaped quote does not end the string, and an escaped backslash starts no escape.
            restored.push(c);
            restored.extend(chars.next());
        }
    }
    restored
}

/// Parses `u{HEX}` at the start of `text`, and returns the character and the rest, unless the character must stay escaped.
fn harmless_escape(text: &str) -> Option<(char, &str)> {
    let (hex, rest) = text.strip_prefix("u{")?.split_once('}')?;
    let c = char::from_u32(u32::from_str_radix(hex, 16).ok()?)?;
    (!c.is_ascii() && !needs_escape(c)).then_some((c, rest))
}
