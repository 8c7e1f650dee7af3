//! Atomic updates under many faults: connections are cut, muted and killed, the server is frozen and restarted, scripts
//! are flushed, and futures are dropped. The outcomes that callers saw must match the final data.

use quorlock::atomic::{Atomic, Kind, TransactionOptions};
use quorlock::{Client, ClientOptions, Error, ErrorKind, Outcome, Result, Value};
use quorlock_tests::{Proxy, Server, eventually, ms};
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The operations that increment the key `count:OPERATION` by one.
const COUNTING: [&str; 5] = ["increment", "transaction", "compare and set", "transfer", "fenced update"];
const STOCK: i64 = 400;
const ACCOUNTS: [&[u8]; 4] = [b"bank:0", b"bank:1", b"bank:2", b"bank:3"];
const MONEY: i64 = 50;
/// The number of items in a replaced value.
const FIELDS: usize = 40;
/// The initial fence for `fenced update`.
const FENCE: u64 = 7;

/// The outcomes that the callers of one operation saw.
#[derive(Debug, Default, Clone)]
struct Tally {
    done: i64,
    not_applied: i64,
    unknown: i64,
    cancelled: i64,
}

impl Tally {
    /// Whether the operation can have been applied `count` times.
    fn allows(&self, count: i64) -> bool {
        (self.done..=self.done + self.unknown + self.cancelled).contains(&count)
    }
}

/// The state that all tasks share.
#[derive(Default)]
struct Shared {
    over: AtomicBool,
    tallies: Mutex<BTreeMap<&'static str, Tally>>,
    /// For each client, the numbers of successful and of failed calls.
    calls: [(AtomicU64, AtomicU64); 4],
    serial: AtomicU64,
    fence: AtomicU64,
    /// The largest fence of a successful write.
    floor: AtomicU64,
    /// The serial numbers of writes that were reported as not applied, and of values that were read.
    refused: Mutex<HashSet<u64>>,
    seen: Mutex<HashSet<u64>>,
}

impl Shared {
    fn tally(&self, operation: &'static str, count: impl FnOnce(&mut Tally)) {
        count(self.tallies.lock().unwrap().entry(operation).or_default());
    }

    fn next(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed)
    }
}

/// One task, with its client and its random number generator.
struct Actor {
    world: Arc<Shared>,
    client: usize,
    atomic: Atomic,
    random: u64,
}

impl Actor {
    fn random(&mut self, below: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % below
    }

