//! The native lock, semaphore and read-write lock. Python's classes wrap them.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::flight::Flight;
use crate::inspect;
use crate::lease::Lease;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::bridge;
use std::sync::Arc;

/// The handle of a core lock: one or more names, with the options for acquiring them.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Lock(quorlock::Lock);

/// The handle of a core semaphore.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Semaphore(quorlock::Semaphore);

/// The handle of a core read-write lock.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct RwLock(quorlock::RwLock);

impl Lock {
    pub fn new(core: quorlock::Lock) -> Lock {
        Lock(core)
    }
}

impl Semaphore {
    pub fn new(core: quorlock::Semaphore) -> Semaphore {
        Semaphore(core)
    }
}

impl RwLock {
    pub fn new(core: quorlock::RwLock) -> RwLock {
        RwLock(core)
    }
}

fn cores(leases: &[Bound<'_, Lease>]) -> Vec<Arc<quorlock::Lease>> {
    leases.iter().map(|lease| lease.get().core()).collect()
}

fn borrow_all(leases: &[Arc<quorlock::Lease>]) -> Vec<&quorlock::Lease> {
    leases.iter().map(AsRef::as_ref).collect()
}

#[pymethods]
impl Lock {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    #[getter]
    fn names(&self) -> Vec<&str> {
        self.0.names().collect()
    }

    fn within(&self, lease: &Lease) -> Lock {
        Lock(self.0.clone().within(&lease.core()))
    }

    /// See `quorlock::Lock::inside`.
    fn acquire(&self, blocks: Vec<u64>) -> Call {
        let lock = self.0.clone().inside(blocks);
        Call::new(async move { lock.acquire().await }, |py, lease| Lease::new(lease).into_py_any(py))
    }

    fn try_acquire(&self, blocks: Vec<u64>) -> Call {
        let lock = self.0.clone().inside(blocks);
        Call::new(async move { lock.try_acquire().await }, |py, lease| lease.map(Lease::new).into_py_any(py))
    }

    fn flight(&self) -> Flight {
        Flight(self.0.flight())
    }

    /// See `quorlock::bridge::find_reentrant`.
    fn find_reentrant(&self, py: Python<'_>, leases: Vec<Bound<'_, Lease>>) -> PyResult<Option<usize>> {
        bridge::find_reentrant(&self.0, &borrow_all(&cores(&leases))).map_err(|error| errors::to_python(py, error))
    }

    /// See `quorlock::Lock::find_lenders`.
    fn find_lenders(
        &self,
        py: Python<'_>,
        kept: Vec<Bound<'_, Lease>>,
        open: Vec<Bound<'_, Lease>>,
    ) -> PyResult<(Vec<usize>, Option<Lock>)> {
        let found = self.0.find_lenders(&borrow_all(&cores(&kept)), &borrow_all(&cores(&open)));
        let (lenders, rest) = found.map_err(|error| errors::to_python(py, error))?;
        Ok((lenders, rest.map(Lock)))
    }

    /// See `quorlock::Lock::borrow_from`.
    fn borrow_from(&self, lenders: Vec<Bound<'_, Lease>>) -> Call {
        let (lock, lenders) = (self.0.clone(), cores(&lenders));
        let borrow = async move { lock.borrow_from(&borrow_all(&lenders)).await };
        Call::new(borrow, |py, lease| Lease::new(lease).into_py_any(py))
    }

    /// See `quorlock::bridge::reenter`.
    fn reenter(&self, lease: &Lease) -> Option<Lease> {
        bridge::reenter(&self.0, &lease.core()).map(Lease::new)
    }
}

#[pymethods]
impl Semaphore {
    fn permit(&self, py: Python<'_>, options: convert::Options<'_>) -> PyResult<Lock> {
        let permit = self.0.permit_with(convert::lock_options(options)?);
        permit.map(Lock).map_err(|error| errors::to_python(py, error))
    }

    fn taking(&self, py: Python<'_>, n: Bound<'_, PyAny>) -> PyResult<Semaphore> {
        let taking = self.0.taking(convert::integer("n", &n, "from 1 to 1000")?);
        taking.map(Semaphore).map_err(|error| errors::to_python(py, error))
    }

    fn available(&self) -> Call {
        let semaphore = self.0.clone();
        Call::new(async move { semaphore.available().await }, |py, available| available.into_py_any(py))
    }

    fn holders(&self) -> Call {
        let semaphore = self.0.clone();
        Call::new(async move { semaphore.holders().await }, |py, holders| {
            holders.into_iter().map(inspect::holder).collect::<Vec<_>>().into_py_any(py)
        })
    }
}

#[pymethods]
impl RwLock {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    fn read(&self, py: Python<'_>, options: convert::Options<'_>) -> PyResult<Lock> {
        let lock = self.0.read_with(convert::lock_options(options)?);
        lock.map(Lock).map_err(|error| errors::to_python(py, error))
    }

    fn write(&self, py: Python<'_>, options: convert::Options<'_>) -> PyResult<Lock> {
        let lock = self.0.write_with(convert::lock_options(options)?);
        lock.map(Lock).map_err(|error| errors::to_python(py, error))
    }
}
