//! A pending call, for programs with their own event loop. They poll its descriptor, and then finish or cancel it.

use crate::caller::Request;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{output, required};
use crate::lease::quorlock_lease;
use core_::bridge::{self, Here, Task};
use core_::{Error, ErrorKind, Lease, Result};
use std::ffi::c_int;
use std::io::{PipeReader, PipeWriter, Read, Write};
use std::mem::MaybeUninit;
use std::sync::{Arc, Mutex, PoisonError};

/// An asynchronous call, begun by a function whose name ends in _start.
///
/// Watch the descriptor from quorlock_call_fd. When it is readable, stop watching it and call quorlock_call_finish. That
/// function and quorlock_call_cancel free the call. Until then, it uses two descriptors.
pub struct quorlock_call(Running, pub(crate) Request);

struct Running {
    here: Here,
    task: Task,
    reader: PipeReader,
    /// `None` once the program has ended the call. This prevents a write to a pipe without a reader, which would raise SIGPIPE.
    completion: Arc<Mutex<Option<Completion>>>,
}

struct Completion {
    writer: PipeWriter,
    result: Option<Result<Option<Lease>>>,
}

impl quorlock_call {
    pub(crate) fn start(
        request: &Request,
        work: impl Future<Output = Result<Option<Lease>>> + Send + 'static,
    ) -> Result<Box<quorlock_call>> {
        // Each copy of the future would take kilobytes of what may be a coroutine's stack.
        let work = Box::pin(work);
        let here = Here::new()?;
        let no_descriptor = |error| {
            Error::new(
                ErrorKind::Unavailable,
                format!("cannot create a file descriptor for the call (ulimit -n): {error}"),
            )
        };
        let (reader, writer) = std::io::pipe().map_err(no_descriptor)?;
        let completion = Arc::new(Mutex::new(Some(Completion { writer, result: None })));
        let slot = completion.clone();
        let task = bridge::spawn(work, move |result| {
            if let Some(completion) = &mut *slot.lock().unwrap_or_else(PoisonError::into_inner) {
                completion.result = Some(result);
                let _ = completion.writer.write(&[1]);
            }
        });
        Ok(Box::new(quorlock_call(Running { here, task, reader, completion }, request.clone())))
    }
}

impl Running {
    /// Ends the call, and returns its result if there is one. With `wait`, this first blocks until there is.
    fn end(mut self, wait: bool) -> Option<Result<Option<Lease>>> {
        if !self.here.lasts() {
            std::mem::forget(self);
            return Some(Err(Error::new(ErrorKind::Closed, "the call was started in another process")));
        }
        let completion = || self.completion.lock().unwrap_or_else(PoisonError::into_inner);
        if wait && completion().as_ref().is_some_and(|completion| completion.result.is_none()) {
            let _ = self.reader.read_exact(&mut [0]);
        }
        self.task.cancel();
        completion().take()?.result
    }
}

/// Stores in `fd` a descriptor for poll, epoll or libuv, which becomes and stays readable when the call has ended. The call
/// owns it, so do not read or close it. Returns QUORLOCK_INVALID on Windows.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_fd(
    call: Option<&quorlock_call>,
    fd: Option<&mut MaybeUninit<c_int>>,
) -> quorlock_status {
    status(call, || {
        let fd = output("fd", fd, -1)?;
        *fd = descriptor(&required("call", call)?.0.reader)?;
        Ok(())
    })
}

#[cfg(unix)]
fn descriptor(reader: &PipeReader) -> Result<c_int> {
    Ok(std::os::fd::AsRawFd::as_raw_fd(reader))
}

#[cfg(not(unix))]
fn descriptor(_: &PipeReader) -> Result<c_int> {
    Err(Error::new(ErrorKind::Invalid, "the _start functions need file descriptors, which this platform does not have"))
}

/// Returns the status of the started function, and frees the call. `lease` receives the acquired lease or NULL. If `lease`
/// itself is NULL, that lease is released.
///
/// If the call has not ended, this waits for it. Where it cannot wait (in a callback, or if your event loop made the descriptor
/// non-blocking), it cancels the call and returns QUORLOCK_CANCELLED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_finish(
    call: Option<Box<quorlock_call>>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let request = call.as_ref().map(|call| call.1.clone());
    status(request.as_ref(), || {
        let lease = lease.map(|lease| lease.write(None));
        let quorlock_call(running, request) = *required("call", call)?;
        let too_early =
            || Err(Error::new(ErrorKind::Cancelled, "the call was finished before its descriptor was readable"));
        let acquired = running.end(!bridge::on_runtime_thread()).unwrap_or_else(too_early)?;
        if let Some(lease) = lease {
            *lease = acquired.map(|acquired| Box::new(quorlock_lease(acquired.into(), request)));
        }
        Ok(())
    })
}

/// Cancels and frees the call, without waiting. A lock that it has acquired is released, and a release in progress continues.
/// Stop watching its descriptor first.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_cancel(call: Option<Box<quorlock_call>>) {
    boundary((), || {
        drop(call.map(|call| call.0.end(false)));
        Ok(())
    })
}
