//! Converts Python values to the core's. A wrong type is an Invalid error that names the parameter, like any other wrong value.
//!
//! The Python half passes `...` (Ellipsis) for an omitted argument, because `None` has its own meaning (`wait=None` is no timeout).
//! Where it has none, an option that is `None` counts as omitted too.

mod values;

pub use values::{command_arguments, number, pair, stored, stored_or_none};

use crate::errors;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDelta, PyFloat, PyInt, PyIterator, PyString};
use quorlock::limits::{MAX_KEY_BYTES, MAX_NAMES, MAX_URLS, check_length};
use quorlock::{Error, LockOptions, MAX_LABEL_BYTES, MAX_NAME_BYTES, Unit, Wait};
use std::time::Duration;

/// The exception for a value that `parameter` does not take.
fn invalid_value(parameter: &str, value: &Bound<'_, PyAny>, expected: &str) -> PyErr {
    let shown = value.repr().map_or_else(|_| "?".to_owned(), |text| text.to_string());
    errors::to_python(value.py(), Error::invalid(parameter, shown, format_args!("must be {expected}")))
}

/// Like [`invalid_value`], but shows the type instead of the value, which may be large or secret.
fn invalid_type(parameter: &str, value: &Bound<'_, PyAny>, expected: &str) -> PyErr {
    let shown = value.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string());
    errors::to_python(value.py(), Error::invalid(parameter, shown, format_args!("must be {expected}")))
}

fn is_omitted(value: &Bound<'_, PyAny>) -> bool {
    value.is(value.py().Ellipsis())
}

/// Calls `read` unless the option was omitted or is `None`.
fn unless_omitted<'py, T>(
    value: &Bound<'py, PyAny>,
    read: impl FnOnce(&Bound<'py, PyAny>) -> PyResult<T>,
) -> PyResult<Option<T>> {
    if value.is_none() || is_omitted(value) { Ok(None) } else { read(value).map(Some) }
}

/// Seconds (an int or a float) or a timedelta.
pub fn duration(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let expected = "seconds (an int or a float) or a timedelta";
    if value.is_instance_of::<PyBool>() {
        return Err(invalid_value(parameter, value, expected));
    }
    let seconds = if value.is_instance_of::<PyFloat>() || value.is_instance_of::<PyInt>() {
        // Only an int beyond the largest float fails here.
        value.extract::<f64>().map_err(|_| invalid_value(parameter, value, "at most a year, in seconds"))?
    } else if value.is_instance_of::<PyDelta>() {
        value.call_method0("total_seconds")?.extract()?
    } else {
        return Err(invalid_value(parameter, value, expected));
    };
    quorlock::duration(parameter, seconds, Unit::Seconds).map_err(|error| errors::to_python(value.py(), error))
}

/// A duration, or `None` if it was omitted.
pub fn optional_duration(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    unless_omitted(value, |value| duration(parameter, value))
}

/// A duration or `None`.
pub fn duration_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    if value.is_none() { Ok(None) } else { duration(parameter, value).map(Some) }
}

/// The `wait` option, where `None` means no timeout.
pub fn wait(value: &Bound<'_, PyAny>) -> PyResult<Option<Wait>> {
    if value.is_none() { Ok(Some(Wait::Forever)) } else { Ok(optional_duration("wait", value)?.map(Wait::For)) }
}

/// A timeout that cannot be turned off. `None` is refused, because it would read as no timeout.
pub fn finite_timeout(value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    if is_omitted(value) { Ok(None) } else { duration("timeout", value).map(Some) }
}

/// A lock's options as Python passes them: `ttl`, `wait`, `renew`, `max_hold`, `label`.
pub type Options<'py> = (Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>);

/// The options of a lock.
pub fn lock_options((ttl, wait, renew, max_hold, label): Options<'_>) -> PyResult<LockOptions> {
    Ok(LockOptions {
        ttl: optional_duration("ttl", &ttl)?,
        wait: self::wait(&wait)?,
        renew: optional_bool("renew", &renew)?,
        max_hold: duration_or_none("max_hold", &max_hold)?,
        label: self::label(&label)?,
    })
}

/// A fraction.
pub fn optional_fraction(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    unless_omitted(value, |value| {
        let number =
            !value.is_instance_of::<PyBool>() && (value.is_instance_of::<PyFloat>() || value.is_instance_of::<PyInt>());
        let fraction = if number { value.extract::<f64>().ok() } else { None };
        fraction.ok_or_else(|| invalid_value(parameter, value, "a number"))
    })
}

/// Exactly True or False. Other truthy or falsy values are rejected.
pub fn optional_bool(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<bool>> {
    unless_omitted(value, |value| {
        value.cast::<PyBool>().map(|flag| flag.is_true()).map_err(|_| invalid_value(parameter, value, "True or False"))
    })
}

/// A str.
pub fn text(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<String> {
    text_up_to(parameter, value, usize::MAX)
}

/// A str that is copied only if it has at most `max_bytes`.
pub fn text_up_to(parameter: &str, value: &Bound<'_, PyAny>, max_bytes: usize) -> PyResult<String> {
    let text = value.cast::<PyString>().map_err(|_| invalid_value(parameter, value, "a str"))?;
    // A lone surrogate has no UTF-8 form.
    let text = text.to_str().map_err(|_| invalid_value(parameter, value, "a str without lone surrogates"))?;
    check_length(parameter, text, max_bytes).map_err(|error| errors::to_python(value.py(), error))?;
    Ok(text.to_owned())
}

/// A label or `None`.
pub fn label(value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    if value.is_none() { Ok(None) } else { text_up_to("label", value, MAX_LABEL_BYTES).map(Some) }
}

/// The prefix of a client's keys, or `None` if it was omitted.
pub fn prefix(value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    unless_omitted(value, |value| text_up_to("prefix", value, MAX_NAME_BYTES))
}

/// A str whose value never appears in an error, even if it has the wrong type.
pub fn secret(parameter: &str, value: &Bound<'_, PyAny>, expected: &str) -> PyResult<String> {
    let text = value.cast::<PyString>().ok().and_then(|text| text.to_str().ok());
    text.map(str::to_owned).ok_or_else(|| invalid_type(parameter, value, expected))
}

/// A user name, a password or `None`.
pub fn secret_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    let expected = if value.is_callable() { "a str; pass a function as credentials" } else { "a str" };
    if value.is_none() { Ok(None) } else { secret(parameter, value, expected).map(Some) }
}

/// A path or `None`.
pub fn path_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<std::path::PathBuf>> {
    value.extract().map_err(|_| invalid_type(parameter, value, "a path (a str or an os.PathLike)"))
}

/// A str or `None`.
pub fn text_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    if value.is_none() { Ok(None) } else { text(parameter, value).map(Some) }
}

