//! Inspection, and breaking a lock.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::{Value, list};
use quorlock::{Client, Holder, LockInfo, Result, Status};

pub fn inspect(args: &mut Args) -> Result<Work> {
    let (client, name) = (args.object::<Client>()?, args.get::<String>("name")?);
    work(async move { client.inspect(&name).await })
}

pub fn status(args: &mut Args) -> Result<Work> {
    let (client, name) = (args.object::<Client>()?, args.get::<String>("name")?);
    work(async move { client.status(&name).await })
}

pub fn names(args: &mut Args) -> Result<Work> {
    let (client, prefix) = (args.object::<Client>()?, args.get::<String>("prefix")?);
    work(async move { Ok(client.names(&prefix).await?.names) })
}

pub fn break_lock(args: &mut Args) -> Result<Work> {
    let (client, name) = (args.object::<Client>()?, args.get::<String>("name")?);
    work(async move { client.break_lock(&name).await })
}

impl From<Holder> for Value {
    fn from(holder: Holder) -> Value {
        list![holder.host, holder.pid, holder.language, holder.version, holder.since, holder.label]
    }
}

impl From<LockInfo> for Value {
    fn from(lock: LockInfo) -> Value {
        list![lock.held, lock.remaining, lock.holder, lock.waiters, lock.fence]
    }
}

impl From<Status> for Value {
    fn from(status: Status) -> Value {
        list![status.lock, status.since, status.permits, status.rw, status.waiters, status.queue]
    }
}
