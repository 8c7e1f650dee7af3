//! A job's result, and its stored form: `FENCE+BYTES`, `0FENCE+TEXT`, `FENCEjJSON`, `FENCE-` for no result, or `FENCE!` for one that could
//! not be stored. A reader that ignores the leading zero gets the text as bytes.

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::events;

/// The maximum size of a stored result, in bytes.
pub const MAX_RESULT_BYTES: usize = 64 * 1024;

/// What a later caller is told of a result that could not be stored.
pub const RESULT_NOT_STORED: &str =
    "its result was not stored: return at most 64 KiB of text, bytes or JSON, or nothing; forget lets it run again";

/// A job's result: a short byte string, or `None`.
pub type JobResult = Option<Vec<u8>>;

/// A job's stored result, with its encoding.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Given {
    /// The job returned nothing.
    #[default]
    Nothing,
    /// Bytes.
    Bytes(Vec<u8>),
    /// A string.
    Text(String),
    /// Any other value, encoded as JSON.
    Json(String),
    /// The job's result could not be stored whole. The caller that ran it may pass the cause, which is logged and not stored.
    NotStored(Option<String>),
}

impl Given {
    /// Returns the bytes of the result of the job `name`.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the result was not stored.
    pub fn into_bytes(self, name: &str) -> Result<JobResult> {
        match self {
            Given::Nothing => Ok(None),
            Given::Bytes(bytes) => Ok(Some(bytes)),
            Given::Text(text) | Given::Json(text) => Ok(Some(text.into_bytes())),
            Given::NotStored(_) => {
                let problem = format_args!(" has already run, but {RESULT_NOT_STORED}");
                Err(Error::about(ErrorKind::Invalid, "job".to_owned(), problem).with_name(name))
            }
        }
    }
}

impl From<JobResult> for Given {
    fn from(result: JobResult) -> Given {
        result.map_or(Given::Nothing, Given::Bytes)
    }
}

/// Returns the stored form of the result of the job `name`.
pub(super) fn encode(name: &str, fence: u64, result: &Given) -> Vec<u8> {
    let (zero, kind, bytes) = match result {
        Given::Nothing => ("", '-', &[][..]),
        Given::Bytes(bytes) => ("", '+', &bytes[..]),
        Given::Text(text) => ("0", '+', text.as_bytes()),
        Given::Json(text) => ("", 'j', text.as_bytes()),
        Given::NotStored(cause) => {
            if let Some(cause) = cause {
                events::warn!(name, cause, "the job's result cannot be stored, so later callers get an error");
            }
            ("", '!', &[][..])
        }
    };
    if bytes.len() > MAX_RESULT_BYTES {
        let cause = format!("it has {} bytes, and the limit is 64 KiB", bytes.len());
        return encode(name, fence, &Given::NotStored(Some(cause)));
    }
    [format!("{zero}{fence}{kind}").as_bytes(), bytes].concat()
}

/// Splits a stored result into its fence and the rest, which is not empty.
pub(super) fn split(stored: &[u8]) -> Option<(u64, &[u8])> {
    let (fence, rest) = stored.split_at(stored.iter().position(|byte| !byte.is_ascii_digit())?);
    Some((str::from_utf8(fence).ok()?.parse().ok()?, rest))
}

/// Returns the run's fence and its result.
pub(super) fn parse(stored: &[u8]) -> Option<(u64, Given)> {
    let (fence, rest) = split(stored)?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let result = match rest.split_first()? {
        (b'-', _) => Some(Given::Nothing),
        (b'+', bytes) if stored.starts_with(b"0") => text(bytes).map(Given::Text),
        (b'+', bytes) => Some(Given::Bytes(bytes.to_vec())),
        (b'j', bytes) => text(bytes).map(Given::Json),
        // That includes an unknown encoding, from a later version.
        _ => None,
    };
    Some((fence, result.unwrap_or(Given::NotStored(None))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_results_are_parsed() {
        assert_eq!(parse(b"17-"), Some((17, Given::Nothing)));
        assert_eq!(parse(b"17+"), Some((17, Given::Bytes(vec![]))));
        assert_eq!(parse(b"17+1+\xff"), Some((17, Given::Bytes(b"1+\xff".to_vec()))));
        assert_eq!(parse(b"17j{}"), Some((17, Given::Json("{}".to_owned()))));
        assert_eq!(parse(b"17?new"), Some((17, Given::NotStored(None))), "of a later version");
        assert_eq!(parse(b"x"), None);
        assert_eq!(parse(b"17"), None);
    }

    #[test]
    fn a_result_is_stored_whole_or_marked() {
        let longest = "x".repeat(MAX_RESULT_BYTES);
        for whole in [
            Given::Nothing,
            Given::Bytes(b"ok".to_vec()),
            Given::Text(String::new()),
            Given::Text(longest.clone()),
            Given::Json("\"ok\"".to_owned()),
        ] {
            assert_eq!(parse(&encode("job", 17, &whole)), Some((17, whole)));
        }
        assert_eq!(encode("job", 17, &Given::Text("é".to_owned())), "017+é".as_bytes());
        for other in [Given::Text(longest + "x"), Given::NotStored(Some("a secret".to_owned()))] {
            assert_eq!(encode("job", 17, &other), b"17!");
        }
    }
}