/// A certificate or a key: a path (a str or an `os.PathLike`), PEM data (a str or bytes), or `None`.
pub fn pem_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    let expected = "a path (a str or an os.PathLike), or PEM data (a str or bytes)";
    if value.is_none() {
        return Ok(None);
    }
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(Some(String::from_utf8_lossy(bytes.as_bytes()).into_owned()));
    }
    let path = value.call_method0("__fspath__").unwrap_or_else(|_| value.clone());
    secret(parameter, &path, expected).map(Some)
}

/// Converts a URL object to a str. `urllib.parse` has `geturl`; the URLs of pydantic, yarl and httpx have a `scheme`, and support `str()`.
fn url<'py>(value: &Bound<'py, PyAny>) -> Bound<'py, PyAny> {
    let text = value.call_method0("geturl").or_else(|error| match value.hasattr("scheme") {
        Ok(true) => value.str().map(Bound::into_any),
        _ => Err(error),
    });
    text.unwrap_or_else(|_| value.clone())
}

/// Iterates over a collection. An asyncio future is refused, because a finished one would pass for an empty collection.
fn items<'py>(parameter: &str, value: &Bound<'py, PyAny>, expected: &str) -> PyResult<Bound<'py, PyIterator>> {
    let is_future = value.get_type().hasattr("add_done_callback")?;
    value.try_iter().ok().filter(|_| !is_future).ok_or_else(|| invalid_type(parameter, value, expected))
}

/// One URL or an iterable of URLs. Each is a str or a URL object.
pub fn urls(value: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    let expected = "a URL (a str) or a list of URLs";
    let one = url(value);
    if one.is_instance_of::<PyString>() {
        return Ok(vec![secret("urls", &one, expected)?]);
    }
    let urls = items("urls", value, expected)?;
    urls.take(MAX_URLS + 1)
        .enumerate()
        .map(|(i, each)| secret(&format!("urls[{i}]"), &url(&each?), "a URL (a str)"))
        .collect()
}

/// One str, or an iterable of str. This reads at most `max + 1` items, so that the core can refuse the excess.
fn texts(parameter: &str, value: &Bound<'_, PyAny>, max: usize, max_bytes: usize) -> PyResult<Vec<String>> {
    if value.is_instance_of::<PyString>() {
        return Ok(vec![text_up_to(parameter, value, max_bytes)?]);
    }
    let texts = items(parameter, value, "a str or a list of str")?;
    texts.take(max + 1).map(|each| text_up_to(parameter, &each?, max_bytes)).collect()
}

/// The names of locks or jobs.
pub fn names(value: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    texts("names", value, MAX_NAMES, MAX_NAME_BYTES)
}

/// The keys of an atomic update that takes up to `max`.
pub fn keys(value: &Bound<'_, PyAny>, max: usize) -> PyResult<Vec<String>> {
    texts("keys", value, max, MAX_KEY_BYTES)
}

/// An int that fits in `T`.
pub fn integer<'py, T>(parameter: &str, value: &Bound<'py, PyAny>, expected: &str) -> PyResult<T>
where
    T: for<'a> FromPyObject<'a, 'py>,
{
    if value.is_instance_of::<PyBool>() || !value.is_instance_of::<PyInt>() {
        return Err(invalid_value(parameter, value, "an int"));
    }
    value.extract().map_err(|_| invalid_value(parameter, value, expected))
}

/// A positive int, or `None` for the core's default.
pub fn count_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<u32>> {
    if value.is_none() { Ok(None) } else { integer(parameter, value, "at least 1, and below 2^32").map(Some) }
}

/// A non-negative int, or `None` if it was omitted.
pub fn optional_count(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<u32>> {
    unless_omitted(value, |value| integer(parameter, value, "zero or more, and below 2^32"))
}

/// A 64-bit integer.
pub fn int64(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<i64> {
    integer(parameter, value, "a 64-bit int")
}

/// The initial value and TTL of a missing counter, or `None` if the counter is not to be created.
pub fn start(start: &Bound<'_, PyAny>, ttl: &Bound<'_, PyAny>) -> PyResult<Option<(i64, Option<Duration>)>> {
    if start.is_none() {
        return if ttl.is_none() { Ok(None) } else { Err(invalid_value("ttl", ttl, "given together with start")) };
    }
    Ok(Some((int64("start", start)?, duration_or_none("ttl", ttl)?)))
}

/// A number of rate-limit tokens.
pub fn tokens(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<u64> {
    integer(parameter, value, "from 0 to 2^32")
}

/// A fencing token.
pub fn fence(value: &Bound<'_, PyAny>) -> PyResult<u64> {
    integer("fence", value, "from 1 to 2^53 - 1")
}
