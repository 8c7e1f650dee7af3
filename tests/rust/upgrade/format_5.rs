//! Format 5 added the schedule to a job's record.

use crate::support::client;
use quorlock::SkipReason;
use quorlock_tests::Server;
use std::time::{Duration, UNIX_EPOCH};

#[test]
fn a_job_record_keeps_its_success_its_schedule_and_its_previous_tick() {
    let server = Server::start();
    server.cmd(&["SET", "lock:{report}:result:result", include_str!("../../compatibility/formats/5/job_record.txt")]);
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
