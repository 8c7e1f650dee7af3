//! Linux: what only its kernel gives.
#![allow(unsafe_code)]

use super::Slept;
use crate::runtime::shutdown::at_end;
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::thread::futex;
use rustix::time::{ClockId, Timespec, clock_gettime};
use std::cell::Cell;
use std::io;
use std::mem::zeroed;
use std::ops::Range;
use std::ptr::{from_ref, null_mut};
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// Nanoseconds of a clock that runs in suspend.
pub(crate) fn now() -> u64 {
    let t = clock_gettime(ClockId::Boottime);
    t.tv_sec as u64 * 1_000_000_000 + t.tv_nsec as u64
}

/// Timers stand still while the machine is asleep. One on the clock that runs in suspend goes off at once when it wakes: `woke` is
/// called then, for ever.
pub(crate) async fn watch_suspend(woke: impl Fn()) {
    let Ok(timer) = timer(Duration::from_secs(1)) else { return };
    let mut asleep = slept();
    while let Ok(mut ready) = timer.readable().await {
        let _ = rustix::io::read(timer.get_ref(), &mut [0; 8]);
        ready.clear_ready();
        if slept() > asleep + Duration::from_millis(1) {
            asleep = slept();
            woke();
        }
    }
}

/// Sleeps for less than a timer of the runtime can.
pub(crate) async fn sleep_exactly(time: Duration) -> io::Result<()> {
    timer(time)?.readable().await.map(drop)
}

/// A descriptor that can be read whenever so much time has passed.
fn timer(every: Duration) -> io::Result<AsyncFd<Arc<OwnedFd>>> {
    use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime};

    let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
    // Zero would switch it off.
    let every = Timespec::try_from(every.max(Duration::from_micros(1))).map_err(io::Error::other)?;
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &Itimerspec { it_interval: every, it_value: every })?;
    super::readable(Arc::new(timer))
}

/// How long the machine has been asleep since it was started.
fn slept() -> Duration {
    let read = |clock| {
        let t = clock_gettime(clock);
        Duration::new(t.tv_sec as u64, t.tv_nsec as u32)
    };
    // In this order the reading is never too large.
    let running = read(ClockId::Boottime);
    running.saturating_sub(read(ClockId::Monotonic))
}

/// Whether the current stack has room for any of our tasks, such as a TLS handshake. A coroutine's stack lies outside the thread's own
/// and has an unknown size, so the answer there is no.
pub(crate) fn stack_has_room() -> bool {
    /// The free stack that a thread needs to run tasks.
    const ROOM: usize = 448 * 1024;
    thread_local! {
        static BOUNDS: Cell<Option<(usize, usize)>> = const { Cell::new(None) };
    }
    let here = 0u8;
    let here = from_ref(std::hint::black_box(&here)).addr();
    let (low, high) = BOUNDS.get().unwrap_or_else(|| {
        let stack = main_stack().filter(|stack| stack.contains(&here)).or_else(thread_stack).unwrap_or_default();
        BOUNDS.set(Some((stack.start, stack.end)));
        (stack.start, stack.end)
    });
    (low + ROOM..high).contains(&here)
}

/// The addresses to which the main thread's stack can grow, if this is the main thread. musl reports only the part that is mapped
/// already, and glibc needs /proc.
fn main_stack() -> Option<Range<usize>> {
    /// Other mappings may lie within a larger limit, if the program has raised it.
    const USUAL_LIMIT: u64 = 8 << 20;
    if rustix::thread::gettid() != rustix::process::getpid() {
        return None;
    }
    // SAFETY: reads the auxiliary vector. The kernel puts the program's name at the top of the stack.
    let top = unsafe { libc::getauxval(libc::AT_EXECFN) } as usize;
    let limit =
        rustix::process::getrlimit(rustix::process::Resource::Stack).current.unwrap_or(u64::MAX).min(USUAL_LIMIT);
    Some(top.checked_sub(usize::try_from(limit).ok()?)?..top)
}

