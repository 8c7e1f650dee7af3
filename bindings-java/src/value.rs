//! The values that cross to and from Java, and their encoding: a tag and its big-endian content. `Wire.java` is the other side.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const NULL: u8 = 0;
const BOOLEAN: u8 = 1;
const LONG: u8 = 2;
const DOUBLE: u8 = 3;
const STRING: u8 = 4;
const BYTES: u8 = 5;
const LIST: u8 = 6;
const MALFORMED_STRING: u8 = 7;
const HANDLE: u8 = 8;

pub enum Value {
    Null,
    Boolean(bool),
    Long(i64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    /// A Java string with an unpaired surrogate, which `?` replaces here.
    MalformedString(String),
    /// The number of a new object, which Java must free.
    Handle(u64),
    /// The result of [`Value::encode`], which Java receives as the value itself.
    Encoded(Arc<Vec<u8>>),
}

/// Builds a [`Value::List`] from values of different types.
macro_rules! list {
    ($($item:expr),* $(,)?) => { $crate::value::Value::List(vec![$($item.into()),*]) };
}
pub(crate) use list;

impl Value {
    /// Returns `None` if `bytes` are not an encoded value.
    pub fn decode(mut bytes: &[u8]) -> Option<Value> {
        Value::read(&mut bytes)
    }

    fn read(input: &mut &[u8]) -> Option<Value> {
        fn array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
            input.split_off(..N)?.try_into().ok()
        }
        let length = |input: &mut &[u8]| Some(u32::from_be_bytes(array(input)?) as usize);
        let bytes = |input: &mut &[u8]| length(input).and_then(|n| input.split_off(..n)).map(<[u8]>::to_vec);
        Some(match *input.split_off_first()? {
            NULL => Value::Null,
            BOOLEAN => Value::Boolean(*input.split_off_first()? != 0),
            LONG => Value::Long(i64::from_be_bytes(array(input)?)),
            DOUBLE => Value::Double(f64::from_be_bytes(array(input)?)),
            STRING => Value::String(String::from_utf8(bytes(input)?).ok()?),
            MALFORMED_STRING => Value::MalformedString(String::from_utf8(bytes(input)?).ok()?),
            BYTES => Value::Bytes(bytes(input)?),
            LIST => {
                let count = length(input).filter(|count| *count <= input.len())?;
                let mut items = Vec::with_capacity(count);
                for _ in 0..count {
                    items.push(Value::read(input)?);
                }
                Value::List(items)
            }
            _ => return None,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::with_capacity(self.max_encoded_size());
        self.write(&mut output);
        output
    }

    fn max_encoded_size(&self) -> usize {
        const TAG_AND_NUMBER: usize = 9;
        TAG_AND_NUMBER
            + match self {
                Value::Null | Value::Boolean(_) | Value::Long(_) | Value::Double(_) | Value::Handle(_) => 0,
                Value::String(text) | Value::MalformedString(text) => text.len(),
                Value::Bytes(bytes) => bytes.len(),
                Value::Encoded(bytes) => bytes.len(),
                Value::List(items) => items.iter().map(Value::max_encoded_size).sum(),
            }
    }

    fn write(&self, output: &mut Vec<u8>) {
        let mut put = |tag, head: &[u8], rest: &[u8]| {
            output.push(tag);
            output.extend_from_slice(head);
            output.extend_from_slice(rest);
        };
        let length = |n: usize| (n as u32).to_be_bytes();
        match self {
            Value::Null => put(NULL, &[], &[]),
            Value::Boolean(value) => put(BOOLEAN, &[u8::from(*value)], &[]),
            Value::Long(value) => put(LONG, &value.to_be_bytes(), &[]),
            Value::Handle(id) => put(HANDLE, &id.to_be_bytes(), &[]),
            Value::Double(value) => put(DOUBLE, &value.to_be_bytes(), &[]),
            Value::String(text) | Value::MalformedString(text) => put(STRING, &length(text.len()), text.as_bytes()),
            Value::Bytes(bytes) => put(BYTES, &length(bytes.len()), bytes),
            Value::Encoded(bytes) => output.extend_from_slice(bytes),
            Value::List(items) => {
                put(LIST, &length(items.len()), &[]);
                items.iter().for_each(|item| item.write(output));
            }
        }
    }
}

macro_rules! conversions {
    ($($type:ty => |$value:pat_param| $converted:expr,)*) => {$(
        impl From<$type> for Value {
            fn from($value: $type) -> Value {
                $converted
            }
        }
    )*};
}

// A duration is sent as nanoseconds, and a time as milliseconds since 1970.
conversions! {
    () => |()| Value::Null,
    bool => |value| Value::Boolean(value),
    i32 => |value| Value::Long(value.into()),
    i64 => |value| Value::Long(value),
    u32 => |value| Value::Long(value.into()),
    u64 => |value| Value::Long(value.try_into().unwrap_or(i64::MAX)),
    String => |value| Value::String(value),
    &str => |value| Value::String(value.to_owned()),
    Duration => |value| Value::Long(value.as_nanos().try_into().unwrap_or(i64::MAX)),
    SystemTime => |value| (value.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64).into(),
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Value {
        value.map_or(Value::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Value {
        items.into_iter().collect()
    }
}

impl<T: Into<Value>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Value {
        Value::List(items.into_iter().map(Into::into).collect())
    }
}
