//! The native run-once job. Python's `RunOnce` and `AsyncRunOnce` wrap it.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::lease::Lease;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quorlock::{Begun, Given, bridge};

/// The handle of a core job.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct RunOnce(quorlock::RunOnce);

impl RunOnce {
    pub fn new(core: quorlock::RunOnce) -> RunOnce {
        RunOnce(core)
    }
}

/// Converts a job's result to a pair: `"plain"`, `"json"` or `"not stored"`, and its bytes, its text or `None`.
fn result_to_python(py: Python<'_>, given: Given) -> PyResult<Py<PyAny>> {
    match given {
        Given::Nothing => ("plain", py.None()).into_py_any(py),
        Given::Bytes(bytes) => ("plain", PyBytes::new(py, &bytes)).into_py_any(py),
        Given::Text(text) => ("plain", text).into_py_any(py),
        Given::Json(text) => ("json", text).into_py_any(py),
        Given::NotStored(_) => ("not stored", bridge::RESULT_NOT_STORED).into_py_any(py),
    }
}

#[pymethods]
impl RunOnce {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    /// Returns the same job with a limit on its attempts.
    fn max_attempts(&self, py: Python<'_>, most: Bound<'_, PyAny>) -> PyResult<RunOnce> {
        let most = convert::integer("max_attempts", &most, "at least 1, and below 2^32")?;
        self.0.clone().max_attempts(most).map(RunOnce).map_err(|error| errors::to_python(py, error))
    }

    fn within(&self, lease: &Lease) -> RunOnce {
        RunOnce(self.0.clone().within(&lease.core()))
    }

    /// Returns a lease if the caller must run the job, and otherwise the stored result. For `blocks`, see `quorlock::Lock::inside`.
    fn begin(&self, blocks: Vec<u64>) -> Call {
        let job = self.0.clone().inside(blocks);
        Call::new(async move { job.begin_given().await }, |py, begun| match begun {
            Begun::Ours(lease) => Lease::new(lease).into_py_any(py),
            Begun::Done(done) => result_to_python(py, done),
        })
    }

    /// Stores the result and releases the lease. `kind` and `value` are such a pair. The text of a result that is not stored is the cause.
    fn finish(&self, lease: &Lease, kind: &str, value: Bound<'_, PyAny>) -> PyResult<Call> {
        let (job, lease) = (self.0.clone(), lease.core());
        let given = match (kind, value.cast::<PyBytes>()) {
            ("not stored", _) => Given::NotStored(value.extract()?),
            ("json", _) => Given::Json(value.extract()?),
            (_, Ok(bytes)) => Given::Bytes(bytes.as_bytes().to_vec()),
            _ => value.extract::<Option<String>>()?.map_or(Given::Nothing, Given::Text),
        };
        Ok(Call::new(async move { job.finish_given(&lease, given).await }, |py, ()| Ok(py.None())).unstoppable())
    }

    /// Returns the stored result, or `None` if the job has not run.
    fn result(&self) -> Call {
        let job = self.0.clone();
        Call::new(async move { job.given().await }, |py, done| match done {
            Some(done) => result_to_python(py, done),
            None => Ok(py.None()),
        })
    }

    fn forget(&self) -> Call {
        let job = self.0.clone();
        Call::new(async move { job.forget().await }, |py, ()| Ok(py.None()))
    }
}
