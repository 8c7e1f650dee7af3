//! The scenario steps for scheduled jobs.

use super::primitive_steps::{PrimitiveSteps, time, word};
use super::{Outcome, lock_options, number, option};
use quorlock::{JobFailure, JobRun, Lease, Result};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

impl PrimitiveSteps {
    /// Runs the step if it is one of these.
    pub async fn call_scheduled(&self, operation: &str, args: &[String]) -> Option<Result<Outcome>> {
        let ok = |()| word("ok");
        Some(match operation {
            "tick" => self.tick(args).await,
            "ticks" => {
                let (run, _) = self.started(args);
                word(&format!("{},{},{}", seconds(run.tick()), or_none(run.last_tick().map(seconds)), run.attempt()))
            }
            "succeed" => {
                let (run, lease) = self.started(args);
                run.succeed(lease).await.and_then(ok)
            }
            "fail" => {
                let (run, lease) = self.started(args);
                run.fail(lease, JobFailure::ExitStatus(1)).await.and_then(ok)
            }
            "record" => self.record(args).await,
            "metrics" => self.metrics(args).await,
            "forget-ticks" => async { self.client.scheduled(&args[0]).build()?.forget().await }.await.and_then(ok),
            _ => return None,
        })
    }

    async fn tick(&self, args: &[String]) -> Result<Outcome> {
        let job = self.client.scheduled(&args[0]).lock_options(lock_options(args));
        let job = job.every(option(args, "every").map(time)).cron(option(args, "cron")).tz(option(args, "tz"));
        let job = job.overlap(option(args, "overlap").map(str::parse).transpose()?);
        let job = job.max_attempts(option(args, "max_attempts").map(|text| number(text).expect("a number")));
        let mut job = job.retry_after(option(args, "retry_after").map(time)).build()?;
        if option(args, "again") == Some("on") {
            job = job.again();
        }
        if let Some(at) = option(args, "at") {
            job = job.at(UNIX_EPOCH + Duration::from_secs(number(at).expect("a number")));
        }
        match job.begin().await?.into_result() {
            Ok((run, lease)) => {
                self.kept.lock().unwrap().runs.insert(args[0].clone(), run);
                Ok(Outcome::Granted(lease))
            }
            Err(skip) => word(&format!("skipped,{}", skip.reason.name())),
        }
    }

    fn started(&self, args: &[String]) -> (JobRun, &Lease) {
        (self.kept.lock().unwrap().runs[&args[0]].clone(), self.lease.as_ref().expect("the actor has started a run"))
    }

    async fn record(&self, args: &[String]) -> Result<Outcome> {
        let record = self.client.job_record(&args[0]).await?;
        let attempt =
            record.last_attempt.map(|run| format!("{}/{}/{}", seconds(run.tick), run.attempt, run.outcome.name()));
        word(&format!("{},{}", or_none(record.last_success.map(|run| seconds(run.tick))), or_none(attempt)))
    }

    async fn metrics(&self, args: &[String]) -> Result<Outcome> {
        let page = self.client.job_metrics([&args[0]]).await?;
        let outcome = page.lines().find_map(|line| line.split_once("outcome=\"")?.1.strip_suffix("\"} 1"));
        word(outcome.unwrap_or("none"))
    }
}

fn seconds(time: SystemTime) -> String {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs().to_string()
}

fn or_none(text: Option<String>) -> String {
    text.unwrap_or_else(|| "none".to_owned())
}
