//! A TCP proxy that misbehaves on demand.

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

/// All proxies of the process; apart from the runtime of the clients under test.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime for proxies")
});

/// What becomes of one connection's data.
const PASS: u8 = 0;
const MUTE: u8 = 1;
const SWALLOW: u8 = 2;

/// Stands between clients and one server. Closes everything when dropped.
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
    /// How many pieces of data have arrived from clients.
    requests: AtomicUsize,
    late: Mutex<Option<(String, Duration)>>,
    hang_ups: Mutex<HashMap<String, u32>>,
    mute_at: Mutex<Option<String>>,
    /// What to replace in replies, and with what.
    rewriting: Mutex<Option<(String, String)>>,
    /// Bytes that may still pass: replies, requests.
    left: [AtomicUsize; 2],
    links: Mutex<Vec<Link>>,
}

/// One connection through the proxy.
struct Link {
    fate: Arc<AtomicU8>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Before any server of the test. It answers itself that these commands of Redis are unknown.
    pub fn start(server: SocketAddr, without: &[&str]) -> Proxy {
        let shared = Shared {
            servers: Mutex::new(vec![server]),
            without: without.iter().map(|name| name.to_ascii_uppercase()).collect(),
            delay: Mutex::default(),
            login_delay: Mutex::default(),
            requests: AtomicUsize::default(),
            late: Mutex::default(),
            hang_ups: Mutex::default(),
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

    /// New connections lead to that server, as behind a name or an address that moves at a failover.
    pub fn lead_to(&self, server: &crate::Server) {
        self.balance(&[server]);
    }

    /// New connections lead to these servers in turn, as behind a load balancer.
    pub fn balance(&self, servers: &[&crate::Server]) {
        *self.shared.servers.lock().unwrap() = servers.iter().map(|server| server.address()).collect();
    }

    /// Back to normal, without delay. Connections that were ended or swallowed stay so.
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

    /// Everything that arrives from now on is passed on this much later, each way.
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

    /// On connections made from now on, this command (its name) reaches the server this much later, and with it all that
    /// follow it on its connection.
    pub fn delay_command(&self, name: &str, delay: Duration) {
        *self.shared.late.lock().unwrap() = Some((name.to_ascii_uppercase(), delay));
    }

    /// Closes a connection at both ends when its client says this command (its name), so many times.
    pub fn hang_up_at(&self, name: &str, times: u32) {
        self.shared.hang_ups.lock().unwrap().insert(name.to_ascii_uppercase(), times);
    }

    /// Replaces `old` with `new` in all replies from now on, wherever it arrives in one piece.
    pub fn rewrite_replies(&self, old: &str, new: &str) {
        *self.shared.rewriting.lock().unwrap() = Some((old.to_owned(), new.to_owned()));
    }

    /// So many bytes of requests and of replies pass from now on, in all; the connection that brings more is closed there.
    /// Then all pass again.
    pub fn cut_after(&self, requests: usize, replies: usize) {
        let [of_replies, of_requests] = &self.shared.left;
        of_replies.store(replies, Ordering::SeqCst);
        of_requests.store(requests, Ordering::SeqCst);
    }

    /// What is left of that: requests, replies.
    pub fn left(&self) -> (usize, usize) {
        let [replies, requests] = &self.shared.left;
        (requests.load(Ordering::SeqCst), replies.load(Ordering::SeqCst))
    }

    /// Closes the connections of the moment at both ends; new ones pass.
    pub fn cut(&self) {
        // Taken in a statement of its own: a task that is being ended may be waiting for this lock.
        let tasks = self.shared.links.lock().unwrap().drain(..).map(|link| link.task).collect();
        end(tasks);
    }

    /// The connections of the moment stay open but carry nothing any more; new ones pass.
    pub fn swallow(&self) {
        self.set_fate(SWALLOW);
    }

    /// As [`Proxy::swallow`], but the server still gets the commands: only replies are lost.
    pub fn mute(&self) {
        self.set_fate(MUTE);
    }

    /// Mutes the connection that carries the next request with this text in it. [`Proxy::mute`] can miss a write: a client
    /// first pings a connection that has been idle, and replaces it if there is no reply.
    pub fn mute_at(&self, text: &str) {
        *self.shared.mute_at.lock().unwrap() = Some(text.to_owned());
    }

    /// Closes the connections of the moment and refuses new ones, until [`Proxy::pass`].
    pub fn refuse(&self) {
        let listening = self.listening.lock().unwrap().take();
        end(listening.into_iter().collect());
        self.cut();
    }

    fn set_fate(&self, fate: u8) {
        for link in self.shared.links.lock().unwrap().iter() {
            link.fate.store(fate, Ordering::SeqCst);
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.refuse();
    }
}

/// Aborts tasks and waits until what they held is closed.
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
        let fate = Arc::new(AtomicU8::new(PASS));
        let shared = self.clone();
        let own_fate = fate.clone();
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
                shared.pump(from_client, to_server, &own_fate, SWALLOW, true),
                shared.pump(from_server, to_client, &own_fate, MUTE, false),
            );
        });
        let mut links = self.links.lock().unwrap();
        links.retain(|link| !link.task.is_finished());
        links.push(Link { fate, task });
    }

    /// Carries one direction until its end; a fate of `lost_at` or worse throws its data away.
    async fn pump(
        &self,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
        fate: &AtomicU8,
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
                if fate.load(Ordering::SeqCst) >= lost_at {
                    if length == 0 {
                        // The other end must not learn of it.
                        std::future::pending::<()>().await;
                    }
                    continue;
                }
                if length == 0 {
                    return;
                }
                let passes = self.take(length, commands);
                pending.extend_from_slice(&chunk[..passes]);
                if commands && self.hangs_up_at(&pending) {
                    return;
                }
                let sent = |text: &mut String| commands && String::from_utf8_lossy(&pending).contains(text.as_str());
                if self.mute_at.lock().unwrap().take_if(sent).is_some() {
                    fate.store(MUTE, Ordering::SeqCst);
                }
                if let Some((old, new)) = self.rewriting.lock().unwrap().as_ref().filter(|_| !commands) {
                    pending = String::from_utf8_lossy(&pending).replace(old, new).into_bytes();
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
                // Swallowed while it was on its way.
                if fate.load(Ordering::SeqCst) < lost_at {
                    to.write_all(&bytes).await?;
                }
            }
            to.shutdown().await
        };
        tokio::join!(read, write).1
    }

    /// How many of these bytes may pass.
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

    /// Whether to hang up at what has come, which is counted.
    fn hangs_up_at(&self, pending: &[u8]) -> bool {
        let Some(first) = resp::unpack(pending).and_then(|(args, _)| args.into_iter().next()) else { return false };
        let mut hang_ups = self.hang_ups.lock().unwrap();
        let name = String::from_utf8_lossy(&first).to_ascii_uppercase();
        let Some(times @ 1..) = hang_ups.get_mut(&name) else { return false };
        *times -= 1;
        true
    }

    /// Takes the complete commands out of `pending`. An unwanted one becomes a name that no server knows, so that the
    /// server itself gives the error, in its place among the replies.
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
