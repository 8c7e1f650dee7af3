//! Runs a scenario on the async API. `tests/conformance/README.md` defines the format.

mod atomic_steps;
mod get_or_run_steps;
mod primitive_steps;
mod scheduled_steps;

use atomic_steps::AtomicSteps;
use get_or_run_steps::Store;
use primitive_steps::{Kept, PrimitiveSteps};
use quorlock::{
    Client, ClientOptions, Credentials, CredentialsProvider, Error, ErrorKind, FenceGate, Lease, LockOptions,
    LostReason, Outcome as Applied, Rate, Result, Wait,
};
use quorlock_tests::{PipedProcess, SCENARIOS as FOLDER, words};
use std::collections::HashMap;
use std::str::FromStr;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The result of an actor's step.
enum Outcome {
    Granted(Lease),
    Word(String),
    /// What a transaction read, and its attempts.
    Committed(String, u32),
    Number(u128),
    Failed(Error),
}

/// A step's outcome, and how long it took.
type Done = (Outcome, Duration);

struct Scenario {
    bed: Arc<Mutex<PipedProcess>>,
    urls: Vec<String>,
    proxies: Vec<String>,
    clients: HashMap<String, Client>,
    gates: HashMap<String, Arc<OnceLock<FenceGate>>>,
    kept: HashMap<String, Arc<Mutex<Kept>>>,
    store: Store,
    slots: HashMap<String, Arc<Lease>>,
    replaced: Vec<Arc<Lease>>,
    /// The slot and the task of each background job, by name.
    jobs: HashMap<String, (String, JoinHandle<Done>)>,
    variables: HashMap<String, String>,
}

/// Runs these scenarios on one testbed, which is started with the arguments `testbed`.
pub fn run_all<'a>(names: impl IntoIterator<Item = &'a str>, testbed: &[&str]) {
    let bed = Arc::new(Mutex::new(PipedProcess::start(super::TESTBED, testbed)));
    names.into_iter().for_each(|name| run_in(name, bed.clone()));
    let bed = Arc::into_inner(bed).expect("no step is under way");
    assert!(bed.into_inner().unwrap().finish(), "the testbed exits successfully");
}

fn run_in(name: &str, bed: Arc<Mutex<PipedProcess>>) {
    let file = format!("{FOLDER}/{name}.scenario");
    let text = std::fs::read_to_string(&file).expect("read the scenario");
    let mut scenario = Scenario {
        bed,
        urls: Vec::new(),
        proxies: Vec::new(),
        clients: HashMap::new(),
        gates: HashMap::new(),
        kept: HashMap::new(),
        store: Store::default(),
        slots: HashMap::new(),
        replaced: Vec::new(),
        jobs: HashMap::new(),
        variables: HashMap::new(),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        if let Err(instead) = runtime.block_on(scenario.line(line)) {
            panic!("{file}:{}: {line}: {instead}", number + 1);
        }
    }
    assert!(scenario.jobs.is_empty(), "{file}: each job is joined");
    for client in scenario.clients.values() {
        runtime.block_on(client.close(Duration::ZERO)).expect("close");
    }
}

