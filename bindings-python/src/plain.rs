//! The native part of the drop-in for redis-py's `Lock`.

use crate::call::Call;
use crate::convert;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::bridge;
use std::time::Duration;

/// A lock that is held by a token.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct PlainLock(pub bridge::PlainLock);

/// The result of an acquire. If it is freed before `kept` is read, the lock is released.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Grant(bridge::Grant);

/// A running `with` block, whose lock is restored after a restart or a failover.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct PlainBlock(bridge::PlainBlock);

#[pymethods]
impl PlainLock {
    fn tolerating(&self, outage: Bound<'_, PyAny>) -> PyResult<PlainLock> {
        Ok(PlainLock(self.0.clone().tolerating(convert::duration("outage", &outage)?)))
    }

    fn acquire(&self, token: Option<Vec<u8>>, ttl_ms: Option<u64>) -> Call {
        let lock = self.0.clone();
        let acquire = async move { lock.acquire(token, ttl_ms.map(Duration::from_millis)).await };
        Call::new(acquire, |py, grant| Grant(grant).into_py_any(py))
    }

    fn release(&self, token: Vec<u8>) -> Call {
        let lock = self.0.clone();
        Call::new(async move { lock.release(token).await }, |py, ()| Ok(py.None())).unstoppable()
    }

    fn release_chosen(&self, token: Vec<u8>, fence: Option<u64>) -> Call {
        Call::new(self.0.release_chosen(token, fence), |py, ()| Ok(py.None()))
    }
}

#[pymethods]
impl Grant {
    /// Keeps the lock, and returns its token and fence. It is an attribute, because Python checks for Ctrl-C after every call.
    #[getter]
    fn kept(&self) -> (&[u8], u64) {
        self.0.keep();
        (&self.0.token, self.0.fence)
    }

    fn enter_block(&self) -> Option<PlainBlock> {
        self.0.enter_block().map(PlainBlock)
    }
}

#[pymethods]
impl PlainBlock {
    fn extended(&self, ms: u64, replaces: bool) {
        self.0.extended(Duration::from_millis(ms), replaces);
    }

    fn check(&self) -> Call {
        let check = self.0.check();
        let check = async move {
            check.await;
            Ok(())
        };
        Call::new(check, |py, ()| Ok(py.None()))
    }
}
