//! Atomic updates, the rate limit and the semaphore: each operation alternates with its equivalent in the plain redis crate.

use super::driver::now;
use quorlock::atomic::{Kind, TransactionOptions};
use quorlock::{Atomic, Client, Lock, Rate, RateLimit, blocking};
use redis::Commands;
use redis::aio::MultiplexedConnection;
use serde_json::{Value, json};

const COMPARE: &str =
    "if redis.call('get',KEYS[1])==ARGV[1] then redis.call('set',KEYS[1],ARGV[2],'KEEPTTL') return 1 end return 0";
const DECREMENT: &str = "local v=redis.call('get',KEYS[1]) if tonumber(v)-ARGV[1]<tonumber(ARGV[2]) then return false end \
                         return redis.call('decrby',KEYS[1],ARGV[1])";
const TRANSFER: &str = "if tonumber(redis.call('get',KEYS[1]))<tonumber(ARGV[1]) then return false end \
                        return {redis.call('decrby',KEYS[1],ARGV[1]),redis.call('incrby',KEYS[2],ARGV[1])}";
const FENCED: &str = "if tonumber(redis.call('get',KEYS[2]) or '0')>tonumber(ARGV[2]) then return 0 end \
                      redis.call('set',KEYS[2],ARGV[2]) redis.call('set',KEYS[1],ARGV[1]) return 1";
const FENCED_CALL: &str = "if tonumber(redis.call('get',KEYS[2]) or '0')>tonumber(ARGV[2]) then return 0 end \
                           redis.call('set',KEYS[2],ARGV[2]) return redis.call(ARGV[1],KEYS[1])";
const INCREMENT: &str = "return redis.call('incr',KEYS[1])";
const TAKE: &str = "local t=redis.call('time') local now=t[1]*1000000+t[2] \
                    local full=math.max(tonumber(redis.call('get',KEYS[1]) or 0),now)+ARGV[1]*ARGV[2] \
                    if full-now>ARGV[3]*ARGV[2] then return {0,full-now-ARGV[3]*ARGV[2]} end \
                    redis.call('set',KEYS[1],string.format('%.0f',full),'PX',math.ceil((full-now)/1000)) return {1,0}";
const VERBS: [&str; 11] = [
    "compare_and_set",
    "decrement_if_at_least",
    "transfer",
    "transaction",
    "replace",
    "fenced_set",
    "fenced_get",
    "fenced_update",
    "eval",
    "rate_limit",
    "semaphore",
];
/// The keys and arguments for the scripts of a semaphore with ten permits.
const PERMIT_KEYS: [&str; 4] =
    ["lock:{raw}:semaphore", "lock:{raw}:semaphore:fence", "lock:{raw}:semaphore:label", "lock:{raw}:semaphore:queue"];
const TAKE_ARGS: [&str; 2] = ["30000", "86430000"];
const BLOCK: usize = 50;

fn fields() -> Vec<Vec<u8>> {
    (0..200).map(|i| i.to_string().into_bytes()).collect()
}

/// The inputs of one operation. The value of its key starts at 0.
struct Scripts([redis::Script; 9]);

impl Scripts {
    /// The call that stands for `fenced_get`, `fenced_update` or `eval`. Each returns a number.
    fn counter(&self, verb: &str, i: usize) -> redis::ScriptInvocation<'_> {
        if verb == "eval" {
            return self.0[8].key("m");
        }
        let (key, fence_key, command) =
            if verb == "fenced_get" { ("n", "n:fence", "get") } else { ("m", "m:fence", "incr") };
        let mut call = self.0[7].key(key);
        call.key(fence_key).arg(command).arg(i + 1);
        call
    }

    /// The two calls of a semaphore, for a fresh owner.
    fn permit(&self, i: usize) -> [redis::ScriptInvocation<'_>; 2] {
        let token = format!("{i:073}10");
        let mut calls = [self.0[5].prepare_invoke(), self.0[6].prepare_invoke()];
        for call in &mut calls {
            call.key(&PERMIT_KEYS[..]).arg(&token);
        }
        calls[0].arg(&TAKE_ARGS[..]);
        calls
    }
}

