//! Converts the values and arguments of atomic updates to bytes.

use super::{invalid_type, items};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyFloat, PyInt, PyList, PyString};
use quorlock::limits::MAX_ARGUMENTS;

/// Bytes, or a str as UTF-8. Another type arrives only as the argument of a command, which may also be a number.
fn bytes(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(bytes.as_bytes().to_vec());
    }
    let text =
        value.cast::<PyString>().map_err(|_| invalid_type(parameter, value, "bytes, a str, an int or a float"))?;
    let text = text.to_str().map_err(|_| invalid_type(parameter, value, "a str without lone surrogates"))?;
    Ok(text.as_bytes().to_vec())
}

/// A value to store: like [`bytes`], or an int in decimal. A float is refused, because languages format it differently.
pub fn stored(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    if value.is_instance_of::<PyInt>() && !value.is_instance_of::<PyBool>() {
        number(parameter, value)
    } else if value.is_instance_of::<PyBytes>() || value.is_instance_of::<PyString>() {
        bytes(parameter, value)
    } else {
        Err(invalid_type(parameter, value, "bytes, a str or an int"))
    }
}

/// Like [`stored`], or `None` for an absent value.
pub fn stored_or_none(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<Vec<u8>>> {
    if value.is_none() { Ok(None) } else { stored(parameter, value).map(Some) }
}

/// Formats an int or a float for the server, as Python's `repr` does.
pub fn number(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    let kind = if value.is_instance_of::<PyFloat>() {
        value.py().get_type::<PyFloat>()
    } else if value.is_instance_of::<PyInt>() && !value.is_instance_of::<PyBool>() {
        value.py().get_type::<PyInt>()
    } else {
        return Err(invalid_type(parameter, value, "an int or a float"));
    };
    // Use the base type's `__repr__`, because a subclass may override it.
    let text: String = kind.call_method1("__repr__", (value,))?.extract()?;
    Ok(text.into_bytes())
}

/// One argument of a command.
fn command_argument(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    let is_number = value.is_instance_of::<PyInt>() || value.is_instance_of::<PyFloat>();
    if is_number { number(parameter, value) } else { bytes(parameter, value) }
}

/// The arguments of a command or a script.
pub fn command_arguments(parameter: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<Vec<u8>>> {
    let expected = "a list of bytes, str, int or float";
    if value.is_instance_of::<PyString>() || value.is_instance_of::<PyBytes>() {
        return Err(invalid_type(parameter, value, expected));
    }
    let words = items(parameter, value, expected)?;
    words.take(MAX_ARGUMENTS + 1).map(|each| command_argument(parameter, &each?)).collect()
}

/// Two values: a tuple or a list.
pub fn pair<'py>(parameter: &str, value: &Bound<'py, PyAny>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyAny>)> {
    let pair = match value.cast::<PyList>() {
        Ok(list) => list.to_tuple().extract(),
        Err(_) => value.extract(),
    };
    pair.map_err(|_| invalid_type(parameter, value, "pairs (tuples of two items)"))
}