/// The addresses of this thread's stack.
fn thread_stack() -> Option<Range<usize>> {
    let (mut low, mut size) = (null_mut(), 0);
    // SAFETY: the calls write only to `attributes`, which the first one initializes, and to `low` and `size`.
    unsafe {
        let mut attributes = zeroed();
        if libc::pthread_getattr_np(libc::pthread_self(), &mut attributes) != 0 {
            return None;
        }
        libc::pthread_attr_getstack(&attributes, &mut low, &mut size);
        libc::pthread_attr_destroy(&mut attributes);
    }
    Some(low.addr()..low.addr() + size)
}

/// Caches the process id in a page that a fork clears. Null before the first use.
static PAGE: AtomicPtr<AtomicU32> = AtomicPtr::new(null_mut());

/// The process id, mostly without a system call: from a page of memory that the kernel empties in a forked child.
pub(crate) fn pid() -> u32 {
    /// In place of a page, where the kernel does not empty one.
    static NONE: AtomicU32 = AtomicU32::new(0);

    let page = PAGE.load(Ordering::Acquire);
    // SAFETY: null, or `NONE`, or a page that is never unmapped.
    let Some(known) = (unsafe { page.as_ref() }) else {
        // Two threads may both map one: the other page is then unused.
        PAGE.store(emptied_by_fork().unwrap_or(from_ref(&NONE).cast_mut()), Ordering::Release);
        return std::process::id();
    };
    match known.load(Ordering::Relaxed) {
        0 => {
            let pid = std::process::id();
            if !std::ptr::eq(known, &NONE) {
                known.store(pid, Ordering::Relaxed);
            }
            pid
        }
        pid => pid,
    }
}

/// Maps a page that is cleared in a forked child.
///
/// An emulator such as qemu-user may accept `MADV_WIPEONFORK` and ignore it. So we distrust a system that also accepts an invalid advice,
/// and clear the page in a fork handler too. The handler alone would miss a raw `clone` or `_Fork`.
fn emptied_by_fork() -> Option<*mut AtomicU32> {
    const SIZE: usize = 4096;
    const INVALID_ADVICE: libc::c_int = -1;
    extern "C" fn clear() {
        // SAFETY: as in `pid`.
        if let Some(known) = unsafe { PAGE.load(Ordering::Acquire).as_ref() } {
            known.store(0, Ordering::Relaxed);
        }
    }
    let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: a mapping of its own, of which nobody else knows; it is aligned to a page and full of zeros.
    unsafe {
        let page = libc::mmap(null_mut(), SIZE, access, kind, -1, 0);
        if page == libc::MAP_FAILED {
            return None;
        }
        if libc::madvise(page, SIZE, INVALID_ADVICE) == 0
            || libc::madvise(page, SIZE, libc::MADV_WIPEONFORK) != 0
            || libc::pthread_atfork(None, None, Some(clear)) != 0
        {
            libc::munmap(page, SIZE);
            return None;
        }
        Some(page.cast())
    }
}

/// Lets a thread sleep, in a futex, until a future is to be polled again: 0 or 1.
#[derive(Default)]
pub(crate) struct Sleeper(AtomicU32);

impl Sleeper {
    pub(crate) fn sleep(&self, limit: Duration) -> Slept {
        let limit = Timespec { tv_sec: limit.as_secs() as i64, tv_nsec: i64::from(limit.subsec_nanos()) };
        let slept = futex::wait(&self.0, futex::Flags::PRIVATE, 0, Some(&limit));
        self.0.swap(0, Ordering::Acquire);
        match slept {
            Ok(()) | Err(Errno::AGAIN) => Slept::Woken,
            Err(Errno::TIMEDOUT) => Slept::Limit,
            // A signal ends a futex' wait that has a limit, whatever its handler was set up with.
            Err(_) => Slept::Signal,
        }
    }

    pub(crate) fn wake(&self) {
        self.0.store(1, Ordering::Release);
        let _ = futex::wake(&self.0, futex::Flags::PRIVATE, 1);
    }
}

