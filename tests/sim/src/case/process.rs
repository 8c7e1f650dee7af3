//! The clients of a case, each in a process of its own, and their faults.

use super::server::Server;
use super::time::{FOREVER, advance, from_now, micros, ms, secs};
use crate::machine::run_in;
use crate::world::with;
use futures_util::FutureExt;
use quorlock::{Client, ClientBuilder};
use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, spawn_local};

/// A process with one client, to which it dereferences.
///
/// The client's connections and watchdogs run in this process. A call runs where it is awaited: in the script, unless it is
/// [spawned](Process::spawn).
pub struct Process {
    number: usize,
    client: Client,
}

/// Starts a process whose client has the default options, and waits until it has connected.
pub async fn client() -> Process {
    client_with(|client| client).await
}

/// Like [`client`], with options.
pub async fn client_with(options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Process {
    unconnected_client(options).connect().await
}

/// Like [`client`], but all copies have the same client ID, as if they were restored from one memory snapshot.
pub async fn copy() -> Process {
    let process = unconnected_client(|client| client);
    with(|world| world.machines[process.number].system.is_copy.set(true));
    process.connect().await
}

/// Starts a process whose client has not been used. [Spawn](Process::spawn) its first call, which ties the client to the calling process.
pub fn unconnected_client(options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Process {
    start(with(|world| world.plan.urls()), options)
}

/// Like [`unconnected_client`], with another URL for the same servers. The host `nN` is the server N.
pub fn unconnected_client_of(url: &str, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Process {
    start(vec![url.to_owned()], options)
}

fn start(urls: Vec<String>, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Process {
    let number = with(|world| world.start_process(world.machines.len()));
    Process { number, client: options(Client::builder(urls)).build().expect("the options are valid") }
}

impl Process {
    async fn connect(self) -> Process {
        let client = self.client.clone();
        self.spawn(async move { client.ping(secs(10)).await }).await.expect("the client is open");
        // Some requests follow in the background.
        advance(ms(20)).await;
        self
    }

    /// Runs `work` as a tokio task of this process. The leases that it acquires belong to that task.
    pub fn spawn<T: 'static>(&self, work: impl Future<Output = T> + 'static) -> Task<T> {
        let (sender, result) = oneshot::channel();
        let work = async move { drop(sender.send(work.await)) }.boxed_local();
        Task { handle: spawn_local(run_in(self.number, work)).abort_handle(), result }
    }

    /// Cuts the links to all servers. Messages are held back until the partition ends, and new connections time out.
    pub fn partition(&self, time: Duration) {
        with(|world| world.machines[self.number].partitioned_until.fill(from_now(time)));
    }

    /// Cuts the link to one server.
    pub fn partition_from(&self, server: Server, time: Duration) {
        with(|world| world.machines[self.number].partitioned_until[server.0] = from_now(time));
    }

    /// Adds `by` to the latency of every further message to and from one server.
    pub fn delay(&self, server: Server, by: Duration) {
        with(|world| world.machines[self.number].slow[server.0] = (from_now(FOREVER), micros(by)));
    }

    /// Makes a server reject this process's password.
    pub fn lock_out(&self, server: Server, time: Duration) {
        with(|world| world.machines[self.number].rejected[server.0] = from_now(time));
    }

    /// Closes the open connections. New ones work.
    pub fn disconnect(&self) {
        with(|world| {
            world.connections_where(|it| it.process == self.number).into_iter().for_each(|id| world.close(id))
        });
    }

    /// Drops all further replies on the open connections. Their commands still run, and new connections work.
    pub fn lose_replies(&self) {
        with(|world| {
            for id in world.connections_where(|it| it.process == self.number) {
                world.connections[id].delivers_replies = false;
            }
        });
    }

    /// Stops the process, as SIGSTOP does. Its connections stay open.
    pub fn pause(&self, time: Duration) {
        with(|world| world.machines[self.number].paused_until = from_now(time));
    }

    /// Ends the process, as SIGKILL does.
    pub fn kill(&self) {
        self.pause(FOREVER);
        self.disconnect();
    }
}

impl Deref for Process {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// Spawned work. Await it for its result. Dropping it does not cancel the work, but drops the result.
pub struct Task<T> {
    handle: AbortHandle,
    result: oneshot::Receiver<T>,
}

impl<T> Task<T> {
    /// Returns whether the work has ended.
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }

    /// Drops the work's future.
    pub fn cancel(self) {
        self.handle.abort();
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.result.poll_unpin(cx).map(|result| result.expect("the task has not panicked"))
    }
}
