//! A pool of connections that one caller uses exclusively. WATCH needs one: on a shared connection, another caller's EXEC would end it.
//! So does WAIT, which blocks its connection.

use super::connector::{Connection, Connector};
use crate::backend::redis::errors::{classify, connection_lost};
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::{AdaptiveTimeout, MIN_IDLE_THRESHOLD};
use crate::net::credentials::REFRESH_EVERY;
use crate::runtime::Process;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use crate::runtime::timeout::transfer_time;
use redis::aio::MultiplexedConnection;
use redis::{Arg, Cmd, Pipeline, Value};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The maximum number of connections in use. Further callers wait.
const MAX_CONNECTIONS: usize = 64;
const MAX_CACHED_FLAGS: usize = 1000;
const ALL_IN_USE: &str = "this client has reached its limit of concurrent transactions";
/// Roughly how long an idle connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The dedicated connections to one server.
pub(crate) struct Pool {
    idle: Mutex<Vec<(Socket, Instant)>>,
    permits: Arc<Semaphore>,
    /// Notified when a connection for transactions turns out to lead to a replica.
    demoted: Option<Arc<Notify>>,
    /// Whether the task that closes idle connections is running.
    is_sweeping: AtomicBool,
    /// Caches the results of COMMAND INFO.
    flags: Mutex<HashMap<Vec<u8>, Flags>>,
    /// An older connection is not used again.
    max_age: Option<Duration>,
    /// How often the pool was cleared. A connection that was in use meanwhile is not used again.
    generation: AtomicU64,
    is_for_transactions: bool,
}

struct Socket {
    connection: MultiplexedConnection,
    driver_task: Task<()>,
    opened: Instant,
    generation: u64,
    is_used: bool,
}

/// A connection for one caller. Dropping it closes it, which also ends its WATCH. Return it to the pool to have it reused.
pub(crate) struct DedicatedConnection {
    socket: Socket,
    pool: Arc<Pool>,
    process: &'static Process,
    timeout: Duration,
    _permit: OwnedSemaphorePermit,
}

impl Pool {
    pub(crate) fn for_transactions(demoted: Arc<Notify>, url: &Connector) -> Pool {
        Pool { demoted: Some(demoted), is_for_transactions: true, ..Pool::for_wait(url) }
    }

    /// Its connections are not checked before use, because WAIT can be repeated on another. They report no demotion: a balancer may
    /// lead one to a replica while the shared connection is on the primary.
    pub(crate) fn for_wait(url: &Connector) -> Pool {
        let (idle, is_sweeping, flags, generation) = Default::default();
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        // The connections are not re-authenticated, so they must not outlive a token.
        let max_age = url.credentials.as_ref().map(|_| REFRESH_EVERY);
        Pool { idle, permits, demoted: None, is_sweeping, flags, max_age, generation, is_for_transactions: false }
    }

    /// Closes the idle connections, and retires those in use. Called when they lead to a former primary.
    pub(crate) fn clear(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
        self.idle.locked().clear();
    }

    /// Closes the idle connections, and hands out no more.
    pub(crate) fn close(&self) {
        self.permits.close();
        self.idle.locked().clear();
    }

