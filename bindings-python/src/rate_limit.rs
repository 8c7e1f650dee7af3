//! The native rate limit. Python's `RateLimit` and `AsyncRateLimit` wrap it.

use crate::call::Call;
use crate::convert;
use crate::errors;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::{Decision, Wait};

/// The handle of a core rate limit.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct RateLimit(quorlock::RateLimit);

impl RateLimit {
    pub fn new(core: quorlock::RateLimit) -> RateLimit {
        RateLimit(core)
    }
}

/// Converts a decision to a tuple, with durations in seconds.
fn decision(py: Python<'_>, result: Decision) -> PyResult<Py<PyAny>> {
    let (retry_after, full_after) = (result.retry_after.as_secs_f64(), result.full_after.as_secs_f64());
    (result.allowed, result.remaining, retry_after, full_after, result.limit).into_py_any(py)
}

#[pymethods]
impl RateLimit {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    fn take_local(&self, py: Python<'_>, n: Bound<'_, PyAny>) -> PyResult<Option<Py<PyAny>>> {
        self.0.take_local(convert::tokens("n", &n)?).map(|result| decision(py, result)).transpose()
    }

    fn take(&self, n: Bound<'_, PyAny>) -> PyResult<Call> {
        let (limit, n) = (self.0.clone(), convert::tokens("n", &n)?);
        Ok(Call::new(async move { limit.take(n).await }, decision))
    }

    fn acquire(&self, n: Bound<'_, PyAny>, wait: Bound<'_, PyAny>) -> PyResult<Call> {
        let (limit, n) = (self.0.clone(), convert::tokens("n", &n)?);
        let wait = convert::duration_or_none("wait", &wait)?.map_or(Wait::Forever, Wait::For);
        Ok(Call::new(async move { limit.acquire(n, wait).await }, decision))
    }

    fn give_back(&self, n: Bound<'_, PyAny>) -> PyResult<Call> {
        let (limit, n) = (self.0.clone(), convert::tokens("n", &n)?);
        Ok(Call::new(async move { limit.give_back(n).await }, |py, ()| Ok(py.None())))
    }

    fn strict(&self, py: Python<'_>) -> PyResult<RateLimit> {
        self.0.strict().map(RateLimit).map_err(|error| errors::to_python(py, error))
    }

    fn plus(&self, py: Python<'_>, other: &RateLimit, each: Bound<'_, PyAny>) -> PyResult<RateLimit> {
        let both = self.0.plus(&other.0, convert::tokens("each", &each)?);
        both.map(RateLimit).map_err(|error| errors::to_python(py, error))
    }

    fn peek(&self) -> Call {
        let limit = self.0.clone();
        Call::new(async move { limit.peek().await }, decision)
    }

    fn reset(&self) -> Call {
        let limit = self.0.clone();
        Call::new(async move { limit.reset().await }, |py, ()| Ok(py.None()))
    }
}
