//! Runs the operations that wait. Each reports exactly one result, even if it is cancelled, so Java always learns of a lease.
//! Only [`ignore`] suppresses that.

use crate::events;
use crate::handles::locked;
use crate::value::{Value, list};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use quorlock::{Error, ErrorKind, Result, bridge};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};
use std::time::Duration;

/// An operation that has not started yet.
pub type Work = BoxFuture<'static, Result<Value>>;

static PENDING: Mutex<BTreeMap<u64, AbortHandle>> = Mutex::new(BTreeMap::new());

/// How long a caller waits for its result in native code, where it does not notice an interrupt.
const DIRECT_WAIT: Duration = Duration::from_millis(5);

/// The one call whose caller waits in native code.
static DIRECT: Mutex<Option<Direct>> = Mutex::new(None);

struct Direct {
    id: u64,
    result: Option<Result<Value>>,
    caller: Option<Waker>,
}

pub fn work<T: Into<Value>>(future: impl Future<Output = Result<T>> + Send + 'static) -> Result<Work> {
    Ok(Box::pin(future.map(|result| result.map(Into::into))))
}

/// Starts `work` as call `id`, on behalf of the Java thread that waits for it, if one does.
pub fn start(id: u64, thread: Option<u64>, work: Work) {
    let (work, handle) = abortable(bridge::catch_panic(work));
    locked(&PENDING).insert(id, handle);
    bridge::begin(None, bridge::on_host_thread(thread, work), move |ended| {
        let is_wanted = locked(&PENDING).remove(&id).is_some();
        if is_wanted {
            report(id, ended.unwrap_or_else(|_| Err(Error::new(ErrorKind::Cancelled, "the call was cancelled"))));
        }
    });
}

pub fn report(id: u64, result: Result<Value>) {
    let mut slot = locked(&DIRECT);
    match slot.as_mut().filter(|direct| direct.id == id) {
        Some(direct) => {
            direct.result = Some(result);
            let caller = direct.caller.take();
            drop(slot);
            caller.into_iter().for_each(Waker::wake);
        }
        None => {
            drop(slot);
            push_result(id, result.into());
        }
    }
}

pub fn push_result(id: u64, result: Value) {
    events::push(list!["result", id, result]);
}

/// Starts call `id` with `invoke`, and returns its result if that arrives soon. Otherwise the result becomes an event.
pub fn run(id: u64, invoke: impl FnOnce() -> Result<Value>) -> Option<Value> {
    let start = || {
        if let Err(error) = invoke() {
            report(id, Err(error));
        }
    };
    if locked(&DIRECT).get_or_insert(Direct { id, result: None, caller: None }).id != id {
        start();
        return None;
    }
    let ended = poll_fn(|context| match locked(&DIRECT).as_mut().filter(|direct| direct.result.is_none()) {
        Some(direct) => {
            direct.caller = Some(context.waker().clone());
            Poll::Pending
        }
        None => Poll::Ready(()),
    });
    bridge::block_briefly(DIRECT_WAIT, async {
        start();
        ended.await;
    });
    let result = Value::from(locked(&DIRECT).take()?.result?);
    if events::are_handled() {
        return Some(result);
    }
    // A result must not overtake the log events and losses that came before it.
    push_result(id, result);
    None
}

/// Lets call `id` end without an event. Its result must have no handle.
pub fn ignore(id: u64) {
    locked(&PENDING).remove(&id);
}

/// Drops the future of call `id`, which undoes its work, unless it has completed.
pub fn cancel(id: u64) {
    let handle = locked(&PENDING).get(&id).cloned();
    handle.iter().for_each(AbortHandle::abort);
}
