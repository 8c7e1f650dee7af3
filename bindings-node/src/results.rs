//! The results of calls, as the arguments of the JavaScript function `settle`.
//!
//! A call into JavaScript costs more than a result, so one carries several. Numbers cost far less than an object with the same properties,
//! so the most frequent results are passed as numbers.

use crate::error::Failure;
use napi::bindgen_prelude::{JsValuesTupleIntoVec, Null, ToNapiValue};
use napi::{Env, JsValue, sys};
use napi_derive::napi;

/// Says which arguments follow.
#[napi]
pub enum Form {
    /// The value to resolve with.
    Value,
    /// A [`Failure`].
    Failure,
    /// A lease's number, its fencing token and its client's number.
    ParkedLease,
    /// A limiter's `allowed` (0 or 1), `remaining`, `retryAfter`, `fullAfter` and `limit`.
    Decision,
}

/// For each call: the [`Form`] of its result, the result, and the call's number.
pub struct Results(Vec<sys::napi_value>);

/// An undelivered result. The JavaScript values are created later, because only the environment's own thread may do that.
pub type Settlement = Box<dyn FnOnce(&mut Results, &Env) -> napi::Result<()> + Send>;

/// Returns the settlement of call `number`.
pub fn settlement<O: Outcome>(
    number: f64,
    outcome: impl FnOnce() -> quorlock::Result<O> + Send + 'static,
) -> Settlement {
    Box::new(move |results, env| {
        match outcome() {
            Ok(outcome) => outcome.append_to(results, env),
            Err(error) => results.append(env, Form::Failure, [Failure::from(error)]),
        }?;
        results.push(env, number)
    })
}

impl Results {
    /// Converts the settlements. That fails if the environment is shutting down. An undelivered lease is then dropped, which releases it.
    pub fn new(env: &Env, settlements: impl Iterator<Item = Settlement>) -> Results {
        let mut results = Results(Vec::with_capacity(128));
        for settlement in settlements {
            let length = results.0.len();
            if settlement(&mut results, env).is_err() {
                results.0.truncate(length);
            }
        }
        results
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends one result.
    pub fn append<V: ToNapiValue, const N: usize>(
        &mut self,
        env: &Env,
        form: Form,
        values: [V; N],
    ) -> napi::Result<()> {
        self.push(env, form)?;
        values.into_iter().try_for_each(|value| self.push(env, value))
    }

    fn push(&mut self, env: &Env, value: impl ToNapiValue) -> napi::Result<()> {
        self.0.push(value.into_unknown(env)?.raw());
        Ok(())
    }
}

impl JsValuesTupleIntoVec for Results {
    fn into_vec(self, _: sys::napi_env) -> napi::Result<Vec<sys::napi_value>> {
        Ok(self.0)
    }
}

/// What a call resolves to.
pub trait Outcome {
    fn append_to(self, results: &mut Results, env: &Env) -> napi::Result<()>;
}

/// An outcome that JavaScript receives as it is.
pub struct Value<V>(pub V);

impl<V: ToNapiValue> Outcome for Value<V> {
    fn append_to(self, results: &mut Results, env: &Env) -> napi::Result<()> {
        results.append(env, Form::Value, [self.0])
    }
}

impl<O: Outcome> Outcome for Option<O> {
    fn append_to(self, results: &mut Results, env: &Env) -> napi::Result<()> {
        match self {
            Some(outcome) => outcome.append_to(results, env),
            None => Value(Null).append_to(results, env),
        }
    }
}
