//! Connections that one caller has for itself: what a WATCH covers must not be mixed with the commands of others, whose
//! EXEC would end it.

use crate::backend::redis::reply::classify;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::{AdaptiveTimeout, REST};
use crate::runtime::Process;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use crate::runtime::timeout::travel;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Arg, Cmd, Pipeline, Value};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Connections in use at once; who wants more waits.
const MOST: usize = 64;
/// Commands whose flags are remembered.
const MOST_FLAGS: usize = 1000;
const ALL_IN_USE: &str = "this client has reached its limit of concurrent transactions";
/// How long an unused one is kept, about.
const KEEP: Duration = Duration::from_secs(30);

/// The exclusive connections of one server that are not in use now.
pub(crate) struct Pool {
    idle: Mutex<Vec<(Socket, Instant)>>,
    permits: Arc<Semaphore>,
    /// Tells the server's link that they lead to a replica.
    astray: Arc<Notify>,
    /// Whether somebody sees to it that those that are not used are closed.
    swept: AtomicBool,
    /// What the server has told about commands.
    flags: Mutex<HashMap<Vec<u8>, Flags>>,
    /// An older connection is not used again.
    max_age: Option<Duration>,
}

struct Socket {
    connection: MultiplexedConnection,
    driving: Task<()>,
    opened: Instant,
}

/// One connection for one caller. Dropping it closes it, which also ends its WATCH; see [`DedicatedConnection::give_back`].
pub(crate) struct DedicatedConnection {
    socket: Socket,
    pool: Arc<Pool>,
    process: &'static Process,
    limit: Duration,
    _permit: OwnedSemaphorePermit,
}