    /// Makes a call and records its outcome. One call in eight is dropped halfway, which returns `Err(None)`.
    async fn call<T>(
        &mut self,
        operation: &'static str,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T, Option<Error>> {
        let limit = if self.random(8) == 0 { Duration::from_micros(self.random(3000)) } else { ms(60_000) };
        let (done, failed) = &self.world.calls[self.client];
        match tokio::time::timeout(limit, call).await {
            Err(_) => {
                self.world.tally(operation, |tally| tally.cancelled += 1);
                Err(None)
            }
            Ok(Ok(given)) => {
                done.fetch_add(1, Ordering::Relaxed);
                Ok(given)
            }
            Ok(Err(error)) if error.kind() == ErrorKind::Stale => Err(Some(error)),
            Ok(Err(error)) => {
                failed.fetch_add(1, Ordering::Relaxed);
                assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Conflict), "{operation}: {error}");
                self.world.tally(operation, |tally| match error.outcome() {
                    Some(Outcome::NotApplied) => tally.not_applied += 1,
                    Some(Outcome::Unknown) => tally.unknown += 1,
                    other => panic!("{operation}: {other:?}: {error}"),
                });
                Err(Some(error))
            }
        }
    }

    /// Like [`Actor::call`], for an operation that returns whether it was applied.
    async fn count(&mut self, operation: &'static str, call: impl Future<Output = Result<bool>>) -> bool {
        let done = matches!(self.call(operation, call).await, Ok(true));
        self.world.tally(operation, |tally| tally.done += i64::from(done));
        done
    }

    /// Records the serial number of a write that was reported as not applied.
    fn refuse(&self, serial: u64, error: &Option<Error>) {
        let error = error.as_ref();
        if error.is_some_and(|e| e.kind() == ErrorKind::Stale || e.outcome() == Some(Outcome::NotApplied)) {
            self.world.refused.lock().unwrap().insert(serial);
        }
    }

    /// Runs one command in a read-only transaction. Returns `None` if the call failed.
    async fn read(&mut self, command: &[&[u8]]) -> Option<Vec<String>> {
        let command: Arc<Vec<Vec<u8>>> = Arc::new(command.iter().map(|word| word.to_vec()).collect());
        let atomic = self.atomic.clone();
        let reading = atomic.transaction(["read"], TransactionOptions::default(), move |tx| {
            let command = command.clone();
            async move { tx.read(&command.iter().map(Vec::as_slice).collect::<Vec<_>>()).await }
        });
        let Value::Array(items) = self.call("read", reading).await.ok()? else { panic!("not a list") };
        let text = |item: &Value| String::from_utf8(item.as_bytes().expect("it exists").to_vec()).unwrap();
        Some(items.iter().map(text).collect())
    }

    /// Reads the keys one by one, so that only the transaction keeps them consistent.
    async fn numbers(&mut self, keys: &[&[u8]]) -> Option<Vec<i64>> {
        let atomic = self.atomic.clone();
        let few = TransactionOptions { max_attempts: Some(3), wait: None };
        let reading = atomic.transaction([format!("read:{}", self.world.next())], few, |tx| async move {
            let mut numbers = vec![];
            for key in keys {
                let text = tx.get(str::from_utf8(key).unwrap()).await?.expect("it exists");
                numbers.push(String::from_utf8(text).unwrap().parse().expect("a number"));
            }
            Ok(numbers)
        });
        self.call("read", reading).await.ok()
    }

    /// Calls this operation once.
    async fn act(&mut self, operation: &'static str) {
        let atomic = self.atomic.clone();
        match operation {
            "increment" => {
                let call = async { Ok(atomic.increment_if_at_most("count:increment", 1, i64::MAX).await?.is_some()) };
                self.count(operation, call).await;
            }
            "decrement" => {
                let call = async { Ok(atomic.decrement_if_at_least("stock", 1, 0).await?.is_some()) };
                self.count(operation, call).await;
            }
            "transaction" => {
                let call = atomic.transaction(["count:transaction"], TransactionOptions::default(), |tx| async move {
                    let old = tx.get("count:transaction").await?.expect("it exists");
                    let new = String::from_utf8(old).unwrap().parse::<i64>().unwrap() + 1;
                    tx.queue(&[b"SET", b"count:transaction", new.to_string().as_bytes()])?;
                    tx.queue(&[b"INCR", b"twin"])?;
                    Ok(true)
                });
                self.count(operation, call).await;
                if let Some(twins) = self.numbers(&[b"count:transaction", b"twin"]).await {
                    assert_eq!(twins[0], twins[1]);
                }
            }
            "compare and set" => {
                let Some(old) = self.numbers(&[b"count:compare and set"]).await else { return };
                let [old, new] = [old[0], old[0] + 1].map(|number| number.to_string().into_bytes());
                let call = atomic.compare_and_set("count:compare and set", Some(&old), Some(&new), None);
                self.count(operation, call).await;
            }
            "transfer" => {
                let call = async { Ok(atomic.transfer("purse", "count:transfer", 1).await?.is_some()) };
                self.count(operation, call).await;
            }
            "bank" => {
                let (from, to) = (self.random(4), self.random(3));
                let (from, to) = (format!("bank:{from}"), format!("bank:{}", (from + to + 1) % 4));
                let amount = 1 + self.random(40) as i64;
                if let Ok(Some(left)) = self.call(operation, atomic.transfer(&from, &to, amount)).await {
                    assert!(left.from >= 0 && left.to >= amount, "{left:?}");
                    self.world.tally(operation, |tally| tally.done += 1);
                }
                if let Some(accounts) = self.numbers(&ACCOUNTS).await {
                    check_accounts(&accounts);
                }
            }
            "replace" => {
                let (serial, list) = (self.world.next(), self.random(2) == 0);
                let (key, kind) = if list { ("list", Kind::List) } else { ("hash", Kind::Hash) };
                let call = async {
                    let new = atomic.replace(key, kind, None)?;
                    for part in parts(serial, list).chunks(20) {
                        new.add(part.to_vec()).await?;
                    }
                    new.commit().await
                };
                match self.call(operation, call).await {
                    Ok(size) => {
                        assert_eq!(size, FIELDS as u64);
                        self.world.tally(operation, |tally| tally.done += 1);
                    }
                    Err(error) => self.refuse(serial, &error),
                }
                let (list, hash) =
                    (self.read(&[b"LRANGE", b"list", b"0", b"-1"]).await, self.read(&[b"HVALS", b"hash"]).await);
                for whole in list.into_iter().chain(hash) {
                    self.world.seen.lock().unwrap().insert(check_whole(&whole));
                }
            }
            "fenced set" => {
                let serial = self.world.next();
                // Some writes use a stale fence.
                let fence = match self.random(3) {
                    0 => self.world.fence.load(Ordering::SeqCst).saturating_sub(self.random(20)).max(1),
                    _ => self.world.fence.fetch_add(1, Ordering::SeqCst) + 1,
                };
                let value = format!("{fence}.{serial}");
                match self.call(operation, atomic.fenced_set("fenced", value.as_bytes(), fence, None)).await {
                    Ok(()) => {
                        self.world.floor.fetch_max(fence, Ordering::SeqCst);
                        self.world.tally(operation, |tally| tally.done += 1);
                    }
                    Err(error) => {
                        if let Some(current) = error.as_ref().and_then(Error::current_fence) {
                            assert!(current > fence);
                            self.world.floor.fetch_max(current, Ordering::SeqCst);
                        }
                        self.refuse(serial, &error);
                    }
                }
                let floor = self.world.floor.load(Ordering::SeqCst);
                if let Some(read) = self.read(&[b"MGET", b"fenced", b"{fenced}:fence"]).await {
                    let serial = check_fenced(&read, floor);
                    self.world.seen.lock().unwrap().insert(serial);
                }
            }
            "fenced update" => {
                const SCRIPT: &str = "return redis.call('INCR', KEYS[1])";
                let fence = if self.random(10) == 0 { FENCE - 1 } else { FENCE };
                let call = atomic.fenced_update(&["count:fenced update"], fence, SCRIPT, &[]);
                let call = async { Ok(call.await?.as_integer().is_some()) };
                assert!(!self.count(operation, call).await || fence == FENCE, "a stale write was applied");
            }
            other => panic!("{other}"),
        }
    }

    async fn run(mut self, operation: &'static str) {
        while !self.world.over.load(Ordering::Relaxed) {
            self.act(operation).await;
            tokio::time::sleep(ms(2 + self.random(12))).await;
        }
    }
}

