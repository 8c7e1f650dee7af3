//! Starts and controls a redis-server.

use crate::process::{self, Process, eventually};
use crate::resp::{Connection, Reply};
use crate::{Monitor, Port, Proxy, closed_address};
use serde_json::Value;
use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, LazyLock, Mutex, Once};
use std::time::{Duration, Instant};

/// It is looked up in the PATH, so the tests run on whichever version comes first there.
const PROGRAM: &str = "redis-server";

/// The timeout for a server that should answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The prefix of a server's directory. The parent's process ID and the port follow.
const DIRECTORY: &str = "quorlock-server-";

/// The file in which a node stores its view of the cluster.
const NODES: &str = "nodes.conf";

/// The offset of a cluster node's bus port from its client port.
pub(crate) const BUS: u16 = 10_000;

static SWEPT: Once = Once::new();

/// Removes the directories that killed test processes have left behind.
fn sweep() {
    for entry in std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(DIRECTORY)?.split('-').next()?.parse().ok());
        if pid.is_some_and(|pid| !process::exists(pid)) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// Where a server runs. The default is the loopback interface of this machine.
#[derive(Clone, Default)]
struct Machine {
    host: Option<IpAddr>,
    /// The words that run a command there.
    prefix: Vec<String>,
}

/// One redis-server on a port of its own. Stops, and removes its files, when dropped.
pub struct Server {
    machine: Machine,
    port: Port,
    _bus: Option<Port>,
    args: Vec<String>,
    directory: PathBuf,
    unix: bool,
    /// The configuration, if it is a sentinel.
    watches: Option<String>,
    process: Mutex<Option<Process>>,
    control: Mutex<Option<Connection>>,
    /// The addresses of the test's own connections, which [`Server::clients`] and monitors leave out.
    own: Arc<Mutex<HashSet<String>>>,
}

impl Server {
    /// Starts a server that keeps nothing on disk.
    pub fn start() -> Server {
        Server::with_args(&[])
    }

    /// Starts a server with these extra arguments.
    pub fn with_args(args: &[&str]) -> Server {
        Server::launch(Machine::default(), args, false, None)
    }

    /// Starts a server that listens on `host`. `prefix` must execute the rest of its command line there, as `nsenter` does.
    pub fn on_machine(host: IpAddr, prefix: &[String], args: &[&str]) -> Server {
        Server::launch(Machine { host: Some(host), prefix: prefix.to_vec() }, args, false, None)
    }

