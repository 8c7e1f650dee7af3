//! The shape that the reply to a call must have. A reply of another shape may belong to another request, and then so may every later
//! reply on that connection.

use super::list_reply;
use redis::Value;

/// A fence is a time in µs since 1970, so it is at least this. A result code or a count of keys is less.
pub(super) const MIN_FENCE: i64 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// An integer below [`MIN_FENCE`].
    Code,
    /// An array that begins with an integer.
    CodeAndValues,
    /// The same, or a fence alone.
    FenceOrValues,
    /// An integer or an array.
    ScriptResult,
    /// A string or nil.
    OptionalString,
    /// The replies to a [list](super::list) of this many calls.
    List(usize),
    /// Anything but a push.
    Any,
}

impl Shape {
    pub(crate) fn of_command(name: &str) -> Shape {
        match name {
            "DEL" | "UNLINK" | "EXISTS" => Shape::Code,
            "GET" | "SET" | "PING" => Shape::OptionalString,
            _ => Shape::Any,
        }
    }

    pub(super) fn fits(self, reply: &Value) -> bool {
        match (self, reply) {
            (_, Value::Push { .. }) => false,
            (Shape::Any, _) | (Shape::ScriptResult, Value::Int(_) | Value::Array(_)) => true,
            (Shape::Code, Value::Int(..MIN_FENCE)) | (Shape::FenceOrValues, Value::Int(MIN_FENCE..)) => true,
            (Shape::CodeAndValues | Shape::FenceOrValues, Value::Array(values)) => {
                matches!(values.first(), Some(Value::Int(_)))
            }
            (Shape::List(count), Value::Array(values)) => list_reply::count(values) == Some(count),
            (Shape::OptionalString, Value::Nil | Value::Okay | Value::SimpleString(_) | Value::BulkString(_)) => true,
            _ => false,
        }
    }
}

/// Names the type of a reply. Its content may be another request's owner token, so it is left out.
pub(super) fn describe(reply: &Value) -> &'static str {
    match reply {
        Value::Nil => "nil",
        Value::Int(_) => "an integer",
        Value::Array(_) => "an array",
        Value::Push { .. } => "a push message",
        Value::Okay | Value::SimpleString(_) | Value::BulkString(_) | Value::VerbatimString { .. } => "a string",
        _ => "another type",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replies_to_an_acquire_and_a_release_cannot_be_confused() {
        let [acquire, release] = [Shape::FenceOrValues, Shape::Code];
        let fence = Value::Int(1_798_523_275_097_012);
        for reply in [Value::Array(vec![Value::Int(1), fence.clone()]), Value::Array(vec![Value::Int(0)]), fence] {
            assert!(acquire.fits(&reply) && !release.fits(&reply), "{reply:?}");
        }
        for reply in [0, 1].map(Value::Int) {
            assert!(release.fits(&reply) && !acquire.fits(&reply), "{reply:?}");
        }
    }
}
