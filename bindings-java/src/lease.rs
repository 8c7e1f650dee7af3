//! Leases. Java frees a lease's handle as soon as it is released, so a missing handle means a released lease.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::handles;
use crate::value::{Value, list};
use quorlock::{Error, ErrorKind, Lease, Result, bridge};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A lease that Java has, and whether it has been [discarded](discard).
pub struct Held(Arc<Lease>, AtomicBool);

impl Deref for Held {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.0
    }
}

impl Drop for Held {
    /// The garbage collector must not release a lock in the middle of the work that it protects, so the core keeps the lease.
    fn drop(&mut self) {
        if !self.released() && !*self.1.get_mut() {
            bridge::keep_collected(self.0.clone());
        }
    }
}

/// Passes a lease to Java: its fencing token, its names and its handle.
pub fn register(lease: Lease) -> Value {
    list![
        lease.fence(),
        Value::from_iter(lease.names()),
        handles::insert(Held(Arc::new(lease), AtomicBool::new(false)))
    ]
}

/// Frees an object that the program cannot use any more. If it is a lease, that releases it.
pub fn discard(id: u64) {
    handles::get::<Held>(id).inspect(|held| held.1.store(true, Ordering::Relaxed));
    handles::free(id);
}

fn find(args: &mut Args) -> Result<Option<Arc<Held>>> {
    Ok(handles::get(args.get("lease")?))
}

pub fn get(args: &mut Args) -> Result<Arc<Held>> {
    find(args)?.ok_or_else(|| Error::new(ErrorKind::Closed, "the lease was already released"))
}

/// Reads the `within` option, and applies it to a lock, an election or a job.
pub fn nest<T>(args: &mut Args, target: T, within: fn(T, &Lease) -> T) -> Result<T> {
    let Some(id) = args.get("within")? else { return Ok(target) };
    let released = || Error::invalid("within", "the lease", "was already released");
    Ok(within(target, &handles::get::<Held>(id).ok_or_else(released)?.0))
}

/// Returns whether the lease is held, its remaining time, and why it was lost.
pub fn state(args: &mut Args) -> Result<Value> {
    Ok(match find(args)? {
        Some(lease) => list![lease.held(), lease.remaining(), lease.lost_reason().map(|reason| reason.name())],
        None => list![false, 0, ()],
    })
}

/// Records that a function is running under the lease. The lease's handle identifies that block.
pub fn enter_block(args: &mut Args) -> Result<()> {
    let id = args.get("lease")?;
    handles::get::<Held>(id).inspect(|lease| lease.in_block(id));
    Ok(())
}

pub fn release(args: &mut Args) -> Result<Work> {
    let lease = find(args)?;
    work(async move { if let Some(lease) = lease { lease.release().await } else { Ok(false) } })
}

pub fn confirm(args: &mut Args) -> Result<Work> {
    let lease = get(args)?;
    work(async move { lease.confirm().await })
}

pub fn extend(args: &mut Args) -> Result<Work> {
    let (lease, ttl) = (get(args)?, args.get("ttl")?);
    work(async move { lease.extend(ttl).await })
}

pub fn export(args: &mut Args) -> Result<Work> {
    let lease = get(args)?;
    work(async move { lease.export().await })
}

pub fn downgrade(args: &mut Args) -> Result<Work> {
    let lease = get(args)?;
    work(async move { lease.downgrade().await.map(register) })
}

pub fn await_lost(args: &mut Args) -> Result<Work> {
    let (lease, timeout) = (find(args)?, args.get("timeout")?);
    work(async move {
        let Some(lease) = lease else { return Ok(None) };
        Ok(lease.wait_lost(Some(timeout)).await?.map(|reason| reason.name()))
    })
}

pub fn await_wanted(args: &mut Args) -> Result<Work> {
    let (lease, timeout) = (find(args)?, args.get("timeout")?);
    work(async move { if let Some(lease) = lease { lease.wait_wanted(Some(timeout)).await } else { Ok(false) } })
}

/// Returns true once the lock is wanted, or false if the lease ends first.
pub fn watch_wanted(args: &mut Args) -> Result<Work> {
    let watch = find(args)?.map(|lease| lease.watch_wanted());
    work(async move { if let Some(watch) = watch { watch.await } else { Ok(false) } })
}

/// Waits until the lease ends, without keeping it alive. Fails if it is lost.
pub fn end(args: &mut Args) -> Result<Work> {
    work(get(args)?.end())
}