    /// Starts a replica, and waits until it receives this server's writes.
    pub fn replica(&self) -> Server {
        self.cmd(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
        let replica = Server::start();
        replica.cmd(&["REPLICAOF", &self.address().ip().to_string(), &self.address().port().to_string()]);
        // The replication stream can start up to a second after the initial sync.
        self.cmd(&["SET", "copied", ""]);
        eventually("the replica has a copy", || replica.exists("copied"));
        self.cmd(&["DEL", "copied"]);
        eventually("the replica receives writes", || !replica.exists("copied"));
        replica
    }

    /// Makes it a read-only replica of a primary that is down. `REPLICAOF NO ONE` reverts that.
    pub fn make_read_only(&self) {
        self.cmd(&["REPLICAOF", "127.0.0.1", &closed_address().port().to_string()]);
    }

    /// Starts a sentinel with this configuration on the same machine.
    pub(crate) fn sentinel(&self, watches: &str, args: &[&str]) -> Server {
        Server::launch(self.machine.clone(), args, false, Some(watches))
    }

    /// Starts a server whose URL is a unix socket.
    pub fn on_unix_socket(args: &[&str]) -> Server {
        Server::launch(Machine::default(), args, true, None)
    }

    /// Starts `N` servers.
    pub fn several<const N: usize>() -> [Server; N] {
        std::array::from_fn(|_| Server::start())
    }

    fn launch(machine: Machine, args: &[&str], unix: bool, watches: Option<&str>) -> Server {
        let server = Server::prepare(machine, args, unix, watches);
        server.start_with_data();
        server
    }

    /// Creates a server without starting it.
    fn prepare(machine: Machine, args: &[&str], unix: bool, watches: Option<&str>) -> Server {
        SWEPT.call_once(sweep);
        let (port, bus) = if args.contains(&"--cluster-enabled") {
            let (port, bus) = Port::reserve_with_bus();
            (port, Some(bus))
        } else {
            (Port::reserve(), None)
        };
        let directory = std::env::temp_dir().join(format!("{DIRECTORY}{}-{}", std::process::id(), port.address.port()));
        Server {
            machine,
            port,
            _bus: bus,
            args: args.iter().map(|&arg| arg.to_owned()).collect(),
            directory,
            unix,
            watches: watches.map(str::to_owned),
            process: Mutex::default(),
            control: Mutex::default(),
            own: Arc::default(),
        }
    }

    /// Creates a cluster node without starting it.
    pub(crate) fn node(args: &[&str]) -> Server {
        Server::prepare(Machine::default(), args, false, None)
    }

    /// Starts an empty cluster node with this `nodes.conf`.
    pub(crate) fn start_among(&self, nodes: &str) {
        let _ = std::fs::remove_dir_all(&self.directory);
        std::fs::create_dir_all(&self.directory).expect("make its directory");
        std::fs::write(self.directory.join(NODES), nodes).expect("write nodes.conf");
        self.start_with_data();
    }

    /// The URL, without a password.
    pub fn url(&self) -> String {
        if self.unix { format!("unix://{}", self.socket().display()) } else { format!("redis://{}", self.address()) }
    }

    /// The TCP address.
    pub fn address(&self) -> SocketAddr {
        self.machine.host.map_or(self.port.address, |host| SocketAddr::new(host, self.port.address.port()))
    }

    /// Sends SIGSTOP. The kernel still accepts connections, but nothing is answered.
    pub fn freeze(&self) {
        self.process.lock().unwrap().as_ref().expect("it runs").freeze();
    }

    /// SIGCONT.
    pub fn thaw(&self) {
        self.process.lock().unwrap().as_ref().expect("it runs").thaw();
    }

    /// SIGKILL. From here on its port refuses connections.
    pub fn kill(&self) {
        let process = self.process.lock().unwrap().take();
        process.expect("it runs").kill();
        *self.control.lock().unwrap() = None;
    }

    /// Whether it is neither frozen nor dead.
    pub fn is_running(&self) -> bool {
        self.process.lock().unwrap().as_ref().is_some_and(|process| !process.frozen())
    }

    /// Restarts it after a kill, with the same port and arguments but no data. A cluster node keeps its identity.
    pub fn start_empty(&self) {
        if let Ok(nodes) = std::fs::read_to_string(self.directory.join(NODES)) {
            return self.start_among(&nodes);
        }
        std::fs::remove_dir_all(&self.directory).expect("remove its files");
        self.start_with_data();
    }

    /// Restarts it after a kill, with the data that it has saved.
    pub fn start_with_data(&self) {
        std::fs::create_dir_all(&self.directory).expect("make its directory");
        let mut words = self.machine.prefix.iter().map(String::as_str).chain([PROGRAM]);
        let mut command = Command::new(words.next().expect("there is a program"));
        command.args(words);
        if let Some(watches) = &self.watches {
            let file = self.directory.join("sentinel.conf");
            std::fs::write(&file, watches).expect("write its configuration");
            command.arg(file).arg("--sentinel");
        }
        command.args(["--bind", &self.address().ip().to_string(), "--port", &self.address().port().to_string()]);
        if self.machine.host.is_some() {
            command.args(["--protected-mode", "no"]);
        }
        command.args(["--save", "", "--appendonly", "no"]);
        if !Server::is_redis_6() {
            command.args(["--enable-debug-command", "yes"]);
        }
        command.arg("--dir").arg(&self.directory).arg("--logfile").arg(self.directory.join("log"));
        if self.unix {
            command.arg("--unixsocket").arg(self.socket());
        }
        command.args(&self.args).stdin(Stdio::null()).stdout(Stdio::null());
        let mut process = Process::start(command).expect("start redis-server: is it installed?");
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) = self.try_cmd(&["PING"]) {
            if process.ended() || Instant::now() > deadline {
                let log = std::fs::read_to_string(self.directory.join("log")).unwrap_or_default();
                panic!("redis-server did not start: {error}\n{log}");
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        *self.process.lock().unwrap() = Some(process);
    }

    /// Whether the installed server is Redis 6, which always allows DEBUG.
    pub fn is_redis_6() -> bool {
        static IS_REDIS_6: LazyLock<bool> = LazyLock::new(|| {
            let version = Command::new(PROGRAM).arg("--version").output().expect("run redis-server: is it installed?");
            String::from_utf8_lossy(&version.stdout).contains(" v=6.")
        });
        *IS_REDIS_6
    }

    /// Runs a command. Panics on an error reply, or if there is no reply.
    pub fn cmd<A: AsRef<[u8]>>(&self, args: &[A]) -> Value {
        let reply = self.try_cmd(args).unwrap_or_else(|error| panic!("{}: {error}", self.address()));
        reply.unwrap_or_else(|error| panic!("{}: {error}", self.address()))
    }

    /// Runs a command. The outer error means that no reply came.
    pub fn try_cmd<A: AsRef<[u8]>>(&self, args: &[A]) -> std::io::Result<Reply> {
        let mut slot = self.control.lock().unwrap();
        if let Some(connection) = slot.as_mut() {
            match connection.call(args) {
                // Sentinels close all connections of a server that they promote.
                Err(error) if [ErrorKind::UnexpectedEof, ErrorKind::BrokenPipe].contains(&error.kind()) => {}
                Err(error) => {
                    *slot = None;
                    return Err(error);
                }
                reply => return reply,
            }
        }
        let mut connection = self.connect(Some(TIMEOUT))?;
        let reply = connection.call(args);
        *slot = reply.is_ok().then_some(connection);
        reply
    }

    /// Opens a connection that counts as the test's own.
    pub(crate) fn connect(&self, limit: Option<Duration>) -> std::io::Result<Connection> {
        let password = self.args.iter().skip_while(|arg| *arg != "--requirepass").nth(1);
        let connection = Connection::open(self.address(), password.map(String::as_str), limit)?;
        self.own.lock().unwrap().insert(connection.local_address()?.to_string());
        Ok(connection)
    }

    pub(crate) fn own(&self) -> Arc<Mutex<HashSet<String>>> {
        self.own.clone()
    }

    /// Whether `key` exists.
    pub fn exists(&self, key: &str) -> bool {
        self.cmd(&["EXISTS", key]) == 1
    }

    /// The string at `key`.
    pub fn get(&self, key: &str) -> Option<String> {
        self.cmd(&["GET", key]).as_str().map(str::to_owned)
    }

    /// Milliseconds until `key` expires; -1 without an expiry, -2 without the key.
    pub fn pttl(&self, key: &str) -> i64 {
        self.cmd(&["PTTL", key]).as_i64().expect("PTTL returns a number")
    }

    /// The value of a field in `section` of INFO.
    pub fn info(&self, section: &str, field: &str) -> Option<String> {
        let info = self.cmd(&["INFO", section]);
        info.as_str()?.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).map(str::to_owned)
    }

    /// The value of a numeric field in `section` of INFO.
    pub fn info_number(&self, section: &str, field: &str) -> i64 {
        self.info(section, field).and_then(|value| value.parse().ok()).expect("INFO has the number")
    }

    /// Whether it is a replica that has synced with its primary.
    pub fn has_synced(&self) -> bool {
        self.info("replication", "master_link_status").is_some_and(|status| status == "up")
    }

    /// Every key that matches `pattern`, sorted.
    pub fn keys(&self, pattern: &str) -> Vec<String> {
        let keys = self.cmd(&["KEYS", pattern]);
        let mut keys: Vec<String> =
            keys.as_array().into_iter().flatten().filter_map(|key| key.as_str().map(str::to_owned)).collect();
        keys.sort();
        keys
    }

    /// Returns the IDs of all connections, except for the test's own.
    pub fn clients(&self) -> Vec<String> {
        let list = self.cmd(&["CLIENT", "LIST"]);
        let own = self.own.lock().unwrap();
        let field = |line: &str, name: &str| {
            line.split(' ').find_map(|f| f.strip_prefix(name)?.strip_prefix('=').map(str::to_owned)).unwrap_or_default()
        };
        let lines = list.as_str().unwrap_or_default().lines();
        lines.filter(|line| !own.contains(&field(line, "addr"))).map(|line| field(line, "id")).collect()
    }

    /// Closes every client's connection, and returns how many there were.
    pub fn kill_clients(&self) -> usize {
        self.clients().iter().filter(|id| self.cmd(&["CLIENT", "KILL", "ID", id.as_str()]) == 1).count()
    }

    /// Begins to record what clients send.
    pub fn monitor(&self) -> Monitor {
        Monitor::start(self)
    }

    /// A proxy in front of it.
    pub fn proxy(&self) -> Proxy {
        Proxy::start(self.address(), &[])
    }

    /// Starts a proxy that answers these commands with `-ERR unknown command`, and forwards all others.
    pub fn proxy_without(&self, commands: &[&str]) -> Proxy {
        Proxy::start(self.address(), commands)
    }

    fn socket(&self) -> PathBuf {
        self.directory.join("socket")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.process.lock().unwrap().take());
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
