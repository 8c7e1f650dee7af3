//! The atomic replacement of a large value. Python feeds it from an iterable.

use crate::call::Call;
use crate::convert;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyList;
use quorlock::atomic::{self, Kind};
use quorlock::bridge;
use std::sync::Arc;

/// The handle of a core replacement.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Replacement {
    core: Arc<atomic::Replacement>,
    kind: Kind,
}

impl Replacement {
    pub fn new(core: atomic::Replacement, kind: Kind) -> Replacement {
        Replacement { core: Arc::new(core), kind }
    }
}

#[pymethods]
impl Replacement {
    /// How many items to read from an iterable before adding them.
    #[classattr]
    const BATCH: usize = atomic::Replacement::BATCH;

    fn add(&self, items: Bound<'_, PyList>) -> PyResult<Call> {
        let mut parts = Vec::with_capacity(items.len() * 2);
        for item in &items {
            match self.kind {
                Kind::String | Kind::List | Kind::Set => parts.push(convert::stored("items", &item)?),
                Kind::Hash => {
                    let (field, value) = convert::pair("items", &item)?;
                    parts.extend([convert::stored("items", &field)?, convert::stored("items", &value)?]);
                }
                Kind::SortedSet => {
                    let (member, score) = convert::pair("items", &item)?;
                    parts.extend([convert::stored("items", &member)?, convert::number("score", &score)?]);
                }
            }
        }
        let core = self.core.clone();
        Ok(Call::new(async move { core.add(parts).await }, |py, size| size.into_py_any(py)))
    }

    fn commit(&self) -> Call {
        let core = self.core.clone();
        Call::new(async move { core.commit().await }, |py, size| size.into_py_any(py))
    }

    /// Discards the replacement in the background.
    fn discard(&self) {
        let core = self.core.clone();
        bridge::spawn(async move { core.discard().await }, |()| ());
    }
}