impl Pool {
    pub(crate) fn new(astray: Arc<Notify>, max_age: Option<Duration>) -> Pool {
        Pool {
            max_age,
            astray,
            idle: Mutex::default(),
            swept: AtomicBool::new(false),
            permits: Arc::new(Semaphore::new(MOST)),
            flags: Mutex::default(),
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Socket, Instant)>> {
        self.idle.locked()
    }

    fn flags(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Flags>> {
        self.flags.locked()
    }

    /// Closes those that are not in use now: they lead to where the server was before.
    pub(crate) fn forget(&self) {
        self.idle().clear();
    }

    /// Closes those that are not in use, and gives out no more.
    pub(crate) fn close(&self) {
        self.permits.close();
        self.idle().clear();
    }

    /// Closes what has not been used for long, until nothing is left.
    async fn sweep(pool: Weak<Pool>) {
        loop {
            tokio::time::sleep(KEEP).await;
            let Some(pool) = pool.upgrade() else { return };
            let mut idle = pool.idle();
            idle.retain(|(_, since)| since.elapsed() < KEEP);
            if idle.is_empty() {
                pool.swept.store(false, Ordering::Relaxed);
                return;
            }
        }
    }

    /// Takes the one that was used last; or, `anew`, one that `dial` makes. If all are in use it waits for `patience`.
    pub(crate) async fn take(
        self: &Arc<Pool>,
        process: &'static Process,
        timeouts: &AdaptiveTimeout,
        patience: Duration,
        anew: bool,
        dial: impl Future<Output = Result<(MultiplexedConnection, BoxFuture<'static, ()>), BackendError>>,
    ) -> Result<DedicatedConnection, BackendError> {
        let permit = tokio::time::timeout(patience, self.permits.clone().acquire_owned()).await;
        let permit = permit.map_err(|_| BackendError::not_sent(ALL_IN_USE))?;
        let permit = permit.map_err(|_| BackendError::not_sent("the client is closed"))?;
        let used = {
            let mut idle = self.idle();
            if anew {
                // The others are as old as the one that has just failed.
                idle.clear();
            }
            let is_young = |socket: &Socket| self.max_age.is_none_or(|age| socket.opened.elapsed() < age);
            idle.retain(|(socket, _)| !socket.driving.is_finished() && is_young(socket));
            idle.pop()
        };
        let make = async {
            let (connection, driver) = dial.await?;
            Ok::<_, BackendError>(Socket { connection, driving: process.tasks.start(driver), opened: Instant::now() })
        };
        let limit = timeouts.call();
        let exclusive = |socket| DedicatedConnection { socket, pool: self.clone(), process, limit, _permit: permit };
        let mut made = match used {
            Some((socket, since)) => {
                let mut known = exclusive(socket);
                // Somebody on the way may have forgotten it, and told nobody.
                if since.elapsed() < REST
                    || process
                        .until(Instant::now() + timeouts.doubt(), known.prove())
                        .await
                        .is_some_and(|proof| proof.is_ok())
                {
                    return Ok(known);
                }
                known.socket = make.await?;
                known
            }
            None => exclusive(make.await?),
        };
        made.prove().await?;
        Ok(made)
    }
}

impl DedicatedConnection {
    /// Runs one command within the limit of a call. After a failure that [`BackendError::maybe_applied`] the connection is of
    /// no more use.
    pub(crate) async fn run(&mut self, command: &Cmd) -> Result<Value, BackendError> {
        self.alive()?;
        let answer = self.socket.connection.send_packed_command(command);
        match self.process.until(Instant::now() + self.limit, answer).await {
            None => Err(BackendError::timed_out(self.limit)),
            Some(Ok(Value::ServerError(error))) => {
                // These are reads, for which Redis has more errors than are known here. After them the connection is still good.
                let failure = classify(&error.into());
                Err(BackendError { maybe_applied: failure.maybe_applied && failure.code.is_empty(), ..failure })
            }
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => Err(broken(&error)),
        }
    }

    /// Sends these commands in one write, and gives their replies, errors of single ones among them.
    pub(crate) async fn run_all(&mut self, commands: &Pipeline) -> Result<Vec<Value>, BackendError> {
        self.alive()?;
        let words = commands.cmd_iter().flat_map(Cmd::args_iter);
        let bytes = words.map(|word| if let Arg::Simple(bytes) = word { bytes.len() } else { 0 }).sum();
        let limit = self.limit + travel(bytes);
        let answer = self.socket.connection.send_packed_commands(commands, 0, commands.len());
        match self.process.until(Instant::now() + limit, answer).await {
            None => Err(BackendError::timed_out(limit)),
            Some(Ok(values)) => {
                if values.iter().any(|value| matches!(value, Value::ServerError(e) if e.code() == "READONLY")) {
                    self.pool.astray.notify_one();
                }
                Ok(values)
            }
            Some(Err(error)) => Err(broken(&error)),
        }
    }

    /// Makes sure that a transaction can begin here: MULTI goes out together with what it covers, which would run all the
    /// same, piece by piece, where MULTI is forbidden.
    async fn prove(&mut self) -> Result<(), BackendError> {
        let mut empty = Pipeline::with_capacity(2);
        empty.add_command(redis::cmd("MULTI")).add_command(redis::cmd("DISCARD"));
        for reply in self.run_all(&empty).await? {
            if let Value::ServerError(error) = reply {
                return Err(classify(&error.into()));
            }
        }
        Ok(())
    }

    /// Whether the server says of this command that it only reads. One that it does not tell is taken to.
    pub(crate) async fn only_reads(&mut self, name: &[u8], sub: &[u8]) -> Result<bool, BackendError> {
        let name = name.to_ascii_lowercase();
        match self.flags(name.clone()).await? {
            // Of XGROUP CREATE and the like only both words say it.
            Flags::None => {
                let sub = sub.to_ascii_lowercase();
                Ok(self.flags([&name[..], b"|", &sub].concat()).await? != Flags::Writes)
            }
            flags => Ok(flags == Flags::Reads),
        }
    }

    async fn flags(&mut self, name: Vec<u8>) -> Result<Flags, BackendError> {
        let known = self.pool.flags().get(&name).copied();
        if let Some(flags) = known {
            return Ok(flags);
        }
        let flags = match self.run(redis::cmd("COMMAND").arg("INFO").arg(&name)).await {
            Ok(info) => Flags::read(&info),
            Err(failure) if failure.maybe_applied => return Err(failure),
            Err(_) => Flags::Reads,
        };
        let mut known = self.pool.flags();
        // There is no end of made-up names.
        if known.len() >= MOST_FLAGS {
            known.clear();
        }
        known.insert(name, flags);
        Ok(flags)
    }

    /// Keeps the connection, which is in no transaction and watches nothing, for the next caller.
    pub(crate) fn give_back(self) {
        let DedicatedConnection { socket, pool, process, .. } = self;
        if pool.permits.is_closed() || socket.driving.is_finished() {
            return;
        }
        pool.idle().push((socket, Instant::now()));
        if !pool.swept.swap(true, Ordering::Relaxed) {
            process.spawn(Pool::sweep(Arc::downgrade(&pool)));
        }
    }

    /// Whether the connection has broken, as far as this is known.
    pub(crate) fn is_broken(&self) -> bool {
        self.socket.driving.is_finished()
    }

    fn alive(&self) -> Result<(), BackendError> {
        if self.is_broken() { Err(BackendError::not_sent("connection lost")) } else { Ok(()) }
    }
}

fn broken(error: &redis::RedisError) -> BackendError {
    match error.code() {
        Some(_) => classify(error),
        None => BackendError::outcome_unknown("connection lost before the reply arrived"),
    }
}

/// What a server tells about a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flags {
    Reads,
    Writes,
    /// Nothing: it has subcommands, or does not exist.
    None,
}

impl Flags {
    /// Reads the answer of COMMAND INFO: {{name, arity, {flag…}, …}}.
    fn read(info: &Value) -> Flags {
        let part = |value: &Value, place: usize| match value {
            Value::Array(items) => items.get(place).cloned(),
            _ => None,
        };
        let Some(Value::Array(flags)) = part(info, 0).and_then(|about| part(&about, 2)) else { return Flags::None };
        let has = |wanted: &[&str]| {
            flags.iter().any(|flag| matches!(flag, Value::SimpleString(flag) if wanted.contains(&flag.as_str())))
        };
        match flags.is_empty() {
            true => Flags::None,
            false if has(&["readonly"]) => Flags::Reads,
            false if has(&["write", "may_replicate", "pubsub", "admin", "blocking", "noscript"]) => Flags::Writes,
            false => Flags::Reads,
        }
    }
}
