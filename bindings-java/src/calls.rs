//! Runs the operations that wait. Each reports exactly one result, even if it is cancelled, so Java always learns of a lease.

use crate::events;
use crate::handles::locked;
use crate::value::{Value, list};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use quorlock::{Error, ErrorKind, Result, bridge};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// An operation that has not started yet.
pub type Work = BoxFuture<'static, Result<Value>>;

static PENDING: Mutex<BTreeMap<u64, AbortHandle>> = Mutex::new(BTreeMap::new());

pub fn work<T: Into<Value>>(future: impl Future<Output = Result<T>> + Send + 'static) -> Result<Work> {
    Ok(Box::pin(future.map(|result| result.map(Into::into))))
}

/// Starts `work` as call `id`, on behalf of the Java thread that waits for it, if one does.
pub fn start(id: u64, thread: Option<u64>, work: Work) {
    let (work, handle) = abortable(bridge::catch_panic(work));
    locked(&PENDING).insert(id, handle);
    bridge::begin(None, bridge::on_host_thread(thread, work), move |ended| {
        locked(&PENDING).remove(&id);
        report(id, ended.unwrap_or_else(|_| Err(Error::new(ErrorKind::Cancelled, "the call was cancelled"))));
    });
}

pub fn report(id: u64, result: Result<Value>) {
    events::push(list!["result", id, result]);
}

/// Drops the future of call `id`, which undoes its work, unless it has completed.
pub fn cancel(id: u64) {
    let handle = locked(&PENDING).get(&id).cloned();
    handle.iter().for_each(AbortHandle::abort);
}
