//! The scenario steps for elections, run-once jobs and the holders of a semaphore.

use super::{Outcome, lock_options, ms, number, option};
use quorlock::{
    Begun, Client, Election, ElectionOptions, FenceGate, JobRun, LeaderWatch, Lease, LockInfo, Result, RunOnce,
    RunOnceOptions,
};
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The objects that an actor keeps between steps, by name.
#[derive(Default)]
pub struct Kept {
    jobs: HashMap<String, RunOnce>,
    pub runs: HashMap<String, JobRun>,
    watches: HashMap<String, LeaderWatch>,
}

#[derive(Clone)]
pub struct PrimitiveSteps {
    pub client: Client,
    pub kept: Arc<Mutex<Kept>>,
    pub lease: Option<Arc<Lease>>,
}

impl PrimitiveSteps {
    /// Runs the step if it is one of these.
    pub async fn call(&self, operation: &str, args: &[String]) -> Option<Result<Outcome>> {
        Some(match operation {
            "campaign" => self.campaign(args).await,
            "run" => self.run(args).await,
            "leader" => self.leader(args).await,
            "watch" => self.watch(args).await,
            "begin" => self.begin(args).await,
            "finish" => self.finish(args).await,
            "result" => self.result(args).await,
            "forget" => self.forget(args).await,
            "holders" => self.holders(args).await,
            "available" => self.available(args).await,
            _ => return None,
        })
    }

    fn election(&self, args: &[String]) -> Result<Election> {
        let lock_delay = option(args, "lock_delay").map(time);
        self.client.election(&args[0], ElectionOptions { lock: lock_options(args), lock_delay })
    }

    async fn campaign(&self, args: &[String]) -> Result<Outcome> {
        self.election(args)?.campaign().await.map(Outcome::Granted)
    }

    async fn run(&self, args: &[String]) -> Result<Outcome> {
        let (election, client, name) = (self.election(args)?, self.client.clone(), args[0].clone());
        let ends: Vec<_> = option(args, "body").expect("a body").split(',').map(str::to_owned).collect();
        let terms = Arc::new(AtomicUsize::new(0));
        let counted = terms.clone();
        let body = move |lease: Arc<Lease>| {
            let end = ends[counted.fetch_add(1, Ordering::SeqCst)].clone();
            lead(client.clone(), name.clone(), end, lease)
        };
        let ended = match tokio::spawn(async move { election.run(body).await }).await {
            Ok(given) => given??,
            Err(panicked) => panicked.is_panic().then(|| "failed".to_owned()).expect("a panic"),
        };
        word(&format!("{},{ended}", terms.load(Ordering::SeqCst)))
    }

    async fn leader(&self, args: &[String]) -> Result<Outcome> {
        let leader = self.election(args)?.leader().await?;
        match (leader, args.get(1).map(String::as_str)) {
            (Some(LockInfo { fence: Some(term), .. }), Some("term")) => word(&format!("fence {term}")),
            (leader, _) => word(&shown(leader)),
        }
    }

    async fn watch(&self, args: &[String]) -> Result<Outcome> {
        let made = self.election(args)?.watch();
        let watch = self.kept.lock().unwrap().watches.entry(args[0].clone()).or_insert(made).clone();
        word(&shown(watch.next().await?))
    }

    fn job(&self, args: &[String]) -> Result<RunOnce> {
        if let Some(job) = self.kept.lock().unwrap().jobs.get(&args[0])
            && option(args, "keep").is_none()
        {
            return Ok(job.clone());
        }
        let options = RunOnceOptions {
            lock: lock_options(args),
            retry_after: option(args, "retry_after").map(time),
            at_least_for: option(args, "at_least_for").map(time),
        };
        let mut job = self.client.run_once(&args[0], option(args, "keep").map(time).unwrap_or_default(), options)?;
        if let Some(most) = option(args, "max_attempts") {
            job = job.max_attempts(number(most).expect("a number"))?;
        }
        self.kept.lock().unwrap().jobs.insert(args[0].clone(), job.clone());
        Ok(job)
    }

    async fn begin(&self, args: &[String]) -> Result<Outcome> {
        match self.job(args)?.begin().await? {
            Begun::Ours(lease) => Ok(Outcome::Granted(lease)),
            Begun::Done(result) => word(&done(result)),
        }
    }

    async fn finish(&self, args: &[String]) -> Result<Outcome> {
        let lease = self.lease.as_ref().expect("the actor has begun the job");
        let result = args.get(1).map(|text| text.as_bytes());
        self.job(args)?.finish(lease, result).await?;
        word("ok")
    }

    async fn result(&self, args: &[String]) -> Result<Outcome> {
        word(&self.job(args)?.result().await?.map_or("missing".to_owned(), done))
    }

    async fn forget(&self, args: &[String]) -> Result<Outcome> {
        self.job(args)?.forget().await?;
        word("ok")
    }

    async fn available(&self, args: &[String]) -> Result<Outcome> {
        let permits = number(option(args, "permits").expect("how many")).expect("a number");
        word(&self.client.semaphore(&args[0], permits)?.available().await?.to_string())
    }

    async fn holders(&self, args: &[String]) -> Result<Outcome> {
        let permits = option(args, "permits").map_or(1, |text| number(text).expect("a number"));
        let holders = self.client.semaphore(&args[0], permits)?.holders().await?;
        let mut labels: Vec<_> = holders.into_iter().map(|holder| holder.label.unwrap_or("none".to_owned())).collect();
        labels.sort();
        word(if labels.is_empty() { "nobody".to_owned() } else { labels.join(",") }.as_str())
    }
}

/// Panics when it is dropped, if its flag is set.
struct Fault(bool);

impl Drop for Fault {
    fn drop(&mut self) {
        assert!(!self.0 || std::thread::panicking(), "the body fails");
    }
}

/// The body of an election's `run`. `end` selects how it ends its term.
async fn lead(client: Client, name: String, end: String, lease: Arc<Lease>) -> Result<String> {
    let _fault = Fault(end.starts_with("fails"));
    if end == "done" || end == "fails" {
        return Ok(end);
    }
    client.break_lock(&name).await?;
    if end != "unseen" {
        lease.lost().await;
    }
    match end.as_str() {
        "told" => lease.ensure_held()?,
        "stale" => {
            let gate = FenceGate::new(1)?;
            gate.admit(&name, lease.fence() + 1)?;
            gate.admit(&name, lease.fence())?;
        }
        "stopped" => std::future::pending().await,
        _ => {}
    }
    Ok(end)
}

pub fn word(word: &str) -> Result<Outcome> {
    Ok(Outcome::Word(word.to_owned()))
}

pub fn time(text: &str) -> Duration {
    ms(text).expect("a time")
}

/// Returns the leader's label.
fn shown(leader: Option<LockInfo>) -> String {
    let Some(leader) = leader else { return "nobody".to_owned() };
    leader.holder.and_then(|holder| holder.label).unwrap_or("none".to_owned())
}

fn done(result: Option<Vec<u8>>) -> String {
    let text = result.map_or("none".to_owned(), |bytes| String::from_utf8(bytes).expect("text"));
    format!("done,{text}")
}
