//! A reply of a server to a command or script that the caller chose.

use redis::Value as Raw;

/// A server's reply to a command or script supplied by the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A null reply, such as for a missing key.
    Nil,
    /// A 64-bit integer.
    Integer(i64),
    /// A string or binary data. Status replies such as `OK`, and floating-point numbers in the server's format, are
    /// also returned this way.
    Bytes(Vec<u8>),
    /// An array. A map is flattened to key, value, key, value.
    Array(Vec<Value>),
}

impl Value {
    /// Returns the bytes of a [`Value::Bytes`], or `None` for other variants.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Returns the integer of a [`Value::Integer`], or `None` for other variants.
    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Value::Integer(number) => Some(*number),
            _ => None,
        }
    }

    /// Reads a reply; or gives the error that is in it.
    pub(crate) fn read(raw: Raw) -> Result<Value, redis::RedisError> {
        let list = |items: Vec<Raw>| items.into_iter().map(Value::read).collect::<Result<_, _>>().map(Value::Array);
        Ok(match raw {
            Raw::Nil => Value::Nil,
            Raw::Int(number) => Value::Integer(number),
            Raw::Boolean(yes) => Value::Integer(yes.into()),
            Raw::BulkString(bytes) => Value::Bytes(bytes),
            Raw::SimpleString(text) => Value::Bytes(text.into_bytes()),
            Raw::VerbatimString { text, .. } => Value::Bytes(text.into_bytes()),
            Raw::Okay => Value::Bytes(b"OK".to_vec()),
            Raw::BigNumber(digits) => Value::Bytes(digits),
            Raw::Double(number) => Value::Bytes(number.to_string().into_bytes()),
            Raw::Array(items) | Raw::Set(items) => list(items)?,
            Raw::Map(pairs) => list(pairs.into_iter().flat_map(|(key, value)| [key, value]).collect())?,
            Raw::Attribute { data, .. } => Value::read(*data)?,
            Raw::ServerError(error) => return Err(error.into()),
            other => Value::Bytes(format!("{other:?}").into_bytes()),
        })
    }
}
