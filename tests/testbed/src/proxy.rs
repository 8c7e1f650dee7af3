//! A TCP proxy that injects faults.

use crate::{Port, resp};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, mpsc};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Runs all proxies of the process, separately from the clients under test.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime for proxies")
});

/// What a connection does with its data.
const PASS: u8 = 0;
const MUTE: u8 = 1;
const SWALLOW: u8 = 2;

/// A proxy between clients and one server. It closes all connections when it is dropped.
pub struct Proxy {
    port: Port,
    shared: Arc<Shared>,
    listening: Mutex<Option<JoinHandle<()>>>,
}

struct Shared {
    /// Each new connection goes to the first, which then becomes the last.
    servers: Mutex<Vec<SocketAddr>>,
    without: Vec<String>,
    delay: Mutex<Duration>,
    login_delay: Mutex<Duration>,
    /// The number of reads that returned data from clients.
    requests: AtomicUsize,
    late: Mutex<Option<(String, Duration)>>,
    close_at: Mutex<HashMap<String, u32>>,
    mute_at: Mutex<Option<String>>,
    /// What to replace in replies, and with what.
    rewriting: Mutex<Option<(String, String)>>,
    /// The bytes that may pass before the next cut: replies, then requests.
    left: [AtomicUsize; 2],
    links: Mutex<Vec<Link>>,
}

/// One connection through the proxy.
struct Link {
    mode: Arc<AtomicU8>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy for any TCP server. The Redis commands in `without` fail as unknown.
    pub fn start(server: SocketAddr, without: &[&str]) -> Proxy {
        let shared = Shared {
            servers: Mutex::new(vec![server]),
            without: without.iter().map(|name| name.to_ascii_uppercase()).collect(),
            delay: Mutex::default(),
            login_delay: Mutex::default(),
            requests: AtomicUsize::default(),
            late: Mutex::default(),
            close_at: Mutex::default(),
            mute_at: Mutex::default(),
            rewriting: Mutex::default(),
            left: [const { AtomicUsize::new(usize::MAX) }; 2],
            links: Mutex::default(),
        };
        let proxy = Proxy { port: Port::reserve(), shared: Arc::new(shared), listening: Mutex::default() };
        proxy.pass();
        proxy
    }

    /// Its URL, to be used in place of the server's.
    pub fn url(&self) -> String {
        format!("redis://{}", self.port.address)
    }

    /// Its TCP address.
    pub fn address(&self) -> SocketAddr {
        self.port.address
    }

    /// Routes new connections to this server, like a DNS name or an IP address that moves in a failover.
    pub fn route_to(&self, server: &crate::Server) {
        self.balance(&[server]);
    }

    /// Routes new connections to these servers in turn, like a load balancer.
    pub fn balance(&self, servers: &[&crate::Server]) {
        *self.shared.servers.lock().unwrap() = servers.iter().map(|server| server.address()).collect();
    }

    /// Removes all delays and accepts connections. Connections that were closed or swallowed stay that way.
    pub fn pass(&self) {
        self.delay(Duration::ZERO);
        self.delay_logins(Duration::ZERO);
        self.accept();
    }

    /// Ends [`Proxy::refuse`], and keeps the delays.
    pub fn accept(&self) {
        let mut listening = self.listening.lock().unwrap();
        if listening.is_none() {
            let listener = self.port.listen();
            listener.set_nonblocking(true).expect("set non-blocking");
            let shared = self.shared.clone();
            *listening = Some(RUNTIME.spawn(async move {
                let listener = TcpListener::from_std(listener).expect("hand over the listener");
                while let Ok((client, _)) = listener.accept().await {
                    shared.clone().link(client);
                }
            }));
        }
    }

    /// Delays all data from now on by this much in each direction.
    pub fn delay(&self, delay: Duration) {
        *self.shared.delay.lock().unwrap() = delay;
    }

    /// Connections that are made from now on are accepted immediately, but reach the server this much later.
    pub fn delay_logins(&self, delay: Duration) {
        *self.shared.login_delay.lock().unwrap() = delay;
    }

    /// How many requests clients have sent. Those that arrive together count as one.
    pub fn requests(&self) -> usize {
        self.shared.requests.load(Ordering::SeqCst)
    }

