//! What happens when a JavaScript environment loads the package.

use crate::{client_numbers, environment, parked};
use napi::Env;
use napi_derive::napi;

/// Whether this is the first time that the environment loads the package.
#[napi(catch_unwind)]
pub fn first_load(env: Env) -> napi::Result<bool> {
    environment::start(env, || {
        parked::drop_all();
        client_numbers::free_all();
    })
}