    /// Closes connections that have been idle for too long, until none is left.
    async fn sweep(pool: Weak<Pool>) {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let Some(pool) = pool.upgrade() else { return };
            let mut idle = pool.idle.locked();
            idle.retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
            if idle.is_empty() {
                pool.is_sweeping.store(false, Ordering::Relaxed);
                return;
            }
        }
    }

    /// Returns the most recently used connection, or dials if there is none or `fresh` is set. Waits up to `wait` if all are in use.
    pub(crate) async fn take(
        self: &Arc<Pool>,
        process: &'static Process,
        timeouts: &AdaptiveTimeout,
        wait: Duration,
        fresh: bool,
        dial: impl Future<Output = Result<Connection, BackendError>>,
    ) -> Result<DedicatedConnection, BackendError> {
        let permit = tokio::time::timeout(wait, self.permits.clone().acquire_owned()).await;
        let permit = permit.map_err(|_| BackendError::not_sent(ALL_IN_USE))?;
        let permit = permit.map_err(|_| BackendError::not_sent("the client is closed"))?;
        let generation = self.generation.load(Ordering::Relaxed);
        let reusable = {
            let mut idle = self.idle.locked();
            if fresh {
                // The others are as old as the one that has just failed.
                idle.clear();
            }
            let is_young = |socket: &Socket| self.max_age.is_none_or(|age| socket.opened.elapsed() < age);
            let is_current = |socket: &Socket| socket.generation == generation && is_young(socket);
            idle.retain(|(socket, _)| !socket.driver_task.is_finished() && is_current(socket));
            idle.pop()
        };
        let open = async {
            let (connection, driver) = dial.await?;
            let driver_task = process.executor.spawn(driver);
            Ok::<_, BackendError>(Socket {
                connection,
                driver_task,
                opened: Instant::now(),
                generation,
                is_used: false,
            })
        };
        let timeout = timeouts.request();
        let wrap = |socket| DedicatedConnection { socket, pool: self.clone(), process, timeout, _permit: permit };
        let mut opened = match reusable {
            Some((socket, since)) => {
                let mut reused = wrap(socket);
                // A gateway may have silently dropped a connection that was idle.
                if since.elapsed() < MIN_IDLE_THRESHOLD || !self.is_for_transactions {
                    return Ok(reused);
                }
                if let Some(Ok(())) =
                    process.timeout_at(Instant::now() + timeouts.probe_delay(), reused.check_multi()).await
                {
                    return Ok(reused);
                }
                reused.socket = open.await?;
                reused
            }
            None => wrap(open.await?),
        };
        if self.is_for_transactions {
            opened.check_multi().await?;
        }
        Ok(opened)
    }
}

impl DedicatedConnection {
    /// Runs one command with the timeout of a call. After an error with an unknown outcome, the connection must not be used again.
    pub(crate) async fn run(&mut self, command: &Cmd) -> Result<Value, BackendError> {
        self.ensure_open()?;
        let reply = self.socket.connection.send_packed_command(command);
        match self.process.timeout_at(Instant::now() + self.timeout, reply).await {
            None => Err(BackendError::timed_out(self.timeout)),
            Some(Ok(Value::ServerError(error))) => {
                // These commands are reads, which have more error codes than `classify` knows. The connection stays usable after them.
                let error = classify(&error.into());
                Err(BackendError { maybe_applied: error.maybe_applied && error.code.is_empty(), ..error })
            }
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => Err(send_error(&error)),
        }
    }

    /// Sends the commands in one write, and returns their replies, including error replies.
    pub(crate) async fn run_pipeline(&mut self, commands: &Pipeline) -> Result<Vec<Value>, BackendError> {
        self.run_blocking(commands, Duration::ZERO).await
    }

    /// Like [`DedicatedConnection::run_pipeline`], for commands that may block the connection for up to `blocks_for`.
    pub(crate) async fn run_blocking(
        &mut self,
        commands: &Pipeline,
        blocks_for: Duration,
    ) -> Result<Vec<Value>, BackendError> {
        self.ensure_open()?;
        let args = commands.cmd_iter().flat_map(Cmd::args_iter);
        let bytes = args.map(|arg| if let Arg::Simple(bytes) = arg { bytes.len() } else { 0 }).sum();
        let timeout = self.timeout + blocks_for + transfer_time(bytes);
        let reply = self.socket.connection.send_packed_commands(commands, 0, commands.len());
        match self.process.timeout_at(Instant::now() + timeout, reply).await {
            None => Err(BackendError::timed_out(timeout)),
            Some(Ok(values)) => {
                if values.iter().any(|value| matches!(value, Value::ServerError(e) if e.code() == "READONLY")) {
                    self.pool.demoted.iter().for_each(|demoted| demoted.notify_one());
                }
                Ok(values)
            }
            Some(Err(error)) => Err(send_error(&error)),
        }
    }

