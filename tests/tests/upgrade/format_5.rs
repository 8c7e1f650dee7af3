//! Format 5 added the record of a handoff, and the schedule in a job's record.

use super::script_of;
use crate::support::{HANG_LIMIT, client, client_with_long_timeout};
use quorlock::{ClientOptions, SkipReason};
use quorlock_tests::{Connection, Server, eventually, ms, queue_length};
use serde_json::Value;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

const HANDOFF: &str = "lock:{a}:queue:fence";
const KEYS: [&str; 5] = ["lock:{a}", "lock:{a}:fence", "lock:{a}:label", "lock:{a}:queue", HANDOFF];
const WINDOW_MS: &str = "30000";

/// A subscribed client of format 5. Its methods take the number of one of its callers.
struct OldClient<'a> {
    server: &'a Server,
    id: String,
    subscription: Connection,
}

impl<'a> OldClient<'a> {
    fn new(server: &'a Server, number: u8) -> OldClient<'a> {
        // A UUID of version 8 asks for handoff records.
        let id = format!("0000000000008{number:019x}");
        let mut subscription = Connection::open(server.address(), None, Some(HANG_LIMIT)).unwrap();
        subscription.call(&["SUBSCRIBE", &format!("lock:wake:{id}")]).unwrap().unwrap();
        OldClient { server, id, subscription }
    }

    fn run(&self, script: &str, keys: &[&str], caller: u8, args: &[&str]) -> Value {
        let (text, count, token) = (script_of(5, script), keys.len().to_string(), format!("{}.{caller:040x}", self.id));
        self.server.cmd(&[&["EVAL", &text, &count], keys, &[&token], args].concat())
    }

    /// Returns false if the caller has joined the queue instead.
    fn acquire(&self, caller: u8) -> bool {
        let reply = self.run("acquire", &KEYS, caller, &["30000", "3630000", "", "1", "0", WINDOW_MS]);
        reply.is_number() || reply[0] == 1
    }

    /// Waits for a handoff, claims it, and returns its fence.
    fn claim(&mut self, caller: u8) -> u64 {
        loop {
            let message = self.subscription.read().unwrap().unwrap();
            if let ["granted", _, fence, ..] = message[2].as_str().unwrap().split([' ', ',']).collect::<Vec<_>>()[..] {
                assert_eq!(self.run("claim", &[KEYS[0], KEYS[1], HANDOFF], caller, &["30000", fence, ""])[0], 1);
                return fence.parse().unwrap();
            }
        }
    }

    fn release(&self, caller: u8) {
        assert_eq!(self.run("release", &KEYS, caller, &[WINDOW_MS]), 1);
    }
}

#[test]
fn handoffs_pass_between_the_versions_in_fifo_order() {
    let server = Server::start();
    let mut old = OldClient::new(&server, 1);
    let options = ClientOptions { claim_window: Some(ms(30_000)), ..ClientOptions::default() };
    let first = quorlock::blocking::Client::with_options(server.url(), options).unwrap().lock("a").acquire().unwrap();
    assert!(!old.acquire(1));
    let lock = client_with_long_timeout(server.url()).lock("a");
    let last = thread::spawn(move || lock.acquire().unwrap());
    eventually("both wait", || queue_length(&server, "a") == 2);

    first.release().unwrap();
    let (record, second) = (server.get(HANDOFF), old.claim(1));
    assert_eq!(record, Some(format!("{} {second}", old.id)));
    assert!(!last.is_finished());
    old.release(1);
    let third = last.join().unwrap();
    assert!(first.fence() < second && second < third.fence());
    assert!(!server.exists(HANDOFF), "the claim deletes the record");
}

#[test]
fn a_client_that_missed_a_handoff_of_format_5_loses_all_its_entries() {
    let server = Server::start();
    let [holder, frozen] = [1, 2].map(|number| OldClient::new(&server, number));
    assert!(holder.acquire(1) && !frozen.acquire(1) && !frozen.acquire(2));
    holder.release(1);
    // The claim window ends.
    server.cmd(&["DEL", KEYS[0]]);
    assert_eq!(queue_length(&server, "a"), 1);
    assert!(client(server.url()).lock("a").try_acquire().unwrap().is_some());
    assert_eq!(queue_length(&server, "a"), 0);
}

#[test]
fn a_job_record_keeps_its_success_its_schedule_and_its_previous_tick() {
    let server = Server::start();
    server.cmd(&["SET", "lock:{report}:result:result", include_str!("../../formats/5/job_record.txt")]);
    // The job ran on days 0 and 2.
    let day = |number: u64| UNIX_EPOCH + Duration::from_secs(1_750_035_600 + number * 86_400);
    let client = client(server.url());
    let metrics = client.job_metrics(["report"]).unwrap();
    assert!(metrics.contains("quorlock_job_due_tick_timestamp_seconds{name=\"report\"} 1750294800\n"), "{metrics}");

    let job = client.scheduled("report").cron("0 3 * * *").tz("Europe/Berlin").build().unwrap().at(day(2));
    assert_eq!(job.begin().unwrap().into_result().expect_err("the tick has succeeded").reason, SkipReason::Done);
    let (run, _lease) = job.again().begin().unwrap().into_result().expect("a repeat always runs");
    assert_eq!((run.tick(), run.last_tick(), run.attempt()), (day(2), Some(day(0)), 2));
}
