//! Converts strings and bytes from JavaScript, and server replies to JavaScript.

use napi::bindgen_prelude::{BigInt, Buffer, Either, Either4};
use napi_derive::napi;
use quorlock::Value;

/// A string or bytes from JavaScript, which may change the bytes later.
pub type Bytes<'a> = Either<String, &'a [u8]>;

/// Copies the value.
pub fn bytes(value: Bytes<'_>) -> Vec<u8> {
    match value {
        Either::A(text) => text.into_bytes(),
        Either::B(bytes) => bytes.to_vec(),
    }
}

/// Copies each value.
pub fn byte_strings(value: Vec<Bytes<'_>>) -> Vec<Vec<u8>> {
    value.into_iter().map(bytes).collect()
}

/// Borrows the values in the form that the core takes.
pub fn slices(byte_strings: &[Vec<u8>]) -> Vec<&[u8]> {
    byte_strings.iter().map(Vec::as_slice).collect()
}

/// Converts an integer. JavaScript has already checked that it fits in 64 bits.
pub fn integer(value: &BigInt) -> i64 {
    value.get_i64().0
}

/// A server's reply.
#[napi(transparent)]
pub struct Reply(Option<Either4<f64, BigInt, Buffer, Vec<Reply>>>);

/// Number.MAX_SAFE_INTEGER.
const MAX_SAFE: u64 = (1 << 53) - 1;

impl From<Value> for Reply {
    fn from(value: Value) -> Reply {
        Reply(match value {
            Value::Nil => None,
            Value::Integer(number) if number.unsigned_abs() <= MAX_SAFE => Some(Either4::A(number as f64)),
            Value::Integer(number) => Some(Either4::B(number.into())),
            Value::Bytes(bytes) => Some(Either4::C(bytes.into())),
            Value::Array(items) => Some(Either4::D(items.into_iter().map(Reply::from).collect())),
        })
    }
}
