//! A server's reply, as a tree that C code can traverse.

use crate::error::boundary;
use crate::ffi::required;
use core_::{Error, Result, Value};
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::ptr;

/// The reply to a command or script. It is immutable, and valid until it is freed.
pub struct quorlock_value(Content);

enum Content {
    Nil,
    Integer(i64),
    /// The bytes, followed by a NUL that is not part of the value.
    Bytes(Vec<u8>),
    Array(Vec<quorlock_value>),
}

/// The type of a quorlock_value.
#[repr(i32)]
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum quorlock_type {
    /// No such key or field.
    #[default]
    QUORLOCK_TYPE_NIL = 0,
    /// A 64-bit integer. GET always returns bytes, even for a number.
    QUORLOCK_TYPE_INTEGER = 1,
    /// A string or binary data. Status replies such as OK and floating-point numbers also have this type.
    QUORLOCK_TYPE_BYTES = 2,
    /// An array of values. A map is a flat array of keys and values.
    QUORLOCK_TYPE_ARRAY = 3,
}
use quorlock_type::*;

impl From<Value> for quorlock_value {
    fn from(value: Value) -> quorlock_value {
        quorlock_value(match value {
            Value::Nil => Content::Nil,
            Value::Integer(number) => Content::Integer(number),
            Value::Bytes(mut bytes) => {
                bytes.push(0);
                Content::Bytes(bytes)
            }
            Value::Array(items) => Content::Array(items.into_iter().map(quorlock_value::from).collect()),
        })
    }
}

impl quorlock_value {
    fn kind(&self) -> quorlock_type {
        match self.0 {
            Content::Nil => QUORLOCK_TYPE_NIL,
            Content::Integer(_) => QUORLOCK_TYPE_INTEGER,
            Content::Bytes(_) => QUORLOCK_TYPE_BYTES,
            Content::Array(_) => QUORLOCK_TYPE_ARRAY,
        }
    }

    /// Returns the Invalid error for a value that is not of the `wanted` type.
    fn type_error(&self, wanted: &str) -> Error {
        let is = match self.kind() {
            QUORLOCK_TYPE_NIL => "nil",
            QUORLOCK_TYPE_INTEGER => "an integer",
            QUORLOCK_TYPE_BYTES => "bytes",
            QUORLOCK_TYPE_ARRAY => "an array",
        };
        Error::invalid("value", is, format_args!("is not {wanted}"))
    }

    fn items(&self) -> Result<&[quorlock_value]> {
        match &self.0 {
            Content::Array(items) => Ok(items),
            _ => Err(self.type_error("an array")),
        }
    }
}

/// Returns the value's type, or QUORLOCK_TYPE_NIL for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_type(value: Option<&quorlock_value>) -> quorlock_type {
    boundary((), || Ok(required("value", value)?.kind()))
}

/// Returns the value as an integer. For another type, it returns 0 and sets the last error to QUORLOCK_INVALID.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_integer(value: Option<&quorlock_value>) -> i64 {
    boundary((), || {
        let value = required("value", value)?;
        match value.0 {
            Content::Integer(number) => Ok(number),
            _ => Err(value.type_error("an integer")),
        }
    })
}

/// Returns the value's bytes, and stores their length in `len`, which may be NULL. They are NUL-terminated, may contain NULs,
/// and are valid as long as the value. For another type, it returns NULL and 0, and sets the last error to QUORLOCK_INVALID.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_bytes(
    value: Option<&quorlock_value>,
    len: Option<&mut MaybeUninit<usize>>,
) -> *const c_char {
    boundary((), || {
        let mut ignored = MaybeUninit::uninit();
        let len = len.unwrap_or(&mut ignored).write(0);
        let value = required("value", value)?;
        match &value.0 {
            Content::Bytes(bytes) => {
                *len = bytes.len() - 1;
                Ok(bytes.as_ptr().cast())
            }
            _ => Err(value.type_error("bytes")),
        }
    })
}

/// Returns the length of an array. For another type, it returns 0 and sets the last error to QUORLOCK_INVALID.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_count(value: Option<&quorlock_value>) -> usize {
    boundary((), || Ok(required("value", value)?.items()?.len()))
}

/// Returns the array's item at `index` (from 0). The array owns it, so do not free it. If there is no such item, it returns
/// NULL and sets the last error to QUORLOCK_INVALID.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_item(value: Option<&quorlock_value>, index: usize) -> *const quorlock_value {
    boundary((), || {
        let items = required("value", value)?.items()?;
        let outside = || Error::invalid("index", index, format_args!("there are {} items", items.len()));
        items.get(index).map(ptr::from_ref).ok_or_else(outside)
    })
}

/// Frees the value with all its items.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_value_free(value: Option<Box<quorlock_value>>) {
    boundary((), || {
        drop(value);
        Ok(())
    })
}