    /// Checks that MULTI is allowed. It is pipelined with the commands of a transaction, which would otherwise run one by one.
    async fn check_multi(&mut self) -> Result<(), BackendError> {
        let mut empty = Pipeline::with_capacity(2);
        empty.add_command(redis::cmd("MULTI")).add_command(redis::cmd("DISCARD"));
        for reply in self.run_pipeline(&empty).await? {
            if let Value::ServerError(error) = reply {
                return Err(classify(&error.into()));
            }
        }
        Ok(())
    }

    /// Whether the server flags this command as read-only. A command whose flags are not available is assumed to be.
    pub(crate) async fn is_read_only(&mut self, name: &[u8], subcommand: &[u8]) -> Result<bool, BackendError> {
        let name = name.to_ascii_lowercase();
        match self.flags(name.clone()).await? {
            // For commands such as XGROUP CREATE, only the subcommand has flags.
            Flags::Unknown => {
                let full_name = [&name[..], b"|", &subcommand.to_ascii_lowercase()].concat();
                Ok(self.flags(full_name).await? != Flags::Writes)
            }
            flags => Ok(flags == Flags::Reads),
        }
    }

    async fn flags(&mut self, name: Vec<u8>) -> Result<Flags, BackendError> {
        let cached = self.pool.flags.locked().get(&name).copied();
        if let Some(flags) = cached {
            return Ok(flags);
        }
        let flags = match self.run(redis::cmd("COMMAND").arg("INFO").arg(&name)).await {
            Ok(info) => Flags::parse(&info),
            Err(error) if error.maybe_applied => return Err(error),
            Err(_) => Flags::Reads,
        };
        let mut cache = self.pool.flags.locked();
        // Callers can make up any number of names.
        if cache.len() >= MAX_CACHED_FLAGS {
            cache.clear();
        }
        cache.insert(name, flags);
        Ok(flags)
    }

    /// Returns the connection to the pool. It must not be in a transaction or watch any key.
    pub(crate) fn return_to_pool(self) {
        let DedicatedConnection { socket, pool, process, .. } = self;
        if pool.permits.is_closed() || socket.driver_task.is_finished() {
            return;
        }
        pool.idle.locked().push((socket, Instant::now()));
        if !pool.is_sweeping.swap(true, Ordering::Relaxed) {
            process.spawn(Pool::sweep(Arc::downgrade(&pool)));
        }
    }

    /// Returns true the first time for each connection.
    pub(crate) fn begin_use(&mut self) -> bool {
        !std::mem::replace(&mut self.socket.is_used, true)
    }

    /// Whether the connection is known to be broken.
    pub(crate) fn is_broken(&self) -> bool {
        self.socket.driver_task.is_finished()
    }

    fn ensure_open(&self) -> Result<(), BackendError> {
        if self.is_broken() { Err(BackendError::not_sent("connection lost")) } else { Ok(()) }
    }
}

fn send_error(error: &redis::RedisError) -> BackendError {
    if error.code().is_some() { classify(error) } else { connection_lost() }
}

/// What COMMAND INFO reports about a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flags {
    Reads,
    Writes,
    /// The command has subcommands, or does not exist.
    Unknown,
}

impl Flags {
    /// Parses the reply to COMMAND INFO: {{name, arity, {flag…}, …}}.
    fn parse(info: &Value) -> Flags {
        let part = |value: &Value, index: usize| match value {
            Value::Array(items) => items.get(index).cloned(),
            _ => None,
        };
        let Some(Value::Array(flags)) = part(info, 0).and_then(|command| part(&command, 2)) else {
            return Flags::Unknown;
        };
        let has = |wanted: &[&str]| {
            flags.iter().any(|flag| matches!(flag, Value::SimpleString(flag) if wanted.contains(&flag.as_str())))
        };
        match flags.is_empty() {
            true => Flags::Unknown,
            false if has(&["readonly"]) => Flags::Reads,
            false if has(&["write", "may_replicate", "pubsub", "admin", "blocking", "noscript"]) => Flags::Writes,
            false => Flags::Reads,
        }
    }
}
