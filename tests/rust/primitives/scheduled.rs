//! Scheduled jobs. The scenarios `scheduled*` cover their main rules in all languages, and the simulation covers them under faults.

use crate::support::{LONG, client, client_of};
use quorlock::blocking::{Client, JobRun, Lease, ScheduledJob};
use quorlock::{ClientOptions, Error, ErrorKind, JobFailure, LockOptions, RunOutcome, SkipReason};
use quorlock_tests::{Server, as_lock_user, eventually, ms, queue_length, run};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const RECORD: &str = "lock:{report}:result:result";

fn minute(number: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_750_000_020 + 60 * number)
}

fn report(client: &Client) -> ScheduledJob {
    client.scheduled("report").wait(LONG).build().unwrap()
}

fn start(job: &ScheduledJob, tick: u64) -> (JobRun, Lease) {
    job.at(minute(tick)).begin().unwrap().into_result().expect("the tick is due")
}

fn succeed(job: &ScheduledJob, tick: u64) {
    let (run, lease) = start(job, tick);
    run.succeed(&lease).unwrap();
}

fn skip_reason(job: &ScheduledJob, tick: u64) -> SkipReason {
    job.at(minute(tick)).begin().unwrap().into_result().expect_err("the tick is skipped").reason
}

#[test]
fn a_run_takes_six_round_trips_and_a_skip_one() {
    let server = Server::start();
    let job = report(&client(server.url()));
    succeed(&job, 0);
    let mut monitor = server.monitor();
    succeed(&job, 1);
    assert_eq!(monitor.calls(), 6);
    monitor.clear();
    assert_eq!(skip_reason(&job, 1), SkipReason::Done);
    assert_eq!(monitor.calls(), 1);
}

#[test]
fn run_records_the_type_of_an_error_but_not_its_message() {
    let server = Server::start();
    let job = report(&client(server.url())).at(minute(0));
    let fail = || Err::<(), _>(Error::new(ErrorKind::Stale, "password secret"));
    assert_eq!(job.run(|_, _| fail()).unwrap_err().message(), "password secret");
    let in_task = job.as_ref().clone();
    run(async { tokio::spawn(async move { in_task.run(async |_, _| fail()).await }).await }).unwrap().unwrap_err();
    let attempt = job.record().unwrap().last_attempt.unwrap();
    assert_eq!((attempt.outcome, attempt.attempt), (RunOutcome::Failed, 2));
    assert_eq!(attempt.error_type.as_deref(), Some("quorlock::error::Error"));
    assert!(!server.get(RECORD).unwrap().contains("secret"));
}

#[test]
fn run_drops_the_body_when_the_lease_is_lost() {
    let server = Server::start();
    let job = client(server.url()).scheduled("report").max_hold(ms(2000)).build().unwrap().at(minute(0));
    let hangs = run(job.as_ref().run(async |_, _| std::future::pending::<Result<(), Error>>().await));
    assert_eq!(hangs.unwrap_err().kind(), ErrorKind::Lost);
    eventually("the run is lost", || job.record().unwrap().last_attempt.unwrap().outcome == RunOutcome::Lost);
}

#[test]
fn the_record_has_the_host_start_and_duration_and_expires_after_400_days() {
    let server = Server::start();
    let (job, before) = (report(&client(server.url())), SystemTime::now() - ms(1));
    let (run, lease) = start(&job, 0);
    std::thread::sleep(ms(50));
    run.succeed(&lease).unwrap();
    let record = job.record().unwrap();
    let success = record.last_success.clone().unwrap();
    assert_eq!((success.tick, success.fence, success.attempt), (minute(0), lease.fence(), 1));
    assert_eq!(success.host, std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim());
    assert!(success.started >= before && success.duration >= Some(ms(50)), "{success:?}");
    assert!(record.success_age().unwrap() <= before.elapsed().unwrap());
    assert!((399..=400).contains(&(server.pttl(RECORD) / 86_400_000)) && server.get(RECORD).unwrap().len() < 400);
}

#[test]
fn a_crashed_run_is_retried_after_retry_after_which_does_not_delay_the_next_tick() {
    let server = Server::start();
    let options = LockOptions { ttl: Some(ms(2000)), wait: Some(LONG.into()), ..LockOptions::default() };
    let job = |delay| client(server.url()).scheduled("report").lock_options(options.clone()).retry_after(delay).build();
    let (short, long) = (job(ms(1500)).unwrap(), job(10 * LONG).unwrap());
    let began = Instant::now();
    start(&short, 0).1.as_ref().abandon();
    let (retry, lease) = start(&short, 0);
    assert!(retry.attempt() == 2 && began.elapsed() >= ms(3400), "{:?}", began.elapsed());
    lease.as_ref().abandon();
    assert_eq!(skip_reason(&long, 0), SkipReason::RetryAfter);
    succeed(&long, 1);
}