/// Returns the items of a list or a hash, whose values all equal `serial`.
fn parts(serial: u64, list: bool) -> Vec<Vec<u8>> {
    let field = |i: usize| format!("field {i}").into_bytes();
    let parts = (0..FIELDS).map(|i| vec![field(i), serial.to_string().into_bytes()]);
    if list { parts.map(|mut part| part.remove(1)).collect() } else { parts.flatten().collect() }
}

/// Asserts that all items have the same serial number, and returns it.
fn check_whole(parts: &[String]) -> u64 {
    assert_eq!(parts.len(), FIELDS);
    assert!(parts.iter().all(|part| *part == parts[0]), "{parts:?}");
    parts[0].parse().unwrap()
}

/// Asserts that the value belongs to the stored fence, which is at least `floor`. Returns the value's serial number.
fn check_fenced(read: &[String], floor: u64) -> u64 {
    let (fence, serial) = read[0].split_once('.').unwrap();
    assert_eq!(fence, read[1]);
    assert!(fence.parse::<u64>().unwrap() >= floor, "{read:?} < {floor}");
    serial.parse().unwrap()
}

fn check_accounts(accounts: &[i64]) {
    assert!(accounts.iter().all(|&left| left >= 0), "{accounts:?}");
    assert_eq!(accounts.iter().sum::<i64>(), MONEY * ACCOUNTS.len() as i64);
}