async fn ours(a: &Atomic, limiter: &RateLimit, permit: &Lock, verb: &str, i: usize) {
    let text = |i: usize| i.to_string().into_bytes();
    match verb {
        "compare_and_set" => {
            let (old, new) = (text(i), text(i + 1));
            assert!(a.compare_and_set("v", Some(&old), Some(&new), None).await.unwrap());
        }
        "decrement_if_at_least" => drop(a.decrement_if_at_least("n", 1, 0).await.unwrap().unwrap()),
        "transfer" => drop(a.transfer("n", "m", 1).await.unwrap().unwrap()),
        "transaction" => {
            let add = a.transaction(["t"], TransactionOptions::default(), |tx| async move {
                let t: u64 = String::from_utf8(tx.get("t").await?.unwrap()).unwrap().parse().unwrap();
                tx.queue(&[b"SET", b"t", (t + 1).to_string().as_bytes()])
            });
            add.await.unwrap();
        }
        "replace" => {
            let new = a.replace("h", Kind::Hash, None).unwrap();
            new.add(fields()).await.unwrap();
            new.commit().await.unwrap();
        }
        "fenced_set" => a.fenced_set("f", b"value", i as u64 + 1, None).await.unwrap(),
        "fenced_get" => drop(a.fenced_get("n", i as u64 + 1).await.unwrap().unwrap()),
        "fenced_update" => drop(a.fenced_update(&["m"], i as u64 + 1, INCREMENT, &[]).await.unwrap()),
        "eval" => drop(a.eval(&["m"], INCREMENT, &[]).await.unwrap()),
        "rate_limit" => assert!(limiter.take(1).await.unwrap().allowed),
        _ => assert!(permit.acquire().await.unwrap().release().await.unwrap()),
    }
}

async fn raw(c: &mut MultiplexedConnection, s: &Scripts, verb: &str, i: usize) {
    match verb {
        "compare_and_set" => {
            let done: i64 = s.0[0].key("v").arg(i).arg(i + 1).invoke_async(c).await.unwrap();
            assert_eq!(done, 1);
        }
        "decrement_if_at_least" => {
            let _: i64 = s.0[1].key("n").arg(1).arg(0).invoke_async(c).await.unwrap();
        }
        "transfer" => {
            let _: (i64, i64) = s.0[2].key("n").key("m").arg(1).invoke_async(c).await.unwrap();
        }
        // This needs a dedicated connection.
        "transaction" => {
            let _: () = redis::cmd("WATCH").arg("t").query_async(c).await.unwrap();
            let t: u64 = redis::cmd("GET").arg("t").query_async(c).await.unwrap();
            let _: Option<((),)> = redis::pipe().atomic().set("t", t + 1).query_async(c).await.unwrap();
        }
        "replace" => {
            let mut fill = redis::cmd("HSET");
            fill.arg("h:new").arg(fields());
            let _: i64 = fill.query_async(c).await.unwrap();
            let _: () = redis::cmd("RENAME").arg("h:new").arg("h").query_async(c).await.unwrap();
        }
        "fenced_get" | "fenced_update" | "eval" => drop(s.counter(verb, i).invoke_async::<i64>(c).await.unwrap()),
        "fenced_set" => {
            let _: i64 = s.0[3].key("f").key("f:fence").arg("value").arg(i + 1).invoke_async(c).await.unwrap();
        }
        "rate_limit" => {
            let (allowed, _): (i64, i64) =
                s.0[4].key("rate").arg(1).arg(1).arg(1_000_000_000).invoke_async(c).await.unwrap();
            assert_eq!(allowed, 1);
        }
        _ => {
            let [take, release] = s.permit(i);
            let (taken, _): (i64, i64) = take.invoke_async(c).await.unwrap();
            let released: i64 = release.invoke_async(c).await.unwrap();
            assert_eq!((taken, released), (1, 1));
        }
    }
}

fn blocking(a: &blocking::Atomic, limiter: &blocking::RateLimit, permit: &blocking::Lock, verb: &str, i: usize) {
    match verb {
        "compare_and_set" => {
            let (old, new) = (i.to_string().into_bytes(), (i + 1).to_string().into_bytes());
            assert!(a.compare_and_set("v", Some(&old), Some(&new), None).unwrap());
        }
        "decrement_if_at_least" => drop(a.decrement_if_at_least("n", 1, 0).unwrap().unwrap()),
        "transfer" => drop(a.transfer("n", "m", 1).unwrap().unwrap()),
        "transaction" => a
            .transaction(["t"], TransactionOptions::default(), |tx| {
                let t: u64 = String::from_utf8(tx.get("t")?.unwrap()).unwrap().parse().unwrap();
                tx.queue(&[b"SET", b"t", (t + 1).to_string().as_bytes()])
            })
            .unwrap(),
        "replace" => {
            let new = a.replace("h", Kind::Hash, None).unwrap();
            new.add(fields()).unwrap();
            new.commit().unwrap();
        }
        "fenced_set" => a.fenced_set("f", b"value", i as u64 + 1, None).unwrap(),
        "fenced_get" => drop(a.fenced_get("n", i as u64 + 1).unwrap().unwrap()),
        "fenced_update" => drop(a.fenced_update(&["m"], i as u64 + 1, INCREMENT, &[]).unwrap()),
        "eval" => drop(a.eval(&["m"], INCREMENT, &[]).unwrap()),
        "rate_limit" => assert!(limiter.take(1).unwrap().allowed),
        _ => assert!(permit.acquire().unwrap().release().unwrap()),
    }
}

