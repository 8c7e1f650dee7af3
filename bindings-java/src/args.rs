//! Reads an operation's arguments in order. A value that the core's types cannot represent fails as Invalid, with the parameter's name.

use crate::handles;
use crate::value::Value;
use quorlock::{Error, ErrorKind, Given, LockOptions, Result, Unit, Wait, duration};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub struct Args {
    values: std::vec::IntoIter<Value>,
    /// The Java thread that waits for the call, unless it is asynchronous.
    pub thread: Option<u64>,
    /// The leases whose `run` or `call` that thread is inside.
    pub blocks: Vec<u64>,
}

impl Args {
    pub fn new(request: Option<Value>) -> Result<Args> {
        match request {
            Some(Value::List(values)) => Ok(Args { values: values.into_iter(), thread: None, blocks: Vec::new() }),
            _ => Err(mismatch("request")),
        }
    }

    /// Reads the next argument.
    pub fn get<T: Argument>(&mut self, name: &str) -> Result<T> {
        T::convert(self.values.next().ok_or_else(|| mismatch(name))?, name)
    }

    /// Reads the next argument, the handle of an object that lives as long as its Java object.
    pub fn object<T: Send + Sync + 'static>(&mut self) -> Result<Arc<T>> {
        handles::get(self.get("handle")?).ok_or_else(|| mismatch("handle"))
    }

    /// Reads the arguments of `LockOptions.Values`.
    pub fn lock_options(&mut self) -> Result<LockOptions> {
        Ok(LockOptions {
            ttl: self.get("ttl")?,
            wait: self.get("waitTime")?,
            renew: self.get("renew")?,
            max_hold: self.get("maxHold")?,
            label: self.get("label")?,
        })
    }
}

/// Returns the error for a request that the matching Java code never sends.
pub fn mismatch(what: &str) -> Error {
    Error::new(ErrorKind::Internal, format!("unexpected {what}: the native library does not match the jar"))
}

fn unexpected(value: &Value, name: &str) -> Error {
    match value {
        Value::Null => Error::invalid(name, "null", "must not be null"),
        _ => mismatch(name),
    }
}

/// A type that an argument can have.
pub trait Argument: Sized {
    fn convert(value: Value, name: &str) -> Result<Self>;
}

macro_rules! arguments {
    ($name:ident; $($type:ty { $($pattern:pat => $converted:expr,)+ })*) => {$(
        impl Argument for $type {
            fn convert(value: Value, $name: &str) -> Result<Self> {
                match value {
                    $($pattern => $converted,)+
                    other => Err(unexpected(&other, $name)),
                }
            }
        }
    )*};
}

// A duration arrives as milliseconds, and a time as milliseconds since 1970.
arguments! { name;
    bool { Value::Boolean(value) => Ok(value), }
    f64 { Value::Double(value) => Ok(value), }
    i64 { Value::Long(value) => Ok(value), }
    u32 { Value::Long(value) => value.try_into().map_err(|_| Error::invalid(name, value, "must not be negative")), }
    u64 { Value::Long(value) => value.try_into().map_err(|_| Error::invalid(name, value, "must not be negative")), }
    String {
        Value::String(text) => Ok(text),
        Value::MalformedString(text) => Err(malformed(name, &text)),
    }
    Box<[u8]> {
        Value::Bytes(bytes) => Ok(bytes.into()),
        Value::String(text) => Ok(text.into_bytes().into()),
        Value::MalformedString(text) => Err(malformed(name, &text)),
    }
    Given {
        Value::Bytes(bytes) => Ok(Given::Bytes(bytes)),
        Value::String(text) => Ok(Given::Text(text)),
        Value::MalformedString(_) => Ok(Given::NotStored(Some("it has an unpaired surrogate".to_owned()))),
    }
    Duration { Value::Double(ms) => duration(name, ms, Unit::Milliseconds), }
    Wait {
        Value::Double(f64::INFINITY) => Ok(Wait::Forever),
        Value::Double(ms) => duration(name, ms, Unit::Milliseconds).map(Wait::For),
    }
    SystemTime { Value::Double(ms) => time(name, ms), }
}

/// Replacing the surrogate would give different strings the same name.
fn malformed(name: &str, text: &str) -> Error {
    let is_public = matches!(name, "name" | "names" | "label" | "prefix");
    let shown = if is_public { format!("{text:?}") } else { "(not shown)".to_owned() };
    Error::invalid(name, shown, "has an unpaired surrogate, so it is not valid Unicode")
}

fn time(name: &str, ms: f64) -> Result<SystemTime> {
    let since_epoch = Duration::try_from_secs_f64(ms / 1000.0).ok().map(|_| Duration::from_millis(ms as u64));
    let time = since_epoch.and_then(|since| UNIX_EPOCH.checked_add(since));
    time.ok_or_else(|| Error::invalid(name, format_args!("{ms} ms since 1970"), "must be in the years 2000 to 2999"))
}

impl<T: Argument> Argument for Option<T> {
    fn convert(value: Value, name: &str) -> Result<Self> {
        match value {
            Value::Null => Ok(None),
            value => T::convert(value, name).map(Some),
        }
    }
}

impl<T: Argument> Argument for Vec<T> {
    fn convert(value: Value, name: &str) -> Result<Self> {
        match value {
            Value::List(items) => items.into_iter().map(|item| T::convert(item, name)).collect(),
            other => Err(unexpected(&other, name)),
        }
    }
}
