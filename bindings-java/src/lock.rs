//! Locks, multi-locks, read-write locks and semaphores. Java sends the whole description with each call, so a lock needs no handle.

use crate::args::{Args, mismatch};
use crate::calls::{Work, work};
use crate::handles;
use crate::lease::{self, Held};
use crate::value::{Value, list};
use quorlock::{Client, Error, Lease, Lock, Result, Semaphore, bridge};
use std::sync::Arc;

pub fn lock(args: &mut Args) -> Result<Lock> {
    let (client, options) = (args.object::<Client>()?, args.lock_options()?);
    let lock = match args.get::<String>("kind")?.as_str() {
        "lock" => client.lock_with(args.get::<String>("name")?, options),
        "all" => client.lock_all(args.get::<Vec<String>>("names")?, options),
        "read" => client.rw_lock(args.get::<String>("name")?)?.read_with(options),
        "write" => client.rw_lock(args.get::<String>("name")?)?.write_with(options),
        "permits" => semaphore(&client, args)?.taking(args.get("n")?)?.permit_with(options),
        _ => Err(mismatch("kind")),
    };
    lease::nest(args, lock?.inside(args.blocks.clone()), Lock::within)
}

fn semaphore(client: &Client, args: &mut Args) -> Result<Semaphore> {
    client.semaphore(args.get::<String>("name")?, args.get("permits")?)
}

pub fn reentrant(args: &mut Args) -> Result<bool> {
    match args.get("reentrant")? {
        true if args.thread.is_none() => {
            Err(Error::invalid("reentrant", true, "an asynchronous call has no thread as its owner; use within"))
        }
        reentrant => Ok(reentrant),
    }
}

pub fn register(lease: Lease, reentrant: bool) -> Value {
    if reentrant {
        bridge::make_reentrant(&lease);
    }
    lease::register(lease)
}

pub fn acquire(args: &mut Args) -> Result<Work> {
    let (lock, reentrant) = (lock(args)?, reentrant(args)?);
    work(async move { Ok(register(lock.acquire().await?, reentrant)) })
}

pub fn try_acquire(args: &mut Args) -> Result<Work> {
    let (lock, reentrant) = (lock(args)?, reentrant(args)?);
    work(async move { Ok(lock.try_acquire().await?.map(|lease| register(lease, reentrant))) })
}

/// Enters one of the calling thread's reentrant leases, if one covers the lock. Also returns those of them that are not released.
pub fn reenter(args: &mut Args) -> Result<Work> {
    let (lock, ids) = (lock(args)?, args.get::<Vec<u64>>("leases")?);
    let (ids, held): (Vec<_>, Vec<Arc<Held>>) = ids.into_iter().filter_map(|id| Some((id, handles::get(id)?))).unzip();
    let leases: Vec<&Lease> = held.iter().map(|held| &***held).collect();
    let entered = bridge::find_reentrant(&lock, &leases)?.and_then(|index| bridge::reenter(&lock, leases[index]));
    work(async move { Ok(list![ids, entered.map(lease::register)]) })
}

pub fn available_permits(args: &mut Args) -> Result<Work> {
    let semaphore = semaphore(&*args.object()?, args)?;
    work(async move { semaphore.available().await })
}

pub fn permit_holders(args: &mut Args) -> Result<Work> {
    let semaphore = semaphore(&*args.object()?, args)?;
    work(async move { semaphore.holders().await })
}
