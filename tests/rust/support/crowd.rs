//! Many waiters in a worker process.

use crate::support::WORKER;
use quorlock_tests::PipedProcess;

/// Starts a process with `count` waiters, which is connected and waits for a line before they start.
pub fn crowd(urls: &str, name: &str, count: usize, options: &[&str]) -> PipedProcess {
    let count = count.to_string();
    let mut worker = PipedProcess::start(WORKER, &[&[urls, "crowd", name, &count], options].concat());
    assert!(worker.read_line().unwrap().starts_with("ready "));
    worker
}

/// Returns the fence, start and end of each lease, sorted by fence. Times are microseconds since boot.
pub fn leases(workers: &mut [PipedProcess], each: usize) -> Vec<(u64, u64, u64)> {
    let mut leases = Vec::new();
    for worker in workers {
        for _ in 0..each {
            let line = worker.read_line().expect("the worker reports each lease");
            let words: Vec<_> = line.split(' ').collect();
            assert_eq!(words[0], "served", "{line}");
            let [fence, from, to] = [2, 3, 4].map(|word| words[word].parse().unwrap());
            leases.push((fence, from, to));
        }
    }
    leases.sort_unstable();
    leases
}

pub fn assert_no_overlap(leases: &[(u64, u64, u64)]) {
    for pair in leases.windows(2) {
        assert!(pair[0].0 < pair[1].0 && pair[0].2 <= pair[1].1, "two leases overlap: {pair:?}");
    }
}
