//! A job's result, and its stored form: `FENCE+BYTES`, `FENCEjJSON`, or `FENCE-` for no result.

use crate::runtime::events;

/// The maximum size of a stored result, in bytes.
pub const MAX_RESULT_BYTES: usize = 64 * 1024;

/// A job's result: a short byte string, or `None`.
pub type JobResult = Option<Vec<u8>>;

/// A job's stored result, with its encoding.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Given {
    /// The job returned nothing, or its result could not be stored.
    #[default]
    Nothing,
    /// Bytes, or a UTF-8 string.
    Bytes(Vec<u8>),
    /// Any other value, encoded as JSON.
    Json(String),
}

impl From<Given> for JobResult {
    fn from(result: Given) -> JobResult {
        match result {
            Given::Nothing => None,
            Given::Bytes(bytes) => Some(bytes),
            Given::Json(text) => Some(text.into_bytes()),
        }
    }
}

impl From<JobResult> for Given {
    fn from(result: JobResult) -> Given {
        result.map_or(Given::Nothing, Given::Bytes)
    }
}

/// Returns the stored form of the result of the job `name`. A result that is too large is dropped with a warning.
pub(super) fn encode(name: &str, fence: u64, result: Given) -> Vec<u8> {
    let (mut kind, mut bytes) = match result {
        Given::Nothing => (b'-', vec![]),
        Given::Bytes(bytes) => (b'+', bytes),
        Given::Json(text) => (b'j', text.into_bytes()),
    };
    if bytes.len() > MAX_RESULT_BYTES {
        events::warn!(name, size = bytes.len(), "the job's result exceeds 64 KiB and is not kept");
        (kind, bytes) = (b'-', vec![]);
    }
    [fence.to_string().as_bytes(), &[kind], &bytes].concat()
}

/// Splits a stored result into its fence and the rest, which is not empty.
pub(super) fn split(stored: &[u8]) -> Option<(u64, &[u8])> {
    let (fence, rest) = stored.split_at(stored.iter().position(|byte| !byte.is_ascii_digit())?);
    Some((str::from_utf8(fence).ok()?.parse().ok()?, rest))
}

/// Returns the run's fence and its result.
pub(super) fn parse(stored: &[u8]) -> Option<(u64, Given)> {
    let (fence, rest) = split(stored)?;
    let result = match rest.split_first()? {
        (b'+', bytes) => Given::Bytes(bytes.to_vec()),
        (b'j', text) => String::from_utf8(text.to_vec()).map_or(Given::Nothing, Given::Json),
        // An unknown encoding, from a later version, also counts as no result.
        _ => Given::Nothing,
    };
    Some((fence, result))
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
        assert_eq!(parse(b"17?new"), Some((17, Given::Nothing)), "of a later version");
        assert_eq!(parse(b"x"), None);
        assert_eq!(parse(b"17"), None);
    }
}
