//! Converts server replies to Python values.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use quorlock::Value;

pub fn reply(py: Python<'_>, value: Value) -> PyResult<Py<PyAny>> {
    match value {
        Value::Nil => Ok(py.None()),
        Value::Integer(number) => number.into_py_any(py),
        Value::Bytes(bytes) => Ok(PyBytes::new(py, &bytes).into_any().unbind()),
        Value::Array(items) => {
            let items = items.into_iter().map(|item| reply(py, item)).collect::<PyResult<Vec<_>>>()?;
            Ok(PyList::new(py, items)?.into_any().unbind())
        }
    }
}

/// Borrows keys or arguments as the core takes them.
pub fn borrowed<T: std::ops::Deref>(items: &[T]) -> Vec<&T::Target> {
    items.iter().map(T::deref).collect()
}