#[test]
fn a_waiter_skips_its_tick_if_another_tick_gets_the_lock_first() {
    let server = Server::start();
    let job = report(&client(server.url()));
    let blocker = client(server.url()).lock("report").acquire().unwrap();
    std::thread::scope(|scope| {
        let first = scope.spawn(|| start(&job, 0));
        eventually("it waits", || queue_length(&server, "report") == 1);
        let second = scope.spawn(|| skip_reason(&job, 1));
        eventually("both wait", || queue_length(&server, "report") == 2);
        blocker.release().unwrap();
        let running = first.join().unwrap();
        assert_eq!(second.join().unwrap(), SkipReason::Overlap);
        assert!(running.1.held());
    });
}

#[test]
fn ticks_do_not_pile_up_behind_a_plain_lock_of_the_same_name() {
    let server = Server::start();
    let _blocker = client(server.url()).lock("report").acquire().unwrap();
    let options = LockOptions { ttl: Some(ms(2000)), ..LockOptions::default() };
    let job = client(server.url()).scheduled("report").lock_options(options).build().unwrap();
    assert_eq!(skip_reason(&job, 0), SkipReason::Overlap);
    eventually("it has left the queue", || queue_length(&server, "report") == 0);
}

#[test]
fn an_outage_without_a_holder_is_an_error_and_not_a_skip() {
    let server = Server::with_args(&["--min-replicas-to-write", "1"]);
    let options = LockOptions { ttl: Some(ms(2000)), wait: Some(ms(7000).into()), ..LockOptions::default() };
    let job = client(server.url()).scheduled("report").lock_options(options).build().unwrap();
    assert_eq!(job.at(minute(0)).begin().unwrap_err().kind(), ErrorKind::Unavailable);
}

#[test]
fn a_tick_far_ahead_is_refused_without_taking_the_lock() {
    let server = Server::start();
    let client = client(server.url());
    let error = report(&client).at(SystemTime::now() + 10 * LONG).begin().unwrap_err();
    assert_eq!((error.kind(), client.stats().attempts), (ErrorKind::Refused, 0));
}

#[test]
fn a_call_stops_waiting_for_retry_after_when_a_later_tick_starts() {
    let server = Server::start();
    let client = client(server.url());
    let job = client.scheduled("report").retry_after(100 * LONG).build().unwrap();
    let fail = |tick| {
        let (run, lease) = start(&job, tick);
        run.fail(&lease, JobFailure::ExitStatus(1)).unwrap();
    };
    fail(0);
    let mut monitor = server.monitor();
    std::thread::scope(|scope| {
        let standby = scope.spawn(|| skip_reason(&job, 0));
        eventually("it has read the record", || monitor.calls() > 0);
        fail(1);
        assert_eq!(standby.join().unwrap(), SkipReason::RetryAfter);
    });
}

#[test]
fn a_success_during_a_restart_is_recorded_with_the_lock_restored() {
    let server = Server::start();
    let job = report(&client(server.url()));
    let (run, lease) = start(&job, 0);
    server.kill();
    server.start_empty();
    run.succeed(&lease).unwrap();
    assert_eq!(skip_reason(&job, 0), SkipReason::Done);
}

#[test]
fn a_record_survives_a_quorum_whose_fences_have_fallen() {
    let servers = Server::several::<3>();
    let job = report(&client_of(&servers));
    succeed(&job, 0);
    eventually("all have it", || servers.iter().all(|it| it.get(RECORD).is_some_and(|it| it.contains("succeeded"))));
    // The servers' clocks were far ahead when this was written.
    let ahead = format!("8000000000000000 {}", servers[0].get(RECORD).unwrap().split_once(' ').unwrap().1);
    servers[0].cmd(&["SET", RECORD, &ahead]);
    succeed(&job, 1);
    assert_eq!(job.record().unwrap().last_success.unwrap().tick, minute(1));
}

#[test]
fn forget_is_not_undone_by_a_server_that_missed_it() {
    let servers = Server::several::<3>();
    let job = report(&client_of(&servers));
    succeed(&job, 5);
    eventually("it has the success", || servers[0].get(RECORD).is_some_and(|it| it.contains("succeeded")));
    let old = servers[0].get(RECORD).unwrap();
    job.forget().unwrap();
    eventually("it has the empty record", || servers[0].get(RECORD).unwrap() != old);
    servers[0].cmd(&["SET", RECORD, &old]);
    assert_eq!(job.record().unwrap().last_success, None);
}

#[test]
fn a_damaged_record_is_refused_until_it_is_forgotten() {
    let server = Server::start();
    let job = report(&client(server.url()));
    server.cmd(&["SET", RECORD, "something else"]);
    let error = job.at(minute(0)).begin().unwrap_err();
    assert!(error.kind() == ErrorKind::Refused && error.message().contains(RECORD), "{error}");
    job.forget().unwrap();
    succeed(&job, 0);
}

