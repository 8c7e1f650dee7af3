//! The commands `setup` and `calls` of bench/features.py, with one task for each caller. A failed call ends the worker.

use quorlock::atomic::TransactionOptions;
use quorlock::{Client, ClientOptions, Error, Lock, LockOptions, Rate, RateLimit, Result, RunOnceOptions};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

const KEEP: Duration = Duration::from_mins(10);
/// Holders outlast the run without a renewal.
const HOLDER_TTL: Duration = Duration::from_hours(1);

static SERIAL: AtomicU64 = AtomicU64::new(0);

fn serial() -> u64 {
    SERIAL.fetch_add(1, Ordering::Relaxed)
}

struct Caller {
    client: Client,
    feature: String,
    key: String,
    own: String,
    size: usize,
    names: Vec<String>,
    rate: Rate,
    strict: bool,
    limiter: Option<RateLimit>,
    script: String,
}

impl Caller {
    fn new(client: &Client, setup: &Value, caller: u64) -> Self {
        let number = |name: &str| setup[name].as_u64().expect("a number");
        let text = |name: &str| setup[name].as_str().expect("a string").to_owned();
        let own = format!("{}/{caller}", text("key"));
        let mut caller = Caller {
            client: client.clone(),
            feature: text("feature"),
            key: text("key"),
            size: number("size") as usize,
            names: (0..number("names")).map(|number| format!("{own}/{number}")).collect(),
            own,
            rate: Rate {
                limit: number("limit"),
                per: Duration::from_millis(number("per_ms")),
                burst: None,
                batch: None,
            },
            strict: number("strict") == 1,
            limiter: None,
            script: text("script"),
        };
        caller.limiter =
            (caller.feature == "rate-limit").then(|| caller.limiter_of(&caller.key).expect("a valid rate"));
        caller
    }

    fn limiter_of(&self, name: &str) -> Result<RateLimit> {
        let limiter = self.client.rate_limit(name, self.rate)?;
        if self.strict { limiter.strict() } else { Ok(limiter) }
    }

    async fn call(&self) -> Result<()> {
        let Caller { client, key, size, .. } = self;
        match self.feature.as_str() {
            "lock" => pair(client.lock(&self.own)).await?,
            "multi-lock" => pair(client.lock_all(&self.names, LockOptions::default())?).await?,
            "semaphore" => pair(client.semaphore(key, *size as u32)?.permit()).await?,
            "hold-permit" => hold(client.semaphore(key, *size as u32)?.permit()).await?,
            "read-lock" => pair(client.rw_lock(key)?.read()).await?,
            "hold-reader" => hold(client.rw_lock(key)?.read()).await?,
            "write-lock" => pair(client.rw_lock(&self.own)?.write()).await?,
            "rate-limit" => take(self.limiter.as_ref().expect("set for this feature")).await?,
            "user-limits" => take(&self.limiter_of(&format!("{key}/{}", serial() % *size as u64))?).await?,
            "new-job" => self.run_once(&format!("{key}/{}", serial())).await?,
            "cached-job" => self.run_once(key).await?,
            "transaction" => self.increment().await?,
            "script" => {
                let keys: Vec<&str> = self.names.iter().map(String::as_str).collect();
                let reply = client.atomic().eval(&keys, &self.script, &[]).await?;
                assert_eq!(reply, quorlock::Value::Integer(*size as i64));
            }
            unknown => panic!("unknown feature: {unknown}"),
        }
        Ok(())
    }

    async fn run_once(&self, name: &str) -> Result<()> {
        let (job, size) = (self.client.run_once(name, KEEP, RunOnceOptions::default())?, self.size);
        let result = job.run(|_| async move { Ok::<_, Error>(Some(vec![b'x'; size])) }).await?;
        assert_eq!(result.map(|bytes| bytes.len()), Some(size));
        Ok(())
    }

    async fn increment(&self) -> Result<()> {
        let (atomic, names) = (self.client.atomic(), &self.names);
        let increment = atomic.transaction(names.clone(), TransactionOptions::default(), |transaction| async move {
            for name in names {
                let digits = transaction.get(name).await?.unwrap_or_default();
                let value: u64 = String::from_utf8_lossy(&digits).parse().unwrap_or(0);
                transaction.queue(&[b"SET", name.as_bytes(), (value + 1).to_string().as_bytes()])?;
            }
            Ok::<_, Error>(())
        });
        increment.await
    }
}

async fn pair(lock: Lock) -> Result<()> {
    assert!(lock.acquire().await?.release().await?, "the lease was already released");
    Ok(())
}

async fn hold(lock: Lock) -> Result<()> {
    lock.ttl(HOLDER_TTL).acquire().await.map(std::mem::forget)
}

async fn take(limiter: &RateLimit) -> Result<()> {
    assert!(limiter.take(1).await?.allowed, "the rate limit refused a call");
    Ok(())
}

#[derive(Default)]
pub struct Features {
    clients: HashMap<u64, Client>,
    callers: Vec<Arc<Caller>>,
}

impl Features {
    pub fn set_up(&mut self, setup: &Value, options: &ClientOptions) -> Value {
        let port = setup["port"].as_u64().expect("a port");
        let connect =
            || Client::with_options(format!("redis://127.0.0.1:{port}"), options.clone()).expect("valid options");
        let client = self.clients.entry(port).or_insert_with(connect);
        let tasks = setup["tasks"].as_u64().expect("a number");
        self.callers = (0..tasks).map(|caller| Arc::new(Caller::new(client, setup, caller))).collect();
        json!({})
    }

    pub fn calls(&self, rt: &Runtime, command: &Value) -> Value {
        let [least, ms] = ["n", "ms"].map(|name| command[name].as_u64().expect("a number"));
        let deadline = Instant::now() + Duration::from_millis(ms);
        let repeat = |caller: Arc<Caller>| async move {
            let mut count = 0;
            while count < least || Instant::now() < deadline {
                caller.call().await.expect("every call succeeds");
                count += 1;
            }
            count
        };
        let counts =
            rt.block_on(async { JoinSet::from_iter(self.callers.iter().cloned().map(repeat)).join_all().await });
        json!({"calls": counts.iter().sum::<u64>()})
    }
}
