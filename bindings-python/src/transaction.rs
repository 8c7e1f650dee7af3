//! The native transaction. Python's retry loops, and the object that their bodies receive, wrap it.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::value::{borrowed, reply};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorlock::atomic;

/// The attempts of one transaction. If it is freed during an attempt, it discards that attempt, even if the [`Transaction`] is still
/// referenced.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Attempts(pub atomic::Transaction);

/// The object through which the body of one attempt reads keys and queues commands.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Transaction {
    core: atomic::Transaction,
    #[pyo3(get)]
    attempt: u32,
}

#[pymethods]
impl Attempts {
    fn attempt(&self) -> Call {
        let core = self.0.clone();
        Call::new(async move { core.attempt().await.map(|()| core) }, |py, core| {
            let attempt = core.attempts();
            Transaction { core: core.for_attempt(attempt), attempt }.into_py_any(py)
        })
    }

    fn commit(&self) -> Call {
        let core = self.0.clone();
        core.end_body();
        Call::new(async move { core.commit().await }, |py, committed| committed.into_py_any(py))
    }

    fn must_retry(&self) -> Call {
        let core = self.0.clone();
        core.end_body();
        Call::new(async move { Ok(core.must_retry().await) }, |py, retry| retry.into_py_any(py))
    }

    /// Ends the transaction now, because a traceback may keep this object alive.
    fn discard(&self) {
        self.0.abort();
    }
}

impl Drop for Attempts {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Transaction {
    fn start_read(&self, py: Python<'_>, command: &[&[u8]]) -> PyResult<Call> {
        Ok(Call::new(self.core.start_read(command).map_err(|error| errors::to_python(py, error))?, reply))
    }
}

#[pymethods]
impl Transaction {
    fn get(&self, py: Python<'_>, key: Bound<'_, PyAny>) -> PyResult<Call> {
        self.start_read(py, &[b"GET", convert::text("key", &key)?.as_bytes()])
    }

    #[pyo3(signature = (*command))]
    fn read(&self, py: Python<'_>, command: Bound<'_, PyTuple>) -> PyResult<Call> {
        self.start_read(py, &borrowed(&convert::command_arguments("command", &command)?))
    }

    #[pyo3(signature = (*command))]
    fn queue(&self, py: Python<'_>, command: Bound<'_, PyTuple>) -> PyResult<()> {
        let command = convert::command_arguments("command", &command)?;
        self.core.queue(&borrowed(&command)).map_err(|error| errors::to_python(py, error))
    }
}
