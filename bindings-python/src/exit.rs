//! Runs pending signal handlers before a block's `__exit__` starts. `quorlock/_blocks/_interrupts.py` explains why, and subclasses this.

use pyo3::prelude::*;

/// An `__exit__` or `__aexit__` method, and its replacement for when a signal handler has raised.
#[pyclass(frozen, subclass, module = "quorlock._quorlock")]
pub struct Exit {
    normal: Py<PyAny>,
    interrupted: Py<PyAny>,
    /// `types.MethodType`, which the stable ABI does not offer.
    method_type: Py<PyAny>,
}

#[pymethods]
impl Exit {
    #[new]
    fn new(py: Python<'_>, normal: Py<PyAny>, interrupted: Py<PyAny>) -> PyResult<Exit> {
        Ok(Exit { normal, interrupted, method_type: py.import("types")?.getattr("MethodType")?.unbind() })
    }

    /// Binds the method to an instance, as a function does. The class itself has the plain function.
    fn __get__(this: Bound<'_, Self>, instance: Bound<'_, PyAny>, _owner: Bound<'_, PyAny>) -> PyResult<Py<PyAny>> {
        if instance.is_none() {
            return Ok(this.get().normal.clone_ref(this.py()));
        }
        this.get().method_type.call1(this.py(), (&this, instance))
    }

    /// Runs pending signal handlers, and returns the function to call. If one raises, that is `interrupted`, bound to the exception.
    ///
    /// Python makes the call. If the interpreter shuts down while a daemon thread runs code that was called from here, the process aborts.
    #[getter]
    fn function(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match py.check_signals() {
            Ok(()) => Ok(self.normal.clone_ref(py)),
            Err(error) => self.method_type.call1(py, (&self.interrupted, error.into_value(py))),
        }
    }
}