/// What is written to the second can be read from the first. Neither blocks.
pub(super) fn wire() -> io::Result<(Arc<OwnedFd>, Arc<OwnedFd>)> {
    use rustix::event::{EventfdFlags, eventfd};
    let fd = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
    Ok((fd.clone(), fd))
}

/// Ends a connection whose peer has not confirmed what was sent to it for so long.
pub(crate) fn limit_silence(socket: &socket2::Socket, limit: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(limit))
}

/// Sees to it that [`at_end`] is called: makes sure that the linker takes [`FINALIZER`], which nobody calls by its name.
pub(crate) fn hear_end() {
    std::hint::black_box(&FINALIZER);
}

/// `exit` calls it after C++ destructors and `atexit` handlers.
#[used]
// SAFETY: the section holds functions of this type.
#[unsafe(link_section = ".fini_array")]
static FINALIZER: extern "C" fn() = finalize;

/// The finalizers of other libraries may follow this one. glibc runs an exit handler that is registered now after all of them.
extern "C" fn finalize() {
    #[cfg(target_env = "gnu")]
    if crate::runtime::in_use().is_some() {
        unsafe extern "C" {
            fn __cxa_atexit(
                call: extern "C" fn(*mut libc::c_void),
                argument: *mut libc::c_void,
                library: *mut libc::c_void,
            ) -> libc::c_int;
        }
        extern "C" fn last(_: *mut libc::c_void) {
            at_end();
        }
        // SAFETY: this library is not unloaded while it is in use, as its threads run. Naming no library keeps the handler from being run
        // with this library's own.
        if unsafe { __cxa_atexit(last, null_mut(), null_mut()) } == 0 {
            return;
        }
    }
    at_end();
}

/// Flushes C's output streams, as `exit` is about to.
pub(crate) fn flush_streams() {
    // glibc's `fflush(NULL)` would wait for a thread that is blocked reading stdin. Its `fcloseall` is what its `exit` calls: the streams
    // stay open, unbuffered.
    #[cfg(target_env = "gnu")]
    {
        unsafe extern "C" {
            safe fn fcloseall() -> libc::c_int;
        }
        fcloseall();
    }
    #[cfg(not(target_env = "gnu"))]
    // SAFETY: null means all streams.
    unsafe {
        libc::fflush(null_mut());
    }
}

/// A timer of the kernel that ends the process.
pub(super) struct Deadline(libc::timer_t);

// SAFETY: a number of the kernel's, whatever its type; every thread may use it.
unsafe impl Send for Deadline {}
// SAFETY: as above.
unsafe impl Sync for Deadline {}

impl Deadline {
    pub(super) fn new() -> io::Result<Deadline> {
        // SAFETY: writes only to `timer`; the notice is plain data.
        unsafe {
            let mut notice: libc::sigevent = zeroed();
            notice.sigev_notify = libc::SIGEV_SIGNAL;
            notice.sigev_signo = libc::SIGKILL;
            let mut timer = zeroed();
            match libc::timer_create(libc::CLOCK_BOOTTIME, &mut notice, &mut timer) {
                0 => Ok(Deadline(timer)),
                _ => Err(io::Error::last_os_error()),
            }
        }
    }

    /// Starts it, and returns whether that worked. Async-signal-safe.
    pub(super) fn set(&self, limit: Duration) -> bool {
        // SAFETY: a timer of this process, which is never deleted.
        unsafe {
            let mut once: libc::itimerspec = zeroed();
            once.it_value.tv_nsec = limit.subsec_nanos().into();
            once.it_value.tv_sec = limit.as_secs() as _; // musl is about to change it
            libc::timer_settime(self.0, 0, &once, null_mut()) == 0
        }
    }
}

/// Where this thread's error number is.
pub(super) fn errno() -> *mut libc::c_int {
    // SAFETY: always there.
    unsafe { libc::__errno_location() }
}
