//! What a forked child needs: a way to notice the fork, and no lazy cell that it could wait for.

use pyo3::panic::PanicException;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDelta, PyList, PySequence, PyType};
use quorlock::bridge::{PerProcess, ProcessLocal};
use std::sync::atomic::{AtomicUsize, Ordering};

struct Generation(usize);

impl ProcessLocal for Generation {}

impl Default for Generation {
    fn default() -> Generation {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        Generation(NEXT.fetch_add(1, Ordering::SeqCst))
    }
}

/// Returns a number that differs from that of each ancestor, also if the process has the ID of one.
#[pyfunction]
pub fn generation() -> usize {
    static GENERATION: PerProcess<Generation> = PerProcess::new();
    GENERATION.get_or_default().0
}

/// Fills PyO3's lazy cells while the module is imported.
///
/// PyO3 releases the GIL while such a cell is marked as running, so another thread is likely to fork just then. The child would wait for
/// that cell forever. For the same reason, this crate uses neither `intern!` nor `PyOnceLock`.
///
/// The only cells left are those that format a traceback, for the message of a panic.
pub fn fill_cells(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    let _ = (py.get_type::<PanicException>(), py.get_type::<PyDelta>(), py.get_type::<PySequence>());
    let _ = PyList::empty(py).try_iter()?.size_hint();
    // PyO3 looks up the module of anything that is not a bool, and converts NumPy's.
    let numpy_bool = py.get_type::<PyType>().call1(("bool", (), [("__module__", "numpy")].into_py_dict(py)?))?;
    let _ = numpy_bool.call0()?.extract::<bool>();
    // It adds a note to the error for an argument of the wrong type. For a number, Python creates that error. PyO3 would attach again to
    // create one of its own, which panics while `site` runs, because the interpreter does not count as initialized yet.
    let _ = module.getattr("Mailbox")?.call0()?.call_method1("listen", ("not a level",));
    Ok(())
}
