//! Child processes that can be frozen, and that never outlive this process.

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions};
use std::io::{self, BufRead, BufReader, Lines, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, mpsc};
use std::time::{Duration, Instant};

/// Blocks SIGTERM, and reports each one on the channel. Call it before any other thread starts.
///
/// `tokio::signal` would enable a feature that changes the library under test.
pub fn sigterm_receiver() -> tokio::sync::mpsc::Receiver<()> {
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    #[allow(unsafe_code)]
    // SAFETY: the calls write only to this set, and change the mask of this thread and of those that it starts.
    let set = unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&mut set);
        libc::sigaddset(&mut set, libc::SIGTERM);
        libc::pthread_sigmask(libc::SIG_BLOCK, &set, std::ptr::null_mut());
        set
    };
    std::thread::spawn(move || {
        #[allow(unsafe_code)]
        // SAFETY: waits for a signal of this set, and writes to the number alone.
        while unsafe { libc::sigwait(&set, &mut 0) } == 0 && sender.blocking_send(()).is_ok() {}
    });
    receiver
}

/// Has the kernel kill this process when the thread that started it ends. Only Linux can: elsewhere, a killed test leaves its servers.
pub fn die_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    Ok(())
}

/// Returns whether a process with this ID exists.
pub(crate) fn exists(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| rustix::process::test_kill_process(pid) != Err(rustix::io::Errno::SRCH))
}

/// A child process; killed when dropped, and when this process dies.
pub struct Process {
    child: Child,
    frozen: AtomicBool,
}

impl Process {
    /// Starts `command`.
    pub fn start(mut command: Command) -> io::Result<Process> {
        // The parent-death signal fires when the spawning *thread* ends. Test threads are short-lived, so one permanent
        // thread spawns all children.
        type Request = (Command, mpsc::Sender<io::Result<Child>>);
        static SPAWNER: LazyLock<mpsc::Sender<Request>> = LazyLock::new(|| {
            let (requests, queue) = mpsc::channel::<Request>();
            std::thread::spawn(move || {
                for (mut command, reply) in queue {
                    let _ = reply.send(command.spawn());
                }
            });
            requests
        });
        #[allow(unsafe_code)]
        // SAFETY: the closure makes one system call, which is allowed between fork and exec.
        unsafe {
            command.pre_exec(die_with_parent);
        }
        let (reply, answer) = mpsc::channel();
        SPAWNER.send((command, reply)).expect("the spawning thread never ends");
        Ok(Process { child: answer.recv().expect("it answers each request")?, frozen: AtomicBool::new(false) })
    }

    /// SIGSTOP; returns when the process has stopped.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        rustix::process::waitid(WaitId::Pid(self.pid()), WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT)
            .expect("wait for the stop");
        self.frozen.store(true, Ordering::SeqCst);
    }

    /// SIGCONT.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
        self.frozen.store(false, Ordering::SeqCst);
    }

    /// Whether it is stopped.
    pub(crate) fn frozen(&self) -> bool {
        self.frozen.load(Ordering::SeqCst)
    }

    /// SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// SIGKILL; returns when the process is gone.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Returns the value of `field` in the status of each of its threads.
    fn thread_status(&self, field: &str) -> Vec<String> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).expect("it runs");
        let of_thread = |thread: io::Result<std::fs::DirEntry>| {
            // A thread that has just ended is skipped.
            let status = std::fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
            status.lines().find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(':')?.trim().to_owned()))
        };
        threads.filter_map(of_thread).collect()
    }

    /// Whether all its threads are blocked. A thread that spins never is, however slow or busy the machine.
    pub fn is_asleep(&self) -> bool {
        self.thread_status("State").iter().all(|state| state.starts_with('S'))
    }

    /// Returns how often its threads have blocked. Unlike CPU time, this does not grow on a slow or busy machine.
    pub fn sleeps(&self) -> u64 {
        self.thread_status("voluntary_ctxt_switches").iter().map(|count| count.parse::<u64>().expect("a number")).sum()
    }

    /// Returns its resident anonymous memory, in bytes.
    pub fn resident(&self) -> i64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("it has memory");
        line.trim().trim_end_matches(" kB").parse::<i64>().expect("a number") * 1024
    }

    /// Whether it has exited.
    pub fn ended(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_some())
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn signal(&self, signal: Signal) {
        rustix::process::kill_process(self.pid(), signal).expect("signal a child");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A child process with a line protocol on stdin and stdout, such as `quorlock-worker` or `quorlock-testbed`.
pub struct PipedProcess {
    /// The process.
    pub process: Process,
    input: Option<ChildStdin>,
    output: Lines<BufReader<ChildStdout>>,
}

impl PipedProcess {
    /// Starts the program at `path` (in a test: `env!("CARGO_BIN_EXE_quorlock-worker")`).
    pub fn start(path: &str, args: &[&str]) -> PipedProcess {
        let mut command = Command::new(path);
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::start(command).expect("start the program");
        let input = process.child.stdin.take();
        let output = BufReader::new(process.child.stdout.take().expect("its output is a pipe")).lines();
        PipedProcess { process, input, output }
    }

    /// Writes one line to its input.
    pub fn send_line(&mut self, line: &str) {
        writeln!(self.input.as_ref().expect("its input is a pipe"), "{line}").expect("write to the program");
    }

    /// Waits for the next line of its output. Returns `None` at the end of the output.
    pub fn read_line(&mut self) -> Option<String> {
        self.output.next().map(|line| line.expect("read from the program"))
    }

    /// Closes its input, waits for it to exit, and returns whether it succeeded.
    pub fn finish(mut self) -> bool {
        self.input = None;
        self.process.child.wait().expect("wait for the program").success()
    }
}

/// Time since boot: the same clock in every process of the machine.
pub fn boot_time() -> Duration {
    #[cfg(target_os = "linux")]
    use rustix::time::ClockId::Boottime as CLOCK;
    #[cfg(not(target_os = "linux"))]
    use rustix::time::ClockId::Monotonic as CLOCK;
    let now = rustix::time::clock_gettime(CLOCK);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

/// Polls `condition` every 5 ms, and panics if it is still false after 10 s.
#[track_caller]
pub fn eventually(what: &str, condition: impl FnMut() -> bool) {
    eventually_after(Duration::ZERO, what, condition);
}

/// Like [`eventually`], for something that takes up to `delay` by design. The 10 s start after that.
#[track_caller]
pub fn eventually_after(delay: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    let limit = delay + Duration::from_secs(10);
    let deadline = Instant::now() + limit;
    while !condition() {
        assert!(Instant::now() < deadline, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
