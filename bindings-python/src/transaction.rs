//! The native transaction. Python's retry loops, and the object that their bodies receive, wrap it.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::value::reply;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use quorlock::atomic;
use quorlock::bridge;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The retry loop of a transaction. If it is freed during an attempt (by `break`, `return` or an exception), it discards that attempt, even
/// if the [`Transaction`] is still referenced.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Attempts {
    core: Arc<atomic::Transaction>,
    in_progress: Arc<AtomicBool>,
    pid: u32,
}

/// The object through which a body reads keys and queues commands.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Transaction(Arc<atomic::Transaction>);

impl Attempts {
    pub fn new(core: atomic::Transaction) -> Attempts {
        Attempts { core: Arc::new(core), in_progress: Arc::default(), pid: std::process::id() }
    }
}

#[pymethods]
impl Attempts {
    fn transaction(&self) -> Transaction {
        Transaction(self.core.clone())
    }

    fn attempt(&self) -> Call {
        let (core, in_progress) = (self.core.clone(), self.in_progress.clone());
        let begin = async move {
            in_progress.store(true, Ordering::Relaxed);
            core.attempt().await
        };
        Call::new(begin, |py, ()| Ok(py.None()))
    }

    fn commit(&self) -> Call {
        let (core, in_progress) = (self.core.clone(), self.in_progress.clone());
        let end = async move {
            in_progress.store(false, Ordering::Relaxed);
            core.commit().await
        };
        Call::new(end, |py, committed| committed.into_py_any(py))
    }
}

impl Drop for Attempts {
    /// In a forked child the attempt belongs to the parent, so it is not discarded.
    fn drop(&mut self) {
        if self.in_progress.load(Ordering::Relaxed) && self.pid == std::process::id() {
            let core = self.core.clone();
            bridge::spawn(async move { core.discard().await }, |()| ());
        }
    }
}

#[pymethods]
impl Transaction {
    #[getter]
    fn attempts(&self) -> u32 {
        self.0.attempts()
    }

    fn must_retry(&self) -> Call {
        let core = self.0.clone();
        Call::new(async move { Ok(core.must_retry().await) }, |py, retry| retry.into_py_any(py))
    }

    fn get(&self, key: Bound<'_, PyAny>) -> PyResult<Call> {
        let (core, key) = (self.0.clone(), convert::text("key", &key)?);
        Ok(Call::new(async move { core.get(&key).await }, |py, value| {
            value.map(|value| PyBytes::new(py, &value)).into_py_any(py)
        }))
    }

    #[pyo3(signature = (*command))]
    fn read(&self, command: Bound<'_, PyTuple>) -> PyResult<Call> {
        let (core, command) = (self.0.clone(), convert::command_arguments("command", &command)?);
        let read = async move { core.read(&slices(&command)).await };
        Ok(Call::new(read, reply))
    }

    #[pyo3(signature = (*command))]
    fn queue(&self, py: Python<'_>, command: Bound<'_, PyTuple>) -> PyResult<()> {
        let command = convert::command_arguments("command", &command)?;
        self.0.queue(&slices(&command)).map_err(|error| errors::to_python(py, error))
    }
}

fn slices(command: &[Vec<u8>]) -> Vec<&[u8]> {
    command.iter().map(Vec::as_slice).collect()
}
