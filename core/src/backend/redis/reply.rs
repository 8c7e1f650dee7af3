//! A successful reply from Redis, and access to its elements.

use super::reply_shape::MIN_FENCE;
use crate::error::backend::BackendError;
use redis::Value;
use std::time::Duration;

/// The reply to a call. Our scripts return an integer, or an array of integers, strings and nils.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Reply {
    pub value: Value,
    /// The call was sent more than once, so it may have run more than once.
    pub resent: bool,
    /// How long the call waited for a grace period before it was first sent.
    pub held_back: Duration,
}

impl Reply {
    pub(crate) fn new(value: Value) -> Reply {
        Reply { value, resent: false, held_back: Duration::ZERO }
    }

    /// Returns an element of an array. Any other value is treated as an array of one.
    fn at(&self, index: usize) -> Option<&Value> {
        match &self.value {
            Value::Array(items) => items.get(index),
            single => (index == 0).then_some(single),
        }
    }

    /// Returns a script's result code, which is its first element. If that is no integer, returns a code that no script uses.
    pub(crate) fn code(&self) -> i64 {
        self.integer(0).unwrap_or(i64::MIN)
    }

    /// Whether a call that can grant or extend a lock, or update a key, has done so.
    pub(crate) fn is_success(&self) -> bool {
        matches!(self.code(), 1 | MIN_FENCE..) || self.value == Value::Okay
    }

    pub(crate) fn integer(&self, index: usize) -> Option<i64> {
        if let Value::Int(number) = self.at(index)? { Some(*number) } else { None }
    }

    pub(crate) fn unsigned(&self, index: usize) -> Option<u64> {
        self.integer(index)?.try_into().ok()
    }

    /// Returns the string at `index`, with invalid UTF-8 replaced.
    pub(crate) fn text(&self, index: usize) -> Option<String> {
        let Value::BulkString(bytes) = self.at(index)? else { return None };
        Some(String::from_utf8_lossy(bytes).into_owned())
    }
}

impl BackendError {
    pub(crate) fn unexpected(reply: &Reply) -> BackendError {
        BackendError::outcome_unknown(format!("unexpected reply {:?}", reply.value))
    }
}

/// Returns a reply that is a UTF-8 string.
pub(super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::SimpleString(text) | Value::VerbatimString { text, .. } => Some(text.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::errors::Outcome;

    #[test]
    fn reads_integers_strings_and_nils() {
        let items = vec![Value::Int(7), Value::BulkString(b"f\xffx".to_vec()), Value::Nil];
        let Outcome::Value(value) = Outcome::of(Ok(Value::Array(items))) else { panic!("not read") };
        let reply = Reply::new(value);
        assert_eq!((reply.code(), reply.integer(0), reply.text(0)), (7, Some(7), None));
        assert_eq!((reply.integer(1), reply.text(1)), (None, Some("f\u{fffd}x".to_owned())));
        assert_eq!((reply.integer(2), reply.text(2)), (None, None));
        assert_eq!((reply.integer(3), reply.text(3)), (None, None));
    }

    #[test]
    fn a_reply_without_an_integer_has_no_result_code() {
        for value in
            [Value::Array(vec![]), Value::Array(vec![Value::Nil]), Value::Nil, Value::BulkString(b"1".to_vec())]
        {
            assert!(![1, 0, -1].contains(&Reply::new(value).code()));
        }
        assert_eq!(Reply::new(Value::Int(7)).code(), 7, "a lone number");
    }
}
