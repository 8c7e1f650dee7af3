//! The string format in which a lease is exported to another process.

use crate::backend::mode::Mode;
use crate::options::{Caller, LockSettings, MAX_DURATION, Wait};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use std::time::Duration;

/// What another process needs to adopt a lease.
#[derive(Clone, PartialEq)]
pub(crate) struct Export {
    pub name: String,
    /// The secret owner token.
    pub token: String,
    pub mode: Mode,
    pub fence: u64,
    pub ttl: Duration,
    pub renew: bool,
    /// The time that is left of `max_hold`.
    pub max_hold: Option<Duration>,
    pub lock_delay: Duration,
    pub label: String,
}

/// Every export starts with this. The number is the format's version.
const PREFIX: &str = "quorlock1-";

impl Export {
    pub(super) fn encode(&self) -> String {
        let Export { name, token, mode: _, fence, ttl, renew, max_hold, lock_delay, label } = self;
        let (ttl, renew, lock_delay) = (ttl.as_millis(), u8::from(*renew), lock_delay.as_millis());
        // 0 means no `max_hold`, so less than a millisecond is rounded up.
        let max_hold = max_hold.map_or(0, |left| left.as_millis().max(1));
        let text = format!("{token} {fence} {ttl} {renew} {max_hold} {lock_delay} {} {label}{name}", label.len());
        format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(text))
    }

    pub(crate) fn decode(text: &str) -> Option<Export> {
        let text = BASE64_URL_SAFE_NO_PAD.decode(text.trim().strip_prefix(PREFIX)?).ok()?;
        let text = String::from_utf8(text).ok()?;
        let mut parts = text.splitn(8, ' ');
        let token = parts.next()?.to_owned();
        let mode = Mode::from_token(&token)?;
        let fence = parts.next()?.parse().ok()?;
        let mut number = || parts.next()?.parse::<u64>().ok();
        let [ttl, renew, max_hold, lock_delay, label_len] = [number()?, number()?, number()?, number()?, number()?];
        let (label, name) = parts.next()?.split_at_checked(usize::try_from(label_len).ok()?)?;
        Some(Export {
            name: name.to_owned(),
            token,
            mode,
            fence,
            ttl: Duration::from_millis(ttl),
            renew: renew == 1,
            max_hold: Some(max_hold).filter(|left| *left != 0).map(Duration::from_millis),
            lock_delay: Some(Duration::from_millis(lock_delay)).filter(|lock_delay| *lock_delay <= MAX_DURATION)?,
            label: label.to_owned(),
        })
    }

    pub(crate) fn settings(&self) -> LockSettings {
        LockSettings {
            ttl: self.ttl,
            wait: Wait::Forever,
            renew: self.renew,
            // This is not validated, because the remainder may be shorter than a caller could ask for.
            max_hold: self.max_hold,
            label: Some(self.label.clone()).filter(|label| !label.is_empty()),
            lock_delay: self.lock_delay,
            poll_interval: None,
            caller: Caller::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options;
    use proptest::prelude::*;

    fn export(name: &str, label: &str, max_hold: Option<u64>) -> Export {
        Export {
            name: name.to_owned(),
            token: "a".repeat(73),
            mode: Mode::Exclusive,
            fence: 9_007_199_254_740_991,
            ttl: Duration::from_secs(30),
            renew: true,
            max_hold: max_hold.map(Duration::from_millis),
            lock_delay: Duration::ZERO,
            label: label.to_owned(),
        }
    }

    #[test]
    fn an_export_is_short_and_url_safe() {
        let text = export("orders/42", "", None).encode();
        assert!(text.len() < 200, "{text}");
        let mut longest = export(&"n".repeat(options::MAX_NAME_BYTES), &"l".repeat(options::MAX_LABEL_BYTES), None);
        (longest.ttl, longest.max_hold) = (options::MAX_DURATION, Some(options::MAX_DURATION));
        longest.lock_delay = options::MAX_DURATION;
        assert!(longest.encode().len() <= options::MAX_EXPORT_BYTES);
        assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_'), "{text}");
    }

    #[test]
    fn invalid_strings_are_rejected() {
        let text = export("orders/42", "ü x", Some(7)).encode();
        for end in 0..PREFIX.len() + 120 {
            assert!(Export::decode(&text[..end]).is_none(), "{end}");
        }
        for text in ["", "quorlock1-", "quorlock2-AAAA", "é", "{}", &text[1..]] {
            assert!(Export::decode(text).is_none(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn encoding_round_trips(name in ".{1,40}", label in ".{0,20}", max_hold in proptest::option::of(1u64..1000)) {
            let export = export(&name, &label, max_hold);
            prop_assert!(Export::decode(&export.encode()) == Some(export.clone()));
            let pasted = format!(" {}\n", export.encode());
            prop_assert!(Export::decode(&pasted) == Some(export));
        }

        #[test]
        fn decoding_never_panics(text in ".{0,200}") {
            let encoded = format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(&text));
            let _ = (Export::decode(&text), Export::decode(&encoded));
        }
    }
}