    /// On new connections, delays the command with this name, and with it everything that follows on its connection.
    pub fn delay_command(&self, name: &str, delay: Duration) {
        *self.shared.late.lock().unwrap() = Some((name.to_ascii_uppercase(), delay));
    }

    /// Closes a connection at both ends when its client sends the command with this name, up to `times` times.
    pub fn close_at(&self, name: &str, times: u32) {
        self.shared.close_at.lock().unwrap().insert(name.to_ascii_uppercase(), times);
    }

    /// Replaces `old` with `new` in all replies from now on, wherever it arrives in one piece. If both begin with a
    /// line feed, `old` matches at the start of any line.
    pub fn rewrite_replies(&self, old: &str, new: &str) {
        *self.shared.rewriting.lock().unwrap() = Some((old.to_owned(), new.to_owned()));
    }

    /// Lets this many bytes of requests and of replies pass in total, and closes the connection that exceeds either.
    /// After that, everything passes again.
    pub fn cut_after(&self, requests: usize, replies: usize) {
        let [of_replies, of_requests] = &self.shared.left;
        of_replies.store(replies, Ordering::SeqCst);
        of_requests.store(requests, Ordering::SeqCst);
    }

    /// Returns the bytes of requests and of replies that may pass before [`Proxy::cut_after`] cuts.
    pub fn bytes_until_cut(&self) -> (usize, usize) {
        let [replies, requests] = &self.shared.left;
        (requests.load(Ordering::SeqCst), replies.load(Ordering::SeqCst))
    }

    /// Closes the current connections at both ends. New ones pass.
    pub fn cut(&self) {
        // The lock must be released first, because a task that is being aborted may be waiting for it.
        let tasks = self.shared.links.lock().unwrap().drain(..).map(|link| link.task).collect();
        end(tasks);
    }

    /// Keeps the current connections open, but drops all their data. New ones pass.
    pub fn swallow(&self) {
        self.set_mode(SWALLOW);
    }

    /// Like [`Proxy::swallow`], but drops only replies, so the server still receives the commands.
    pub fn mute(&self) {
        self.set_mode(MUTE);
    }

    /// Mutes the connection that carries the next request with this text in it. [`Proxy::mute`] can miss a write: a client
    /// first pings a connection that has been idle, and replaces it if there is no reply.
    pub fn mute_at(&self, text: &str) {
        *self.shared.mute_at.lock().unwrap() = Some(text.to_owned());
    }

    /// Closes the current connections and refuses new ones, until [`Proxy::pass`].
    pub fn refuse(&self) {
        let listening = self.listening.lock().unwrap().take();
        end(listening.into_iter().collect());
        self.cut();
    }

    fn set_mode(&self, mode: u8) {
        for link in self.shared.links.lock().unwrap().iter() {
            link.mode.store(mode, Ordering::SeqCst);
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.refuse();
    }
}

/// Aborts the tasks, and waits until their sockets are closed.
fn end(tasks: Vec<JoinHandle<()>>) {
    let (done, ended) = mpsc::channel();
    RUNTIME.spawn(async move {
        for task in tasks {
            task.abort();
            let _ = task.await;
        }
        let _ = done.send(());
    });
    ended.recv().expect("the proxies' runtime runs");
}

impl Shared {
    fn link(self: Arc<Shared>, client: TcpStream) {
        let mode = Arc::new(AtomicU8::new(PASS));
        let shared = self.clone();
        let own_mode = mode.clone();
        let task = RUNTIME.spawn(async move {
            let login_delay = *shared.login_delay.lock().unwrap();
            if !login_delay.is_zero() {
                tokio::time::sleep(login_delay).await;
            }
            let server = {
                let mut servers = shared.servers.lock().unwrap();
                servers.rotate_left(1);
                servers[servers.len() - 1]
            };
            let Ok(server) = TcpStream::connect(server).await else { return };
            let _ = (client.set_nodelay(true), server.set_nodelay(true));
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            let _ = tokio::join!(
                shared.pump(from_client, to_server, &own_mode, SWALLOW, true),
                shared.pump(from_server, to_client, &own_mode, MUTE, false),
            );
        });
        let mut links = self.links.lock().unwrap();
        links.retain(|link| !link.task.is_finished());
        links.push(Link { mode, task });
    }

