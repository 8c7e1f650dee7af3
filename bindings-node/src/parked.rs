//! Leases that JavaScript knows only by number. Most are released before they need a wrapped object: see `../lib/parked.js`.

use crate::handles::Handles;
use crate::lease::Lease;
use crate::port::Port;
use crate::results::{Form, Outcome, Results};
use napi::Env;
use napi_derive::napi;
use quorlock::bridge;
use std::time::Duration;

/// How long a lease may stay parked.
const SWEEP_AFTER: Duration = Duration::from_millis(20);

thread_local! {
    /// An entry is empty if its lease was unparked while a [`Shelf`] owned its number.
    static PARKED: Handles<Option<Lease>> = const { Handles::new() };
}

/// A lease that is parked when it is delivered.
pub struct Parked {
    pub lease: Lease,
    /// The number of its client.
    pub client: u32,
}

impl Outcome for Parked {
    fn append_to(self, results: &mut Results, env: &Env) -> napi::Result<()> {
        let fence = self.lease.accept();
        let number = PARKED.with(|parked| parked.insert(Some(self.lease)));
        results.append(env, Form::ParkedLease, [number.into(), fence, self.client.into()])
    }
}

fn with_lease<R>(number: u32, read: impl FnOnce(&Lease) -> R) -> R {
    PARKED.with(|parked| parked.with(number, |lease| read(lease.as_ref().expect("the lease is parked"))))
}

/// Like `Lease::held`.
#[napi(catch_unwind)]
pub fn is_parked_held(number: u32) -> bool {
    with_lease(number, Lease::held)
}

/// Like `Lease::release`.
#[napi(catch_unwind)]
pub fn release_parked(call: f64, number: u32) {
    with_lease(number, |lease| lease.release(call));
}

/// Settles `call` when the next sweep is due. A JavaScript timer would never fire if a test had faked it.
#[napi(catch_unwind)]
pub fn await_sweep(port: &Port, call: f64) {
    let timer = async {
        bridge::sleep(SWEEP_AFTER).await;
        Ok(())
    };
    port.run(call, timer, |()| ());
}

/// Moves a lease into a wrapped object. Its number becomes free, unless it `is_shelved`.
#[napi(catch_unwind)]
pub fn unpark(number: u32, is_shelved: bool) -> Option<Lease> {
    PARKED.with(|parked| if is_shelved { parked.with(number, Option::take) } else { parked.remove(number)? })
}

/// Owns the numbers of some parked leases, and drops those leases when it is garbage-collected.
#[napi]
pub struct Shelf(Vec<u32>);

/// Creates the owner of the first `count` numbers.
#[napi(catch_unwind)]
pub fn shelve(numbers: &[u32], count: u32) -> Shelf {
    Shelf(numbers[..count as usize].to_vec())
}

impl Drop for Shelf {
    fn drop(&mut self) {
        self.0.iter().for_each(|number| drop(PARKED.with(|parked| parked.remove(*number))));
    }
}

/// Drops the parked leases of an environment that has ended.
pub fn drop_all() {
    PARKED.with(Handles::clear);
}
