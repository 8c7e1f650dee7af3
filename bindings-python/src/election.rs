//! The native election. Python's `Election` and `AsyncElection` wrap it.

use crate::call::Call;
use crate::inspect;
use crate::lease::Lease;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::LockInfo;

/// The handle of a core election.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Election(quorlock::Election);

/// A watcher of an election's leader.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct LeaderWatch(quorlock::LeaderWatch);

impl Election {
    pub fn new(core: quorlock::Election) -> Election {
        Election(core)
    }
}

/// Converts the leader, or `None` if there is none.
fn leader(py: Python<'_>, leader: Option<LockInfo>) -> PyResult<Py<PyAny>> {
    leader.map(inspect::lock_info).into_py_any(py)
}

#[pymethods]
impl Election {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    fn within(&self, lease: &Lease) -> Election {
        Election(self.0.clone().within(&lease.core()))
    }

    /// See `quorlock::Lock::inside`.
    fn campaign(&self, blocks: Vec<u64>) -> Call {
        let election = self.0.clone().inside(blocks);
        Call::new(async move { election.campaign().await }, |py, lease| Lease::new(lease).into_py_any(py))
    }

    fn next_term(&self, blocks: Vec<u64>) -> Call {
        let election = self.0.clone().inside(blocks);
        Call::new(async move { election.next_term().await }, |py, lease| Lease::new(lease).into_py_any(py))
    }

    fn leader(&self) -> Call {
        let election = self.0.clone();
        Call::new(async move { election.leader().await }, leader)
    }

    fn watch(&self) -> LeaderWatch {
        LeaderWatch(self.0.watch())
    }
}

#[pymethods]
impl LeaderWatch {
    fn next(&self) -> Call {
        let watch = self.0.clone();
        Call::new(async move { watch.next().await }, leader)
    }
}
