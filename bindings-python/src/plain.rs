//! The native part of the drop-in for redis-py's `Lock`.

use crate::call::Call;
use crate::convert;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::bridge::{self, TtlChange};
use std::time::Duration;

/// A lock that is held by a token.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct PlainLock(pub bridge::PlainLock);

/// The result of an acquire. If it is freed before `kept` is read, the lock is released.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Grant(bridge::Grant);

/// While it lives, its lock is restored after a restart or a failover.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct PlainWatch(bridge::PlainWatch);

impl PlainLock {
    fn change_ttl(&self, token: Vec<u8>, change: TtlChange) -> Call {
        let lock = self.0.clone();
        Call::new(async move { lock.change_ttl(token, change).await }, |py, _| Ok(py.None()))
    }
}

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

    fn extend(&self, token: Vec<u8>, ms: i64, replaces: bool) -> Call {
        self.change_ttl(token, if replaces { TtlChange::Replace(ms) } else { TtlChange::Add(ms) })
    }

    fn reacquire(&self, token: Vec<u8>, ttl_ms: i64) -> Call {
        self.change_ttl(token, TtlChange::Set(ttl_ms))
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

    fn watch(&self) -> Option<PlainWatch> {
        self.0.watch().map(PlainWatch)
    }
}

#[pymethods]
impl PlainWatch {
    fn check(&self) -> Call {
        let check = self.0.check();
        let check = async move {
            check.await;
            Ok(())
        };
        Call::new(check, |py, ()| Ok(py.None()))
    }
}