fn raw_blocking(c: &mut redis::Connection, s: &Scripts, verb: &str, i: usize) {
    match verb {
        "compare_and_set" => {
            let done: i64 = s.0[0].key("v").arg(i).arg(i + 1).invoke(c).unwrap();
            assert_eq!(done, 1);
        }
        "decrement_if_at_least" => drop(s.0[1].key("n").arg(1).arg(0).invoke::<i64>(c).unwrap()),
        "transfer" => drop(s.0[2].key("n").key("m").arg(1).invoke::<(i64, i64)>(c).unwrap()),
        "transaction" => {
            let _: ((),) = redis::transaction(c, &["t"], |c, pipe| {
                let t: u64 = c.get("t")?;
                pipe.set("t", t + 1).query(c)
            })
            .unwrap();
        }
        "replace" => {
            redis::cmd("HSET").arg("h:new").arg(fields()).query::<i64>(c).unwrap();
            redis::cmd("RENAME").arg("h:new").arg("h").query::<()>(c).unwrap();
        }
        "fenced_get" | "fenced_update" | "eval" => drop(s.counter(verb, i).invoke::<i64>(c).unwrap()),
        "fenced_set" => drop(s.0[3].key("f").key("f:fence").arg("value").arg(i + 1).invoke::<i64>(c).unwrap()),
        "rate_limit" => {
            let taken = s.0[4].key("rate").arg(1).arg(1).arg(1_000_000_000).invoke::<(i64, i64)>(c);
            assert_eq!(taken.unwrap().0, 1);
        }
        _ => {
            let [take, release] = s.permit(i);
            let (taken, _) = take.invoke::<(i64, i64)>(c).unwrap();
            assert_eq!((taken, release.invoke::<i64>(c).unwrap()), (1, 1));
        }
    }
}

/// Times `n` calls of each operation in each of the four variants, in alternating blocks. Returns the latencies in microseconds.
pub fn run(rt: &tokio::runtime::Runtime, client: &Client, url: &str, n: usize) -> Value {
    let [take, release] =
        ["shared/acquire.lua", "shared/release.lua"].map(|file| quorlock::script_source(file).unwrap());
    let scripts = Scripts(
        [COMPARE, DECREMENT, TRANSFER, FENCED, TAKE, take, release, FENCED_CALL, INCREMENT].map(redis::Script::new),
    );
    let atomic = client.atomic();
    let blocking_client = blocking::Client::new(url).unwrap();
    let blocking_atomic = blocking_client.atomic();
    // A million tokens a second, so that none is refused.
    let rate =
        Rate { limit: 1_000_000, per: std::time::Duration::from_secs(1), burst: Some(1_000_000_000), batch: None };
    let limiter = client.rate_limit("rate", rate).unwrap();
    let blocking_limiter = blocking_client.rate_limit("rate", rate).unwrap();
    let permit = client.semaphore("permits", 10).unwrap().permit();
    let blocking_permit = blocking_client.semaphore("permits", 10).unwrap().permit();
    let redis = redis::Client::open(url).unwrap();
    let mut plain = redis.get_connection().unwrap();
    let mut multiplexed = rt.block_on(redis.get_multiplexed_async_connection()).unwrap();
    let mut verbs = serde_json::Map::new();
    for verb in VERBS {
        let mut latencies: [Vec<f64>; 4] = Default::default();
        // The value carries over between variants. The first block is a warm-up.
        let mut i = 0;
        let _: () =
            redis::pipe().set("v", 0).set("t", 0).set("n", 1_000_000_000).set("m", 0).query(&mut plain).unwrap();
        for block in 0..=n.div_ceil(BLOCK) {
            for (way, latencies) in latencies.iter_mut().enumerate() {
                let mut timed = |call: &mut dyn FnMut(usize)| {
                    for _ in 0..BLOCK {
                        let began = now();
                        call(i);
                        if block > 0 {
                            latencies.push((now() - began) as f64 / 1000.0);
                        }
                        i += 1;
                    }
                };
                match way {
                    0 => timed(&mut |i| raw_blocking(&mut plain, &scripts, verb, i)),
                    1 => timed(&mut |i| blocking(&blocking_atomic, &blocking_limiter, &blocking_permit, verb, i)),
                    way => {
                        // All calls of a block in one future, as in a program that is asynchronous throughout.
                        let block_latencies = rt.block_on(async {
                            let mut lat = vec![];
                            for _ in 0..BLOCK {
                                let began = now();
                                match way {
                                    2 => raw(&mut multiplexed, &scripts, verb, i).await,
                                    _ => ours(&atomic, &limiter, &permit, verb, i).await,
                                }
                                lat.push((now() - began) as f64 / 1000.0);
                                i += 1;
                            }
                            lat
                        });
                        if block > 0 {
                            latencies.extend(block_latencies);
                        }
                    }
                }
            }
        }
        let [raw_blocking, blocking, raw, ours] = latencies;
        let result = json!({"raw blocking": raw_blocking, "blocking": blocking, "raw async": raw, "async": ours});
        verbs.insert(verb.to_owned(), result);
    }
    Value::Object(verbs)
}
