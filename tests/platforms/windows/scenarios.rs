//! The Rust runner of the conformance scenarios, with the few parts of `quorlock-tests` that it needs.
#![cfg(windows)]

extern crate self as quorlock_tests;

#[path = "../../rust"]
mod shared {
    const TESTBED: &str = env!("CARGO_BIN_EXE_testbed-relay");
    mod conformance;
}
#[allow(dead_code, reason = "the testbed uses the rest")]
#[path = "../../testbed/src/words.rs"]
mod words;

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../conformance");

/// A child process with a line protocol on stdin and stdout. It exits when its input is closed.
struct PipedProcess(Child, Lines<BufReader<ChildStdout>>);

impl PipedProcess {
    fn start(path: &str, args: &[&str]) -> PipedProcess {
        let mut command = Command::new(path);
        let mut child = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let output = BufReader::new(child.stdout.take().expect("its output is a pipe")).lines();
        PipedProcess(child, output)
    }

    fn send_line(&mut self, line: &str) {
        writeln!(self.0.stdin.as_ref().expect("its input is a pipe"), "{line}").expect("write to the program");
    }

    fn read_line(&mut self) -> Option<String> {
        self.1.next().map(|line| line.expect("read from the program"))
    }

    fn finish(mut self) -> bool {
        self.0.wait().expect("wait for the program").success()
    }
}
