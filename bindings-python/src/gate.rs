//! The native gate. Python's `FenceGate` wraps it.

use crate::convert;
use crate::errors;
use pyo3::prelude::*;

/// The handle of a core gate.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct FenceGate(quorlock::FenceGate);

#[pymethods]
impl FenceGate {
    #[new]
    fn new(py: Python<'_>, capacity: Bound<'_, PyAny>) -> PyResult<FenceGate> {
        let capacity = convert::integer("capacity", &capacity, "at least 1")?;
        quorlock::FenceGate::new(capacity).map(FenceGate).map_err(|error| errors::to_python(py, error))
    }

    fn admit(&self, py: Python<'_>, resource: Bound<'_, PyAny>, fence: Bound<'_, PyAny>) -> PyResult<()> {
        let (resource, fence) = (convert::text("resource", &resource)?, convert::fence(&fence)?);
        self.0.admit(&resource, fence).map_err(|error| errors::to_python(py, error))
    }
}