    /// Forwards one direction until it ends. Data is dropped while the mode is `lost_at` or higher.
    async fn pump(
        &self,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
        mode: &AtomicU8,
        lost_at: u8,
        commands: bool,
    ) -> std::io::Result<()> {
        let (queue, mut due) = tokio::sync::mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
        let late = self.late.lock().unwrap().clone().filter(|_| commands);
        let read = async move {
            let mut pending = Vec::new();
            let mut chunk = vec![0; 1 << 16];
            loop {
                let length = from.read(&mut chunk).await.unwrap_or(0);
                self.requests.fetch_add(usize::from(commands && length > 0), Ordering::SeqCst);
                if mode.load(Ordering::SeqCst) >= lost_at {
                    if length == 0 {
                        // The other end must not see the close.
                        std::future::pending::<()>().await;
                    }
                    continue;
                }
                if length == 0 {
                    return;
                }
                let passes = self.take(length, commands);
                pending.extend_from_slice(&chunk[..passes]);
                if commands && self.closes_at(&pending) {
                    return;
                }
                let sent = |text: &mut String| commands && String::from_utf8_lossy(&pending).contains(text.as_str());
                if self.mute_at.lock().unwrap().take_if(sent).is_some() {
                    mode.store(MUTE, Ordering::SeqCst);
                }
                if let Some((old, new)) = self.rewriting.lock().unwrap().as_ref().filter(|_| !commands) {
                    pending = format!("\n{}", String::from_utf8_lossy(&pending)).replace(old, new)[1..].into();
                }
                let now = Instant::now() + *self.delay.lock().unwrap();
                if let Some((name, delay)) = &late {
                    while let Some((args, length)) = resp::unpack(&pending) {
                        let is_late = args.first().is_some_and(|arg| arg.eq_ignore_ascii_case(name.as_bytes()));
                        let delay = if is_late { *delay } else { Duration::ZERO };
                        let _ = queue.send((now + delay, pending.drain(..length).collect()));
                    }
                } else if commands && !self.without.is_empty() {
                    let _ = queue.send((now, self.rewrite(&mut pending)));
                } else {
                    let _ = queue.send((now, std::mem::take(&mut pending)));
                }
                if passes < length {
                    return;
                }
            }
        };
        let write = async move {
            while let Some((at, bytes)) = due.recv().await {
                tokio::time::sleep_until(at).await;
                // The connection may have been swallowed during the delay.
                if mode.load(Ordering::SeqCst) < lost_at {
                    to.write_all(&bytes).await?;
                }
            }
            to.shutdown().await
        };
        tokio::join!(read, write).1
    }

    /// Returns how many of these bytes may pass.
    fn take(&self, length: usize, commands: bool) -> usize {
        let left = &self.left[usize::from(commands)];
        let passes = left.load(Ordering::SeqCst).min(length);
        left.fetch_sub(passes, Ordering::SeqCst);
        if passes < length {
            for left in &self.left {
                left.store(usize::MAX, Ordering::SeqCst);
            }
        }
        passes
    }

    /// Returns whether to close the connection at this command, and counts it.
    fn closes_at(&self, pending: &[u8]) -> bool {
        let Some(first) = resp::unpack(pending).and_then(|(args, _)| args.into_iter().next()) else { return false };
        let mut close_at = self.close_at.lock().unwrap();
        let name = String::from_utf8_lossy(&first).to_ascii_uppercase();
        let Some(times @ 1..) = close_at.get_mut(&name) else { return false };
        *times -= 1;
        true
    }

    /// Takes the complete commands out of `pending`. A disabled command is renamed, so that the server itself returns
    /// the error, in the right order among the replies.
    fn rewrite(&self, pending: &mut Vec<u8>) -> Vec<u8> {
        let mut ready = Vec::new();
        while let Some((args, length)) = resp::unpack(pending) {
            let name = args.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
            if self.without.iter().any(|unwanted| unwanted.as_bytes() == name) {
                ready.extend(resp::pack(&["NO-SUCH-COMMAND"]));
            } else {
                ready.extend_from_slice(&pending[..length]);
            }
            pending.drain(..length);
        }
        ready
    }
}
