//! Refuses a body that returns its work instead of doing it, as `|_| async { … }` does in a blocking call.
//!
//! A bound cannot exclude futures, so this judges by the name of the output's type. A type that it does not recognize passes.

use crate::error::{Error, Result};
use std::any::type_name;

/// Fails if `T` is or contains a future or a closure. The latter includes lazy iterators and streams.
pub(crate) fn check_output<T>() -> Result<()> {
    let output = type_name::<T>();
    let reason = "is unfinished work, which would not be protected: finish it in the body, or return it inside a struct of your own";
    if is_unfinished_work(output) { Err(Error::invalid("output", output, reason)) } else { Ok(()) }
}

fn is_unfinished_work(name: &str) -> bool {
    // A path that continues after the braces names an ordinary type that is declared inside a closure or an async function.
    name.split("}}").skip(1).any(|rest| !rest.starts_with("::")) || name.contains("dyn core::future::")
}
