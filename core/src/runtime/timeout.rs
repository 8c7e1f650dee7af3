//! The limit of a call, cheap enough for every command.
//!
//! A timer of its own for each call costs two system calls: it is always the earliest, so the runtime's driver has to
//! be woken to take note of it, and hardly one in a million goes off. Here one ticker serves all calls of the process,
//! and rests when there are none; a limit is kept to within one tick. It wakes only those whose time has come: thousands may wait for a busy
//! server, and must leave it the processor.
//!
//! Where this process itself stood still (it was frozen, or had no processor), answers lie unread: that is no silence of the server. So
//! of a tick that comes late only a part counts.

use crate::runtime::Process;
use crate::runtime::reactor::Listener;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// How late a limit may be noticed.
const TICK: Duration = Duration::from_millis(5);
const TICK_US: u64 = TICK.as_micros() as u64;
/// What a tick that came late counts: less than that is the timers' usual dither.
const LATE_TICK: Duration = Duration::from_millis(10);
/// Ticks without a call after which the ticker rests.
const REST_AFTER: u32 = 20;

/// What a call with so many bytes may take beyond the limit of a small one: a server that receives a large value, at 5 MB a
/// second or more, is not silent.
pub(crate) fn travel(bytes: usize) -> Duration {
    Duration::from_nanos(200).saturating_mul(bytes.try_into().unwrap_or(u32::MAX))
}

/// Ticks until it comes to the same place again: who waits longer is woken too often by so much.
const TURNS: usize = 64;

/// The ticker and those who wait for it.
pub(crate) struct Limits {
    /// By the tick at which they are to be woken.
    turns: [Notify; TURNS],
    calls: AtomicUsize,
    awake: AtomicBool,
    /// For how long this process has been attentive, in µs.
    attentive: AtomicU64,
}

impl Default for Limits {
    fn default() -> Limits {
        let (calls, awake, attentive) = Default::default();
        Limits { turns: std::array::from_fn(|_| Notify::new()), calls, awake, attentive }
    }
}

impl Process {
    /// Runs `work` until `deadline`; `None` if it takes longer.
    pub(crate) async fn until<T>(&'static self, deadline: Instant, work: impl Future<Output = T>) -> Option<T> {
        let limits = &self.limits;
        let _counted = Counted::new(&limits.calls);
        // The first tick may have begun before.
        let patience = (deadline.saturating_duration_since(Instant::now()).saturating_sub(TICK)).as_micros() as u64;
        let due = limits.attentive.load(Ordering::SeqCst) + patience;
        self.wake_ticker();
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Some(done),
                () = limits.tick(due) => {
                    if Instant::now() >= deadline && limits.attentive.load(Ordering::SeqCst) >= due {
                        return None;
                    }
                }
            }
        }
    }

    pub(crate) fn wake_ticker(&'static self) {
        if !self.limits.awake.swap(true, Ordering::SeqCst) {
            self.spawn(self.limits.run(&self.listener));
        }
    }
}

impl Limits {
    /// The next tick from `due` on, by the time of `attentive`; or an earlier one.
    async fn tick(&self, due: u64) {
        loop {
            let turn = (due / TICK_US).max(self.attentive.load(Ordering::SeqCst) / TICK_US + 1);
            let come = self.turns[turn as usize % TURNS].notified();
            // Unless it came just now, before we waited for it.
            if self.attentive.load(Ordering::SeqCst) / TICK_US < turn {
                return come.await;
            }
        }
    }

    async fn run(&self, listener: &Listener) {
        let mut idle = 0;
        while idle < REST_AFTER || listener.is_lent() {
            let began = Instant::now();
            sleep(TICK).await;
            listener.tick();
            let passed = began.elapsed().min(LATE_TICK).as_micros() as u64;
            let before = self.attentive.fetch_add(passed, Ordering::SeqCst);
            idle = if self.calls.load(Ordering::SeqCst) == 0 { idle + 1 } else { 0 };
            for turn in before / TICK_US + 1..=(before + passed) / TICK_US {
                self.turns[turn as usize % TURNS].notify_waiters();
            }
        }
        self.awake.store(false, Ordering::SeqCst);
        // A call that came in just now has seen it awake: one of the two sees the other, as all four are ordered.
        if (self.calls.load(Ordering::SeqCst) > 0 || listener.is_lent()) && !self.awake.swap(true, Ordering::SeqCst) {
            Box::pin(self.run(listener)).await;
        }
    }
}

/// One more, as long as it lives.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    fn new(count: &'a AtomicUsize) -> Counted<'a> {
        count.fetch_add(1, Ordering::SeqCst);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
