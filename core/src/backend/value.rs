//! The reply to a command or script that the caller supplied.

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
}
