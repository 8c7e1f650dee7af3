//! The statements of fenced transactions. Python runs them on the caller's connection.

use crate::lease::Lease;
use crate::{convert, errors};
use pyo3::prelude::*;
use quorlock::sql;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// See `quorlock::sql::Claim`.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Claim(Mutex<sql::Claim>);

impl Claim {
    fn core(&self) -> MutexGuard<'_, sql::Claim> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[pymethods]
impl Claim {
    #[new]
    fn new(
        lease: &Lease,
        dialect: &str,
        first_statement: bool,
        wait: Bound<'_, PyAny>,
        idle_timeout: Bound<'_, PyAny>,
    ) -> PyResult<Claim> {
        let mut options = sql::ClaimOptions::default();
        options.first_statement = first_statement;
        options.wait = convert::duration_or_none("wait", &wait)?;
        options.idle_timeout = convert::duration_or_none("idle_timeout", &idle_timeout)?;
        let claim = dialect.parse().and_then(|dialect| sql::Claim::new(&lease.core(), dialect, options));
        claim.map(|claim| Claim(claim.into())).map_err(|error| errors::to_python(wait.py(), error))
    }

    fn statement(&self) -> Option<String> {
        self.core().statement().map(str::to_owned)
    }

    fn succeeded(&self, values: Vec<i64>) {
        self.core().succeeded(&values);
    }

    fn failed(&self, code: &str, message: &str) -> bool {
        self.core().failed(code, message)
    }

    fn finish(&self, py: Python<'_>, lease: &Lease) -> PyResult<()> {
        let result = self.core().finish(&lease.core());
        result.map_err(|error| errors::to_python(py, error))
    }
}

/// See `quorlock::sql::create_table_statement`.
#[pyfunction]
pub fn create_table_statement(py: Python<'_>, dialect: &str) -> PyResult<String> {
    dialect.parse().map(sql::create_table_statement).map_err(|error| errors::to_python(py, error))
}

/// See `quorlock::sql::prune_statement`.
#[pyfunction]
pub fn prune_statement(py: Python<'_>, dialect: &str, older_than: Bound<'_, PyAny>) -> PyResult<String> {
    let age = convert::duration_or_none("older_than", &older_than)?;
    dialect.parse().and_then(|dialect| sql::prune_statement(dialect, age)).map_err(|error| errors::to_python(py, error))
}
