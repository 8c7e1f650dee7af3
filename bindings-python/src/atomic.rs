//! The native atomic updates. Python's `Atomic` and `AsyncAtomic` wrap them.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::replacement::Replacement;
use crate::transaction::Attempts;
use crate::value::{borrowed, reply};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::atomic::{Kind, TransactionOptions};
use quorlock::limits::{MAX_KEYS, MAX_WATCHED_KEYS};

/// The handle of the core's atomic updates.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Atomic(quorlock::Atomic);

impl Atomic {
    pub fn new(core: quorlock::Atomic) -> Atomic {
        Atomic(core)
    }
}

#[pymethods]
impl Atomic {
    fn compare_and_set(
        &self,
        key: Bound<'_, PyAny>,
        expected: Bound<'_, PyAny>,
        new: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (atomic, key) = (self.0.clone(), convert::text("key", &key)?);
        let expected = convert::stored_or_none("expected", &expected)?;
        let new = convert::stored_or_none("new", &new)?;
        let ttl = convert::duration_or_none("ttl", &ttl)?;
        let set = async move { atomic.compare_and_set(&key, expected.as_deref(), new.as_deref(), ttl).await };
        Ok(Call::new(set, |py, set| set.into_py_any(py)))
    }

    fn decrement_if_at_least(
        &self,
        key: Bound<'_, PyAny>,
        n: Bound<'_, PyAny>,
        floor: Bound<'_, PyAny>,
        start: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (atomic, key) = (self.0.clone(), convert::text("key", &key)?);
        let (n, floor) = (convert::int64("n", &n)?, convert::int64("floor", &floor)?);
        let start = convert::start(&start, &ttl)?;
        let count = async move {
            match start {
                Some((start, ttl)) => atomic.decrement_from(&key, n, floor, start, ttl).await,
                None => atomic.decrement_if_at_least(&key, n, floor).await,
            }
        };
        Ok(Call::new(count, |py, now| now.into_py_any(py)))
    }

    fn increment_if_at_most(
        &self,
        key: Bound<'_, PyAny>,
        n: Bound<'_, PyAny>,
        ceiling: Bound<'_, PyAny>,
        start: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (atomic, key) = (self.0.clone(), convert::text("key", &key)?);
        let (n, ceiling) = (convert::int64("n", &n)?, convert::int64("ceiling", &ceiling)?);
        let start = convert::start(&start, &ttl)?;
        let count = async move {
            match start {
                Some((start, ttl)) => atomic.increment_from(&key, n, ceiling, start, ttl).await,
                None => atomic.increment_if_at_most(&key, n, ceiling).await,
            }
        };
        Ok(Call::new(count, |py, now| now.into_py_any(py)))
    }

    fn transfer(&self, source: Bound<'_, PyAny>, target: Bound<'_, PyAny>, amount: Bound<'_, PyAny>) -> PyResult<Call> {
        let atomic = self.0.clone();
        let (source, target) = (convert::text("source", &source)?, convert::text("target", &target)?);
        let amount = convert::int64("amount", &amount)?;
        let moved = async move { atomic.transfer(&source, &target, amount).await };
        Ok(Call::new(moved, |py, balances| balances.map(|both| (both.from, both.to)).into_py_any(py)))
    }

    /// Creates a transaction, without I/O.
    fn begin(
        &self,
        py: Python<'_>,
        keys: Bound<'_, PyAny>,
        max_attempts: Bound<'_, PyAny>,
        wait: Bound<'_, PyAny>,
    ) -> PyResult<Attempts> {
        let options = TransactionOptions {
            max_attempts: convert::count_or_none("max_attempts", &max_attempts)?,
            wait: convert::duration_or_none("wait", &wait)?,
        };
        let begun = self.0.begin(convert::keys(&keys, MAX_WATCHED_KEYS)?, options);
        begun.map(Attempts).map_err(|error| errors::to_python(py, error))
    }

    /// Creates a replacement, without I/O.
    fn replace(
        &self,
        py: Python<'_>,
        key: Bound<'_, PyAny>,
        kind: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
    ) -> PyResult<Replacement> {
        let (key, kind) = (convert::text("key", &key)?, convert::text("kind", &kind)?);
        let ttl = convert::duration_or_none("ttl", &ttl)?;
        let begin = |kind| Ok(Replacement::new(self.0.replace(&key, kind, ttl)?, kind));
        Kind::from_name(&kind).and_then(begin).map_err(|error| errors::to_python(py, error))
    }

    fn eval(&self, keys: Bound<'_, PyAny>, script: Bound<'_, PyAny>, args: Bound<'_, PyAny>) -> PyResult<Call> {
        let (atomic, keys) = (self.0.clone(), convert::keys(&keys, MAX_KEYS)?);
        let (script, args) = (convert::text("script", &script)?, convert::command_arguments("args", &args)?);
        Ok(Call::new(async move { atomic.eval(&borrowed(&keys), &script, &borrowed(&args)).await }, reply))
    }

    fn fenced_get(&self, key: Bound<'_, PyAny>, fence: Bound<'_, PyAny>) -> PyResult<Call> {
        let (atomic, key, fence) = (self.0.clone(), convert::text("key", &key)?, convert::fence(&fence)?);
        Ok(Call::new(async move { atomic.fenced_get(&key, fence).await }, |py, value| value.into_py_any(py)))
    }

    fn fenced_set(
        &self,
        key: Bound<'_, PyAny>,
        value: Bound<'_, PyAny>,
        fence: Bound<'_, PyAny>,
        ttl: Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (atomic, key) = (self.0.clone(), convert::text("key", &key)?);
        let (value, fence) = (convert::stored("value", &value)?, convert::fence(&fence)?);
        let ttl = convert::duration_or_none("ttl", &ttl)?;
        Ok(Call::new(async move { atomic.fenced_set(&key, &value, fence, ttl).await }, |py, ()| Ok(py.None())))
    }

    fn fenced_update(
        &self,
        keys: Bound<'_, PyAny>,
        fence: Bound<'_, PyAny>,
        script: Bound<'_, PyAny>,
        args: Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (atomic, keys) = (self.0.clone(), convert::keys(&keys, MAX_KEYS)?);
        let (fence, script) = (convert::fence(&fence)?, convert::text("script", &script)?);
        let args = convert::command_arguments("args", &args)?;
        let updated = async move { atomic.fenced_update(&borrowed(&keys), fence, &script, &borrowed(&args)).await };
        Ok(Call::new(updated, reply))
    }
}