/// Injects faults, and waits until clients notice them.
struct FaultInjector<'a> {
    server: &'a Server,
    proxies: &'a [Proxy; 2],
    world: &'a Shared,
    happened: BTreeMap<&'static str, u32>,
}

impl FaultInjector<'_> {
    /// Repeats `again` until a call of one of these clients fails. Then calls `end`, and waits for all clients to
    /// recover.
    fn inject(&mut self, name: &'static str, of: &[usize], mut again: impl FnMut(), end: impl FnOnce()) {
        let failed = || of.iter().map(|&client| self.world.calls[client].1.load(Ordering::Relaxed)).sum::<u64>();
        let before = failed();
        eventually(name, || {
            again();
            failed() > before
        });
        *self.happened.entry(name).or_default() += 1;
        end();
        self.wait_for_recovery(name);
    }

    /// Waits until each client has had successful calls.
    fn wait_for_recovery(&self, after: &str) {
        for (client, (done, _)) in self.world.calls.iter().enumerate() {
            let before = done.load(Ordering::Relaxed);
            eventually(&format!("client {client} recovers after {after}"), || {
                done.load(Ordering::Relaxed) > before + 2
            });
        }
    }

    fn round(&mut self, cut_at: usize) {
        let (server, [one, other]) = (self.server, self.proxies);
        self.inject("kill", &[0, 1, 2, 3], || _ = server.kill_clients(), || ());
        server.freeze();
        self.inject("freeze", &[0], || (), || server.thaw());
        server.kill();
        self.inject("restart", &[0], || (), || server.start_with_data());
        one.mute();
        self.inject("mute", &[2], || (), || one.cut());
        other.swallow();
        self.inject("swallow", &[3], || (), || other.cut());
        one.refuse();
        self.inject("refuse", &[2], || (), || one.pass());
        other.delay(ms(100));
        self.inject("delay", &[3], || (), || other.pass());
        self.inject("cut", &[2], || one.cut(), || ());
        let armed = |proxy: &Proxy| proxy.bytes_until_cut().0.min(proxy.bytes_until_cut().1) <= cut_at;
        let in_a_request = || {
            if !armed(other) {
                other.cut_after(cut_at, usize::MAX)
            }
        };
        self.inject("cut in a request", &[3], in_a_request, || other.cut_after(usize::MAX, usize::MAX));
        let in_a_reply = || {
            if !armed(one) {
                one.cut_after(usize::MAX, cut_at)
            }
        };
        self.inject("cut in a reply", &[2], in_a_reply, || one.cut_after(usize::MAX, usize::MAX));
        // No caller should notice flushed scripts.
        for _ in 0..5 {
            let info = server.cmd(&["INFO", "memory"]);
            assert!(!info.as_str().unwrap().contains("number_of_cached_scripts:0\r"), "there are scripts to flush");
            server.cmd(&["SCRIPT", "FLUSH"]);
            self.wait_for_recovery("forgotten scripts");
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn reported_outcomes_match_the_final_data() {
        let server = Server::with_args(&["--appendonly", "yes", "--appendfsync", "always"]);
        let proxies = [server.proxy(), server.proxy()];
        for key in COUNTING.map(|operation| format!("count:{operation}")).iter().map(String::as_str).chain(["twin"]) {
            server.cmd(&["SET", key, "0"]);
        }
        server.cmd(&["MSET", "stock", &STOCK.to_string(), "purse", "1000000", "fenced", "1.0", "{fenced}:fence", "1"]);
        server.cmd(&["SET", "{count:fenced update}:fence", &FENCE.to_string()]);
        for account in ACCOUNTS {
            server.cmd(&[b"SET", account, MONEY.to_string().as_bytes()]);
        }
        for (command, key, list) in [("HSET", "hash", false), ("RPUSH", "list", true)] {
            let head = [command, key].map(|word| word.as_bytes().to_vec());
            server.cmd(&head.into_iter().chain(parts(0, list)).collect::<Vec<_>>());
        }

        let world = Arc::new(Shared::default());
        world.fence.store(1, Ordering::SeqCst);
        world.serial.store(1, Ordering::SeqCst);
        let urls = [server.url(), server.url(), proxies[0].url(), proxies[1].url()];
        let options = || ClientOptions { server_timeout: Some(ms(50)), ..Default::default() };
        let clients = urls.map(|url| Client::with_options(url, options()).unwrap());
        let operations = COUNTING.into_iter().chain(["decrement", "bank", "replace", "fenced set"]);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let mut tasks = Vec::new();
        for (i, operation) in operations.enumerate() {
            for (client, of) in clients.iter().enumerate() {
                let random = 0x9E37_79B9 * (1 + i as u64 * 4 + client as u64);
                let actor = Actor { world: world.clone(), client, atomic: of.atomic(), random };
                tasks.push(runtime.spawn(actor.run(operation)));
            }
        }
        let most = clients.len() + tasks.len();

        let mut injector =
            FaultInjector { server: &server, proxies: &proxies, world: &world, happened: BTreeMap::new() };
        injector.wait_for_recovery("the start");
        for cut_at in [3, 10, 40, 100, 150, 400] {
            injector.round(cut_at);
        }
        let happened = injector.happened;
        world.over.store(true, Ordering::Relaxed);
        // A failed assertion in a task panics here.
        runtime.block_on(async {
            for task in tasks {
                task.await.unwrap();
            }
        });
        eventually("dead connections are gone", || server.clients().len() <= most);
        for client in &clients[..2] {
            runtime.block_on(client.close(ms(1000))).unwrap();
        }
        // This also ends the requests that are still in flight.
        drop((clients, proxies));
        eventually("no connection is left", || server.clients().is_empty());

        let tallies = world.tallies.lock().unwrap().clone();
        println!("{happened:?}");
        for (operation, tally) in &tallies {
            println!("{operation}: {tally:?}");
        }
        let number = |key: &str| server.get(key).unwrap().parse::<i64>().unwrap();
        for operation in COUNTING {
            let count = number(&format!("count:{operation}"));
            assert!(tallies[operation].allows(count), "{operation}: {count}, but {:?}", tallies[operation]);
        }
        let left = number("stock");
        assert!(left >= 0 && tallies["decrement"].allows(STOCK - left), "{left}, but {:?}", tallies["decrement"]);
        assert_eq!(number("twin"), number("count:transaction"));
        assert_eq!(number("purse") + number("count:transfer"), 1_000_000);
        check_accounts(&[0, 1, 2, 3].map(|i| number(&format!("bank:{i}"))));

        let texts = |command: &[&str]| -> Vec<String> {
            let reply = server.cmd(command);
            reply.as_array().unwrap().iter().map(|item| item.as_str().unwrap().to_owned()).collect()
        };
        let mut seen = world.seen.lock().unwrap().clone();
        seen.insert(check_whole(&texts(&["LRANGE", "list", "0", "-1"])));
        seen.insert(check_whole(&texts(&["HVALS", "hash"])));
        let floor = world.floor.load(Ordering::SeqCst);
        seen.insert(check_fenced(&texts(&["MGET", "fenced", "{fenced}:fence"]), floor));
        let wrong: Vec<_> = world.refused.lock().unwrap().intersection(&seen).copied().collect();
        assert!(wrong.is_empty(), "{wrong:?} were read, but reported as not applied");
        for shadow in server.keys("*shadow*") {
            assert!(server.pttl(&shadow) > 0, "{shadow}");
        }

        // The run must have covered every outcome and every fault.
        let sum = |of: fn(&Tally) -> i64| tallies.values().map(of).sum::<i64>();
        assert!(
            sum(|tally| tally.not_applied) > 0 && sum(|tally| tally.unknown) > 0 && sum(|tally| tally.cancelled) > 0
        );
        for (operation, tally) in &tallies {
            assert!(tally.done > 0 || *operation == "read", "{operation}");
        }
        assert_eq!(happened.len(), 10);
        assert!(seen.len() > 10 && !world.refused.lock().unwrap().is_empty());
    }
}