impl Scenario {
    async fn line(&mut self, line: &str) -> Result<(), String> {
        let (command, expectation) = match line.split_once(" -> ") {
            Some((command, expectation)) => (command.trim(), Some(expectation.trim())),
            None => (line.trim(), None),
        };
        let (first, rest) = command.split_once(' ').unwrap_or((command, ""));
        match first {
            "&" => {
                let (job, step) = rest.split_once(' ').ok_or("a job has a name and a step")?;
                let (slot, future) = self.act(step)?;
                self.jobs.insert(job.to_owned(), (slot, tokio::spawn(future)));
                Ok(())
            }
            "join" => {
                let (slot, task) = self.jobs.remove(rest).ok_or("no such job")?;
                let done = task.await.map_err(|error| error.to_string())?;
                self.check(&slot, done, expectation)
            }
            "running" => match self.jobs[rest].1.is_finished() {
                true => Err("it has ended".to_owned()),
                false => Ok(()),
            },
            "pause" => {
                tokio::time::sleep(ms(rest)?).await;
                Ok(())
            }
            "until" => {
                let (limit, step) = rest.split_once(' ').ok_or("until MS STEP")?;
                let limit = Instant::now() + ms(limit)?;
                loop {
                    let result = self.step(step, expectation).await;
                    if result.is_ok() || Instant::now() > limit {
                        return result;
                    }
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
            "client" => self.make_client(rest, expectation),
            _ => self.step(command, expectation).await,
        }
    }

    async fn step(&mut self, step: &str, expectation: Option<&str>) -> Result<(), String> {
        let first = step.split(' ').next().unwrap_or_default().split('.').next().unwrap_or_default();
        if first.len() > 1 {
            return self.testbed(step, expectation);
        }
        let (slot, future) = self.act(step)?;
        let done = future.await;
        self.check(&slot, done, expectation)
    }

    fn testbed(&mut self, command: &str, expectation: Option<&str>) -> Result<(), String> {
        let answer = ask(&self.bed, &self.substitute(command))?;
        let expectation = expectation.map(|text| self.substitute(text));
        if let Some(text) = expectation.as_deref().and_then(|text| text.strip_prefix("error ")) {
            return met(answer.starts_with("error ") && answer.contains(text), answer);
        }
        let rest = answer.strip_prefix("ok").ok_or(&answer)?.trim_start().to_owned();
        if ["servers ", "sentinels ", "cluster "].iter().any(|first| command.starts_with(first)) {
            self.urls = rest.split(' ').map(str::to_owned).collect();
        }
        if command.starts_with("proxy ") {
            self.proxies.push(rest.clone());
        }
        let Some(expectation) = expectation else { return Ok(()) };
        if let Some(variable) = expectation.strip_prefix("store ") {
            self.variables.insert(variable.to_owned(), rest);
            return Ok(());
        }
        match expectation
            .split_once("..")
            .filter(|(low, high)| low.parse::<i64>().is_ok() && high.parse::<i64>().is_ok())
        {
            Some(_) => met(in_range(rest.parse::<i64>(), &expectation), rest),
            None => met(rest == expectation, rest),
        }
    }

    fn substitute(&self, text: &str) -> String {
        let mut parts = text.split('$');
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(|c: char| !c.is_ascii_uppercase() && !c.is_ascii_digit()).unwrap_or(part.len());
            match self.variables.get(&part[..end]) {
                Some(value) => result += value,
                None => result = result + "$" + &part[..end],
            }
            result += &part[end..];
        }
        result
    }

    fn make_client(&mut self, rest: &str, expectation: Option<&str>) -> Result<(), String> {
        let words = words::split(&self.substitute(rest))?;
        let actor = words.first().ok_or("client has an actor")?.clone();
        let mut options = ClientOptions::default();
        let mut urls = self.urls.clone();
        let (mut user, mut password, mut db) = ("", String::new(), String::new());
        for word in &words[1..] {
            match word.split_once('=').ok_or_else(|| format!("not an option: {word}"))? {
                ("ttl", value) => options.ttl = Some(ms(value)?),
                ("server_timeout", value) => options.server_timeout = Some(ms(value)?),
                ("claim_window", value) => options.claim_window = Some(ms(value)?),
                ("max_ttl", value) => options.max_ttl = Some(ms(value)?),
                ("keep_fence", value) => options.keep_fence = Some(ms(value)?),
                ("restart_guard", value) => options.restart_guard = Some(value == "on"),
                ("confirm_replicas", value) => options.confirm_replicas = Some(number(value)?),
                ("wait", value) => options.wait = Some(wait(value)?),
                ("drift", value) => options.drift = Some(number(value)?),
                ("prefix", value) => options.prefix = Some(value.to_owned()),
                ("label", value) => options.label = Some(value.to_owned()),
                ("exact_keys", value) => options.exact_keys = Some(value == "on"),
                (which @ ("servers" | "proxies"), value) => {
                    let all = if which == "servers" { &self.urls } else { &self.proxies };
                    let numbers: Vec<usize> = value.split(',').map(number).collect::<Result<_, _>>()?;
                    urls = numbers.into_iter().map(|i| all[i].clone()).collect();
                }
                ("username", value) => options.username = Some(value.to_owned()),
                ("password_option", value) => options.password = Some(value.to_owned()),
                ("password_file", value) => options.password_file = Some(value.into()),
                ("credentials", file) => {
                    let file = file.to_owned();
                    let read = move || std::fs::read_to_string(&file).map(|password| Credentials::new("app", password));
                    options.credentials = Some(CredentialsProvider::new(read));
                }
                ("user", value) => user = value,
                ("password", value) => password = format!(":{value}@"),
                ("db", value) => db = format!("/{value}"),
                _ => return Err(format!("no such option: {word}")),
            }
        }
        for url in &mut urls {
            *url = url.replace("//", &format!("//{user}{password}")) + &db;
        }
        let begin = Instant::now();
        let outcome = match Client::with_options(urls, options) {
            Ok(client) => {
                self.clients.insert(actor.clone(), client);
                Outcome::Word("made".to_owned())
            }
            Err(error) => Outcome::Failed(error),
        };
        self.check(&actor, (outcome, begin.elapsed()), expectation)
    }

    /// Returns the slot of an actor's step, and a future that runs the step.
    fn act(&mut self, step: &str) -> Result<(String, impl Future<Output = Done> + Send + 'static), String> {
        let words = words::split(&self.substitute(step))?;
        let [slot, operation, args @ ..] = &words[..] else {
            return Err("a step has an actor and an operation".to_owned());
        };
        let actor = slot.split('.').next().unwrap_or_default().to_owned();
        if !self.clients.contains_key(&actor) {
            let client = Client::new(self.urls.clone()).map_err(|error| error.to_string())?;
            self.clients.insert(actor.clone(), client);
        }
        let client = &self.clients[&actor];
        let client = option(args, "within").map_or_else(|| client.clone(), |outer| client.within(&self.slots[outer]));
        let lease = self.slots.get(slot).cloned();
        let (operation, args) = (operation.clone(), args.to_vec());
        let kept = self.kept.entry(actor.clone()).or_default().clone();
        let primitives = PrimitiveSteps { client: client.clone(), kept, lease: lease.clone() };
        let gate = self.gates.entry(actor).or_default().clone();
        let steps = AtomicSteps { atomic: client.atomic(), gate, bed: self.bed.clone() };
        let store = self.store.clone();
        let future = async move {
            let begin = Instant::now();
            let outcome = match (steps.call(&operation, &args).await, primitives.call(&operation, &args).await) {
                (Some(done), _) | (_, Some(done)) => done,
                (None, None) => match primitives.call_scheduled(&operation, &args).await {
                    Some(done) => done,
                    None if operation == "get-or-run" => store.get_or_run(client, args).await,
                    None if operation == "calls" => Ok(store.calls(&args[0])),
                    None => call(client, lease, &operation, &args).await,
                },
            };
            let outcome = outcome.unwrap_or_else(Outcome::Failed);
            (outcome, begin.elapsed())
        };
        Ok((slot.clone(), future))
    }

    /// Stores a granted lease in its slot, and checks the expectation.
    fn check(&mut self, slot: &str, (outcome, took): Done, expectation: Option<&str>) -> Result<(), String> {
        let mut attempts = None;
        let (word, fence, error) = match outcome {
            Outcome::Granted(lease) => {
                let fence = lease.fence();
                self.replaced.extend(self.slots.insert(slot.to_owned(), Arc::new(lease)));
                ("held".to_owned(), Some(fence), None)
            }
            Outcome::Word(word) => {
                let fence = word.strip_prefix("fence ").map(|digits| digits.parse().expect("a fence"));
                (word, fence, None)
            }
            Outcome::Number(number) => (number.to_string(), None, None),
            Outcome::Committed(read, count) => {
                attempts = Some(count);
                (read, None, None)
            }
            Outcome::Failed(error) => {
                attempts = Some(error.attempts());
                (error.kind().name().to_owned(), error.current_fence(), Some(error))
            }
        };
        let got =
            format!("{word} in={} {}", took.as_millis(), error.as_ref().map(Error::to_string).unwrap_or_default());
        let Some(expectation) = expectation else { return met(error.is_none() && word != "none", got) };
        if let Some(variable) = expectation.strip_prefix("store ") {
            self.variables.insert(variable.to_owned(), word);
            return met(error.is_none(), got);
        }
        let expected = words::split(expectation)?;
        // A `fence` step has no word of its own before the parts.
        let parts = if word.starts_with("fence ") { &expected[..] } else { &expected[1..] };
        if !word.starts_with("fence ") {
            let first = &expected[0];
            met(*first == word || (first.contains("..") && in_range(word.parse::<u64>(), first)), got.clone())?;
        }
        for part in parts {
            let fence = fence.map(|fence| fence.to_string()).unwrap_or_default();
            let text = error.as_ref().map(Error::to_string).unwrap_or_default();
            let servers = error.as_ref().map(Error::servers).unwrap_or_default();
            let holds = if let Some(variable) = part.strip_prefix("fence>") {
                number::<u64>(&fence)? > number(&self.variables[variable])?
            } else {
                match part.split_once('=').ok_or("a part is NAME=VALUE")? {
                    ("fence", digits) if digits.starts_with(|c: char| c.is_ascii_digit()) => fence == digits,
                    ("fence", variable) => *self.variables.entry(variable.to_owned()).or_insert(fence.clone()) == fence,
                    ("in", range) => in_range::<_, ()>(Ok(took.as_millis() as u64), range),
                    ("text", wanted) => text.contains(wanted),
                    ("hides", secret) => !format!("{text} {error:?}").contains(secret),
                    ("servers", count) => servers.len() == number::<usize>(count)?,
                    ("outcome", wanted) => error.as_ref().and_then(Error::outcome).map(Applied::name) == Some(wanted),
                    ("attempts", count) => attempts == Some(number(count)?),
                    ("cause", wanted) => servers.iter().any(|server| server.cause.contains(wanted)),
                    _ => return Err(format!("no such expectation: {part}")),
                }
            };
            met(holds, format!("not {part}: {got} fence={fence}"))?;
        }
        Ok(())
    }
}

async fn call(client: Client, lease: Option<Arc<Lease>>, operation: &str, args: &[String]) -> Result<Outcome> {
    let word = |word: &str| Ok(Outcome::Word(word.to_owned()));
    let lease = || lease.clone().expect("the actor was granted a lease");
    let option = |name: &str| option(args, name);
    let time = |name: &str| option(name).map(|value| ms(value).expect("a time"));
    match operation {
        "acquire" | "try" | "acquire-all" | "try-all" => {
            let (name, options) = (&args[0], lock_options(args));
            let lock = match (option("permits"), option("rw")) {
                _ if operation.ends_with("-all") => client.lock_all(name.split(','), options)?,
                (Some(permits), _) => {
                    let n = option("n").map_or(1, |n| number(n).expect("a number"));
                    client.semaphore(name, number(permits).expect("a number"))?.taking(n)?.permit_with(options)?
                }
                (_, Some("read")) => client.rw_lock(name)?.read_with(options)?,
                (_, Some(_)) => client.rw_lock(name)?.write_with(options)?,
                _ => client.lock_with(name, options)?,
            };
            if option("reentrant") == Some("on") {
                return acquire_reentrant(lock).await.map(Outcome::Granted);
            }
            let lease =
                if operation.starts_with("try") { lock.try_acquire().await? } else { Some(lock.acquire().await?) };
            lease.map_or_else(|| word("none"), |lease| Ok(Outcome::Granted(lease)))
        }
        "release" => word(if lease().release().await? { "true" } else { "false" }),
        "extend" => Ok(Outcome::Number(lease().extend(time("ttl")).await?.as_millis())),
        "confirm" => lease().confirm().await.and_then(|()| word("ok")),
        "ensure" => lease().ensure_held().and_then(|()| word("ok")),
        "held" => word(if lease().held() { "true" } else { "false" }),
        "remaining" => Ok(Outcome::Number(lease().remaining().as_millis())),
        "fence" => word(&format!("fence {}", lease().fence())),
        "name" => word(lease().name()),
        "names" => word(&lease().names().collect::<Vec<_>>().join(",")),
        "downgrade" => lease().downgrade().await.map(Outcome::Granted),
        "lost" => word(lease().lost_reason().map_or("none", LostReason::name)),
        "await-lost" => {
            let lease = lease();
            let limit = ms(&args[0]).expect("a time");
            word(tokio::time::timeout(limit, lease.lost()).await.map_or("none", LostReason::name))
        }
        "await-wanted" => word(&lease().wait_wanted(Some(ms(&args[0]).expect("a time"))).await?.to_string()),
        "inspect" => {
            let lock = client.inspect(&args[0]).await?;
            let holder = lock.holder.unwrap_or_default();
            match args[1].as_str() {
                "held" => word(if lock.held { "true" } else { "false" }),
                "remaining" => Ok(Outcome::Number(lock.remaining.as_millis())),
                "waiters" => word(&lock.waiters.to_string()),
                "fence" => word(&format!("fence {}", lock.fence.unwrap_or_default())),
                "language" => word(if holder.language.is_some_and(|it| !it.is_empty()) { "known" } else { "none" }),
                "label" => word(holder.label.as_deref().unwrap_or("none")),
                field => Err(Error::new(ErrorKind::Internal, format!("the runner knows no field {field}"))),
            }
        }
        "break" => word(&format!("fence {}", client.break_lock(&args[0]).await?)),
        "export" => word(&lease().export().await?),
        "adopt" => client.adopt(&args[0]).await.map(Outcome::Granted),
        "rate" => {
            let whole = |name: &str| option(name).map(|value| number(value).expect("a whole number"));
            let per = time("per").unwrap_or_default();
            let limit = whole("limit").unwrap_or_default();
            let rate = Rate { limit, per, burst: whole("burst"), batch: whole("batch") };
            let (mut limit, n) = (client.rate_limit(&args[1], rate)?, whole("n").unwrap_or(1));
            if option("strict") == Some("on") {
                limit = limit.strict()?;
            }
            if let Some(other) = option("plus") {
                let (name, most) = other.split_once(':').expect("NAME:LIMIT");
                let rate = Rate { limit: number(most).expect("a number"), burst: None, batch: None, ..rate };
                limit = limit.plus(&client.rate_limit(name, rate)?, whole("each").unwrap_or(1))?;
            }
            let decision = match args[0].as_str() {
                "take" => limit.take(n).await?,
                "acquire" => {
                    let wait = option("wait").map_or(Wait::Forever, |value| wait(value).expect("a wait"));
                    limit.acquire(n, wait).await?
                }
                "peek" => limit.peek().await?,
                "give-back" => return limit.give_back(n).await.and_then(|()| word("ok")),
                _ => return limit.reset().await.and_then(|()| word("ok")),
            };
            word(&format!("{},{}", if decision.allowed { "allowed" } else { "refused" }, decision.remaining))
        }
        "ping" => {
            let states = client.ping(time("timeout").unwrap_or(Duration::from_secs(1))).await?;
            word(&format!("up={}", states.iter().filter(|state| state.answer.is_ok()).count()))
        }
        "close" => client.close(time("drain").unwrap_or_default()).await.and_then(|()| word("ok")),
        _ => Err(Error::new(ErrorKind::Internal, format!("the runner knows no step {operation}"))),
    }
}

/// Acquires through the blocking API, always on the same thread, which owns the lease.
async fn acquire_reentrant(lock: quorlock::Lock) -> Result<Lease> {
    type Request = (quorlock::Lock, tokio::sync::oneshot::Sender<Result<Lease>>);
    static OWNER: LazyLock<std::sync::mpsc::Sender<Request>> = LazyLock::new(|| {
        let (sender, requests) = std::sync::mpsc::channel::<Request>();
        std::thread::spawn(move || {
            for (lock, reply) in requests {
                let _ = reply.send(quorlock::blocking::Lock::from(lock).reentrant(true).acquire().map(Lease::from));
            }
        });
        sender
    });
    let (reply, lease) = tokio::sync::oneshot::channel();
    OWNER.send((lock, reply)).expect("the owner thread is running");
    lease.await.expect("the owner thread replies")
}

/// The testbed's answer to a command: `ok …` or `error …`.
fn ask(bed: &Mutex<PipedProcess>, command: &str) -> Result<String, String> {
    let mut bed = bed.lock().unwrap();
    bed.send_line(command);
    bed.read_line().ok_or_else(|| "the testbed has ended".to_owned())
}

/// The value of `NAME=VALUE` among the words of a step.
fn option<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    args.iter().find_map(|arg| arg.strip_prefix(name)?.strip_prefix('='))
}

fn lock_options(args: &[String]) -> LockOptions {
    let time = |name: &str| option(args, name).map(|value| ms(value).expect("a time"));
    LockOptions {
        ttl: time("ttl"),
        wait: option(args, "wait").map(|value| wait(value).expect("a wait")),
        renew: option(args, "renew").map(|value| value == "on"),
        max_hold: time("max_hold"),
        label: option(args, "label").map(str::to_owned),
    }
}

fn met(holds: bool, got: String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(got) }
}

fn in_range<N: PartialOrd + FromStr, E>(value: Result<N, E>, range: &str) -> bool {
    let Some((low, high)) = range.split_once("..") else { return false };
    matches!((value, low.parse::<N>(), high.parse::<N>()), (Ok(v), Ok(low), Ok(high)) if low <= v && v <= high)
}

fn number<N: FromStr>(text: &str) -> Result<N, String> {
    text.parse().map_err(|_| format!("not a number: {text}"))
}

fn ms(text: &str) -> Result<Duration, String> {
    number(text).map(Duration::from_millis)
}

fn wait(text: &str) -> Result<Wait, String> {
    if text == "forever" { Ok(Wait::Forever) } else { ms(text).map(Wait::For) }
}
