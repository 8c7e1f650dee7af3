//! Locks, multi-locks, semaphores and read-write locks. Programs create one for each acquire, so they are passed by value.
#![allow(clippy::too_many_arguments, reason = "an object would cost a crossing for each property")]

use crate::client::Client;
use crate::client_numbers::numbered;
use crate::environment::blocks;
use crate::error::Failure;
use crate::inspect::Holder;
use crate::lease::{Lease, nest};
use crate::options::{self, count};
use crate::parked::Parked;
use crate::port::Attempt;
use napi::bindgen_prelude::{ClassInstance, Either};
use napi_derive::napi;
use quorlock::{Lock, LockOptions, Result};

/// How a lock is shared.
#[napi]
pub enum Mode {
    Exclusive,
    /// Takes `n` of a semaphore's `permits`.
    Permits,
    Read,
    Write,
}

/// One name, or those of an exclusive multi-lock.
type Names = Either<String, Vec<String>>;

/// Starts an acquire, or with `only_try` a non-blocking attempt, which resolves to null if the lock is held. If it is `abortable`, the
/// returned handle can cancel it.
#[napi(catch_unwind)]
pub fn acquire(
    client: u32,
    call: f64,
    abortable: bool,
    only_try: bool,
    mode: Mode,
    names: Names,
    permits: f64,
    n: f64,
    ttl: Option<f64>,
    wait: Option<f64>,
    renew: Option<bool>,
    max_hold: Option<f64>,
    label: Option<String>,
    within: Option<ClassInstance<Lease>>,
) -> Option<Attempt> {
    let (core, port) = numbered(client);
    let options = options::lock(ttl, wait, renew, max_hold, label);
    let lock = options.and_then(|options| lock(&core, mode, names, permits, n, options));
    let lock = lock.map(|lock| nest(lock.inside(blocks()), within, Lock::within));
    let own_port = port.clone();
    let park = move |lease| Parked { lease: Lease::new(lease, own_port), client };
    let attempt = if only_try {
        port.run_as(call, async move { lock?.try_acquire().await }, |lease| lease.map(park))
    } else {
        port.run_as(call, async move { lock?.acquire().await }, park)
    };
    abortable.then_some(attempt)
}

/// Returns the failure if [`acquire`] would refuse this lock.
#[napi(catch_unwind)]
pub fn check_lock(
    client: u32,
    mode: Mode,
    name: String,
    permits: f64,
    n: f64,
    ttl: Option<f64>,
    wait: Option<f64>,
    renew: Option<bool>,
    max_hold: Option<f64>,
    label: Option<String>,
) -> Option<Failure> {
    let options = options::lock(ttl, wait, renew, max_hold, label);
    let lock = options.and_then(|options| lock(&numbered(client).0, mode, Either::A(name), permits, n, options));
    lock.err().map(Into::into)
}

fn lock(
    client: &quorlock::Client,
    mode: Mode,
    names: Names,
    permits: f64,
    n: f64,
    options: LockOptions,
) -> Result<Lock> {
    match (names, mode) {
        (Either::B(names), _) => client.lock_all(names, options),
        (Either::A(name), Mode::Exclusive) => client.lock_with(name, options),
        (Either::A(name), Mode::Permits) => {
            semaphore(client, name, permits)?.taking(count("n", n)?)?.permit_with(options)
        }
        (Either::A(name), Mode::Read) => client.rw_lock(name)?.read_with(options),
        (Either::A(name), Mode::Write) => client.rw_lock(name)?.write_with(options),
    }
}

fn semaphore(client: &quorlock::Client, name: String, permits: f64) -> Result<quorlock::Semaphore> {
    client.semaphore(name, count("permits", permits)?)
}

#[napi]
impl Client {
    /// Starts counting a semaphore's free permits.
    #[napi(catch_unwind)]
    pub fn available(&self, call: f64, name: String, permits: f64) {
        let semaphore = semaphore(&self.client, name, permits);
        self.port.run(call, async move { semaphore?.available().await }, |free| free);
    }

    /// Starts listing a semaphore's holders.
    #[napi(catch_unwind)]
    pub fn holders(&self, call: f64, name: String, permits: f64) {
        let semaphore = semaphore(&self.client, name, permits);
        self.port.run(call, async move { semaphore?.holders().await }, |holders| {
            holders.into_iter().map(Holder::from).collect::<Vec<_>>()
        });
    }
}
