//! The shape that the reply to a call must have. A reply of another shape may belong to another request, and then so may every later
//! reply on that connection.

use redis::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Integer,
    /// An array that begins with an integer.
    CodeAndValues,
    /// An integer or an array.
    ScriptResult,
    /// A string or nil.
    OptionalString,
    /// Anything but a push.
    Any,
}

impl Shape {
    pub(crate) fn of_script(file: &str) -> Shape {
        match file.trim_start_matches("shared/").trim_end_matches(".lua") {
            "release" | "check" | "raise" => Shape::Integer,
            "try" | "take_all" | "claim" | "yield" | "extend" | "adopt" => Shape::CodeAndValues,
            _ => Shape::ScriptResult,
        }
    }

    pub(crate) fn of_command(name: &str) -> Shape {
        match name {
            "DEL" | "UNLINK" | "EXISTS" => Shape::Integer,
            "GET" | "SET" | "PING" => Shape::OptionalString,
            _ => Shape::Any,
        }
    }

    pub(super) fn fits(self, reply: &Value) -> bool {
        match (self, reply) {
            (_, Value::Push { .. }) => false,
            (Shape::Any, _) | (Shape::Integer | Shape::ScriptResult, Value::Int(_)) => true,
            (Shape::ScriptResult, Value::Array(_)) => true,
            (Shape::CodeAndValues, Value::Array(values)) => matches!(values.first(), Some(Value::Int(_))),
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
