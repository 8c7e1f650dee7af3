//! Finds and masks a password that a wrong separator has made part of a host, user, database or path, as in `shop&password=secret`.
//!
//! Such a URL is refused. A message can still meet one in a file's name, or in a ZooKeeper chroot that is written with `%3D`.

/// What a message shows in place of the password.
const MASK: &str = "***";

/// Returns the offset after the first `password=` in `text`, in any of its usual spellings.
pub fn password_start(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    let is_name = |before: &str| ["password", "passwd", "pass", "pwd"].iter().any(|name| before.ends_with(name));
    text.match_indices('=').find(|(at, _)| is_name(text[..*at].trim_end())).map(|(at, _)| at + 1)
}

/// Whether `text` certainly has a password. Unlike [`password_start`], this passes a word such as `bypass=`.
pub(crate) fn has_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.match_indices('=').any(|(at, _)| {
        let word = text[..at].trim_end().rsplit(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        word.ends_with("password") || word.ends_with("passwd") || word == "pass" || word == "pwd"
    })
}

/// Masks all of `value` from its password on, because a password may contain any separator.
pub(crate) fn masked(value: &str) -> String {
    password_start(value).map_or_else(|| value.to_owned(), |start| format!("{}{MASK}", &value[..start]))
}

/// Like [`masked`], for a server's message. If the password is inside quotes, the words after the last quote are kept.
#[cfg(any(feature = "postgresql", feature = "mysql"))]
pub(crate) fn masked_message(message: &str) -> String {
    let (before, rest) = message.split_at(password_start(message).unwrap_or(0));
    let is_open = |quote: &char| before.matches(*quote).count() % 2 == 1;
    let end = ['"', '\''].into_iter().filter(is_open).filter_map(|quote| rest.rfind(quote)).max();
    masked(message) + end.map_or("", |end| &rest[end..])
}

#[cfg(all(test, any(feature = "postgresql", feature = "mysql")))]
mod tests {
    use super::*;

    #[test]
    fn a_message_keeps_its_reason() {
        for (message, expected) in [
            (r#"database "shop" does not exist"#, r#"database "shop" does not exist"#),
            (r#"database "shop&Password=a"b'c" does not exist"#, r#"database "shop&Password=***" does not exist"#),
            ("denied for 'app;pwd=a'b'@'h' (using password: NO)", "denied for 'app;pwd=***' (using password: NO)"),
            (r#"no such database: shop;password=a"b"#, "no such database: shop;password=***"),
            ("Unknown database 'shop;password=cut short", "Unknown database 'shop;password=***"),
        ] {
            assert_eq!(masked_message(message), expected);
        }
    }
}
