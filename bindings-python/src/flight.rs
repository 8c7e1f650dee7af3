//! The native half of one `get_or_run` call whose `read` has missed.

use crate::call::Call;
use crate::lease::Lease;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::bridge::{self, Step};

/// The handle of a core flight.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Flight(pub bridge::Flight);

#[pymethods]
impl Flight {
    #[getter]
    fn id(&self) -> u64 {
        self.0.id()
    }

    /// The call returns a lease, or True if the caller must read again, or the message of a failure that it shares.
    fn next(&self, blocks: Vec<u64>) -> Call {
        Call::new(self.0.next(blocks), |py, step| match step {
            Step::Run(lease) => Lease::new(lease).into_py_any(py),
            Step::Read => true.into_py_any(py),
            Step::Failed(error) => error.to_string().into_py_any(py),
        })
    }

    fn fail(&self, description: &str) -> Vec<u64> {
        self.0.fail(description)
    }
}
