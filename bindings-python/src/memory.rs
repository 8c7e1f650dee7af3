//! The native `memory://` server. Python's `MemoryServer` wraps it.

use crate::convert;
use crate::errors;
use pyo3::prelude::*;

/// The handle of a `memory://` server.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct MemoryServer(quorlock::MemoryServer);

fn inject(py: Python<'_>, fault: impl FnOnce() -> quorlock::Result<()> + Send) -> PyResult<()> {
    py.detach(fault).map_err(|error| errors::to_python(py, error))
}

#[pymethods]
impl MemoryServer {
    #[new]
    fn new(py: Python<'_>, name: Bound<'_, PyAny>) -> PyResult<MemoryServer> {
        let name = convert::secret("name", &name, "a str")?;
        quorlock::MemoryServer::new(&name).map(MemoryServer).map_err(|error| errors::to_python(py, error))
    }

    fn url(&self) -> String {
        self.0.url()
    }

    fn expire(&self, py: Python<'_>, name: Bound<'_, PyAny>) -> PyResult<()> {
        let name = convert::text("name", &name)?;
        inject(py, || self.0.expire(&name))
    }

    fn freeze(&self, py: Python<'_>) -> PyResult<()> {
        inject(py, || self.0.freeze())
    }

    fn thaw(&self, py: Python<'_>) -> PyResult<()> {
        inject(py, || self.0.thaw())
    }

    fn drop_answers(&self, py: Python<'_>, count: Bound<'_, PyAny>) -> PyResult<()> {
        let count = convert::integer("count", &count, "from 0 to 4294967295")?;
        inject(py, || self.0.drop_answers(count))
    }

    fn clock_forward(&self, py: Python<'_>, by: Bound<'_, PyAny>) -> PyResult<()> {
        let by = convert::duration("by", &by)?;
        inject(py, || self.0.clock_forward(by))
    }

    fn clock_back(&self, py: Python<'_>, by: Bound<'_, PyAny>) -> PyResult<()> {
        let by = convert::duration("by", &by)?;
        inject(py, || self.0.clock_back(by))
    }

    fn reset(&self, py: Python<'_>) -> PyResult<()> {
        inject(py, || self.0.reset())
    }
}
