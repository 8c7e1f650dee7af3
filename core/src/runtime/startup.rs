//! Builds the tokio runtime of the process and starts the runtime thread.
//!
//! quorlock has its own thread whatever runtime the caller uses, so that a lease is renewed while its holder blocks an event loop, holds
//! the GIL or burns CPU.

use crate::error::{Error, Result};
use crate::runtime::fork::DescriptorCanary;
use crate::runtime::shutdown::signal;
use crate::runtime::sync::Locked;
use crate::runtime::{Process, executor, resource_error, sys, threads};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::{Builder, Runtime};

pub(super) fn build_runtime(canary: &Arc<DescriptorCanary>) -> Result<Runtime> {
    let workers = match std::env::var("QUORLOCK_WORKER_THREADS") {
        Err(_) => 1,
        Ok(text) => text.trim().parse().ok().filter(|n| (1..=256).contains(n)).ok_or_else(|| {
            Error::invalid("QUORLOCK_WORKER_THREADS", format_args!("{text:?}"), "must be a number from 1 to 256")
        })?,
    };
    let mut builder = if workers == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    let (on_park, on_unpark) = (canary.clone(), canary.clone());
    builder
        .worker_threads(workers)
        .thread_name("quorlock")
        .enable_all()
        .on_thread_start(|| {
            executor::mark_runtime_thread();
            sys::SignalMask::all().apply();
        })
        .on_thread_park(move || on_park.park_forever_if_closed())
        .on_thread_unpark(move || on_unpark.park_forever_if_closed());
    threads::with_signals_blocked(|| builder.build()).map_err(|e| resource_error(&e))
}

/// Starts the runtime thread unless it is running. After a failure, the next call tries again.
pub(super) fn ensure_started(process: &'static Process) -> Result<&'static Process> {
    if !process.started.load(Ordering::Acquire) {
        let _guard = process.start_lock.locked();
        if !process.started.load(Ordering::Acquire) {
            if signal::is_opted_in()? {
                signal::install(process)?;
            }
            let io_task =
                process.reactor.io_task(process.handle(), || process.poll_io()).map_err(|e| resource_error(&e))?;
            if process.executor.is_single_threaded() {
                threads::spawn_thread(|| runtime_thread(process)).map_err(|e| resource_error(&e))?;
            }
            process.handle().spawn(io_task);
            process.started.store(true, Ordering::Release);
        }
    }
    Ok(process)
}

fn runtime_thread(process: &Process) {
    executor::mark_runtime_thread();
    process.canary.park_forever_if_closed();
    process.runtime.iter().for_each(|runtime| runtime.block_on(process.executor.run_forever()));
}