#[test]
fn the_documented_acl_is_enough_and_a_missing_permission_is_named() {
    let server = Server::start();
    server.add_lock_user(&[]);
    let job = report(&client(as_lock_user(&server.url())));
    succeed(&job, 0);
    assert_eq!(job.record().unwrap().last_success.unwrap().tick, minute(0));
    job.forget().unwrap();
    server.add_lock_user(&["-time"]);
    let error = job.at(minute(1)).begin().unwrap_err();
    assert!(error.kind() == ErrorKind::Refused && error.to_string().to_lowercase().contains("time"), "{error}");
}

#[test]
fn a_run_is_confirmed_by_replicas_if_the_client_asks_for_that() {
    let primary = Server::start();
    let replica = primary.replica();
    let options = ClientOptions { confirm_replicas: Some(1), ..ClientOptions::default() };
    succeed(&report(&Client::with_options(primary.url(), options).unwrap()), 0);
    assert!(replica.get(RECORD).unwrap().contains("succeeded"));
}

#[test]
fn a_run_ends_only_with_its_own_lease_and_only_once() {
    let server = Server::start();
    let (client, job) = (client(server.url()), report(&client(server.url())));
    let (run, lease) = start(&job, 0);
    assert_eq!(run.succeed(&client.lock("other").acquire().unwrap()).unwrap_err().kind(), ErrorKind::Invalid);
    run.succeed(&lease).unwrap();
    assert_eq!(run.succeed(&lease).unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn metrics_escape_names_and_list_each_job_once() {
    let server = Server::start();
    let client = client(server.url());
    succeed(&report(&client), 0);
    let page = client.job_metrics(["report", "a\"b\n", "report"]).unwrap();
    let successes: Vec<_> =
        page.lines().filter(|line| line.starts_with("quorlock_job_last_success_timestamp")).collect();
    assert_eq!(successes.len(), 2, "{page}");
    assert_eq!(successes[0], r#"quorlock_job_last_success_timestamp_seconds{name="a\"b\n"} 0"#);
    let ended: f64 = successes[1].rsplit(' ').next().unwrap().parse().unwrap();
    assert!((UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - ended).abs() < 60.0, "{page}");
}

#[test]
fn only_a_skip_that_may_be_a_mistake_is_counted() {
    let server = Server::start();
    let client = client(server.url());
    let job = |cron, tz| client.scheduled("report").cron(cron).tz(tz).wait(Duration::ZERO).build().unwrap();
    let counts = || {
        let page = client.prometheus(&[]).unwrap();
        let samples = page.lines().filter(|line| line.starts_with("quorlock_suspicious_skips_total{"));
        samples.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect::<Vec<u32>>()
    };
    // Minute 53 is 16:00 in UTC.
    succeed(&job("0 16 * * *", "UTC"), 53);
    let table = [
        ("0 16 * * *", "UTC", 58, [0, 0]),
        ("0 0 16 * * sunday-saturday", "Etc/UTC", 53, [0, 0]),
        ("0 16 * * *", "UTC", 59, [1, 0]),
        ("0 16 * * sun", "UTC", 53, [1, 1]),
        ("0 16 * * *", "Europe/Berlin", 53, [1, 2]),
    ];
    for (cron, tz, time, expected) in table {
        assert_eq!(skip_reason(&job(cron, tz), time), SkipReason::Done);
        assert_eq!(counts(), expected, "{cron} in {tz}");
    }
    let other = self::client(server.url()).scheduled("report").cron("0 17 * * *").tz("UTC").build().unwrap();
    let _running = start(&other, 113);
    assert_eq!(skip_reason(&job("0 18 * * *", "UTC"), 173), SkipReason::Overlap);
    assert_eq!(counts(), [1, 3]);
}

#[test]
fn a_repeat_gets_the_previous_tick_of_the_schedule_if_an_earlier_version_wrote_the_record() {
    let server = Server::start();
    let job = client(server.url()).scheduled("report").every(ms(60_000)).wait(LONG).build().unwrap();
    // As commit 10eea2c9 stores it.
    let run = "1750000320000 1 1750000320000007 1750000320004 1500 succeeded - - 0123 web-1";
    server.cmd(&["SET", RECORD, &format!("1750000320000007 1\nsuccess {run}\nattempt {run}\n")]);
    assert_eq!(skip_reason(&job, 5), SkipReason::Done);
    assert!(!client(server.url()).job_metrics(["report"]).unwrap().contains("quorlock_job_missed_ticks{"));
    for attempt in [2, 3] {
        let (run, lease) = start(&job.again(), 5);
        assert_eq!((run.tick(), run.last_tick(), run.attempt()), (minute(5), Some(minute(4)), attempt));
        run.succeed(&lease).unwrap();
    }
    let page = client(server.url()).job_metrics(["report"]).unwrap();
    assert!(page.contains("quorlock_job_due_tick_timestamp_seconds{name=\"report\"} 1750000380\n"), "{page}");
}
