//! The native half of the Java package. It converts arguments, calls the core, and converts the result.
//!
//! Java calls one JNI function with the name of an operation and its arguments, and gets the result. Both are byte arrays ([`value`]),
//! because each JNI access to an object costs more than copying them. An operation that waits only starts here, and Java fetches its
//! result later ([`events`]).
//!
//! Native code never calls Java. A thread that enters the JVM stops during garbage collection, which would stop the renewals too.

mod args;
mod atomic;
mod calls;
mod client;
mod credentials;
mod election;
mod error;
mod events;
mod fence_gate;
mod flight;
mod handles;
mod inspect;
mod lease;
mod lock;
mod operations;
mod rate_limit;
mod run_once;
mod scheduled;
mod sql;
mod stats;
mod value;

use jni::EnvUnowned;
use jni::errors::{Error, JniError, ThrowRuntimeExAndDefault};
use jni::objects::{JByteArray, JClass};
use std::panic::catch_unwind;
use value::Value;

/// Implements `Native.invoke`.
///
/// A success without a value is null, so a full Java heap cannot hide that a call has started. If there is no memory for another result,
/// this returns `request`.
#[allow(unsafe_code, reason = "the JVM finds the function by its name")]
#[unsafe(no_mangle)]
pub extern "system" fn Java_quorlock_Native_invoke<'local>(
    mut env: EnvUnowned<'local>,
    _: JClass<'local>,
    request: JByteArray<'local>,
) -> JByteArray<'local> {
    env.with_env(|env| {
        let bytes = env.convert_byte_array(&request)?;
        match invoke(&bytes) {
            Ok(Value::Null) => Ok(JByteArray::default()),
            result => match env.byte_array_from_slice(&Value::from(result).encode()) {
                Err(Error::JniCall(JniError::NoMemory)) => Ok(request),
                array => array,
            },
        }
    })
    .resolve::<ThrowRuntimeExAndDefault>()
}

/// Implements `Native.startAndWait`: returns the result of call `id`, or null if it will arrive as an event.
///
/// The caller reads its own reply, which saves the switch from the dispatcher's thread.
#[allow(unsafe_code, reason = "the JVM finds the function by its name")]
#[unsafe(no_mangle)]
pub extern "system" fn Java_quorlock_Native_startAndWait<'local>(
    mut env: EnvUnowned<'local>,
    _: JClass<'local>,
    id: i64,
    request: JByteArray<'local>,
) -> JByteArray<'local> {
    env.with_env(|env| {
        let bytes = env.convert_byte_array(&request)?;
        let Some(result) = calls::run(id as u64, || invoke(&bytes)) else { return Ok(JByteArray::default()) };
        match env.byte_array_from_slice(&result.encode()) {
            // The dispatcher retries until the heap has room.
            Err(Error::JniCall(JniError::NoMemory)) => {
                calls::push_result(id as u64, result);
                Ok(JByteArray::default())
            }
            array => array,
        }
    })
    .resolve::<ThrowRuntimeExAndDefault>()
}

fn invoke(request: &[u8]) -> quorlock::Result<Value> {
    catch_unwind(|| operations::invoke(args::Args::new(Value::decode(request))?))
        .unwrap_or_else(|_| Err(quorlock::bridge::panic_error()))
}
