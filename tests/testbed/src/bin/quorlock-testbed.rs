//! Servers, proxies and command monitors for tests in other languages. tests/testbed/README.md describes the protocol. With
//! the argument `cluster`, a cluster stands in for a single server. With the name of another backend, that backend
//! does.

use quorlock_tests::{Cluster, LockStep, Monitor, Proxy, RecordedCommand, Sentinels, Server, Source, Store, words};
use serde_json::Value;
use std::collections::HashMap;
use std::io::{BufRead, Write};
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Duration;

type Answer = Result<String, String>;

/// The size of the cluster that stands in for one server.
const NODES: usize = 3;

#[derive(Default)]
struct Testbed {
    /// Whether a cluster stands in for a single server.
    clustered: bool,
    cluster: Option<Cluster>,
    /// Another backend, which stands for all servers.
    store: Option<Store>,
    /// The host and the command prefix of the servers 0, 1, …. Further servers are local.
    machines: Vec<(IpAddr, Vec<String>)>,
    servers: Vec<Server>,
    monitors: HashMap<usize, Vec<Monitor>>,
    proxies: Vec<Proxy>,
    fakes: Vec<Proxy>,
    sentinels: Option<Sentinels>,
    password_file: PasswordFile,
}

/// The file with the current password of the user `app`.
#[derive(Default)]
struct PasswordFile;

impl PasswordFile {
    fn path(&self) -> PathBuf {
        std::env::temp_dir().join(format!("quorlock-password-{}", std::process::id()))
    }
}

impl Drop for PasswordFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(self.path());
    }
}

fn main() {
    quorlock_tests::die_with_parent().expect("set the signal for the parent's death");
    let mut testbed = match std::env::args().nth(1).as_deref() {
        None => Testbed::default(),
        Some("cluster") => Testbed { clustered: true, ..Testbed::default() },
        Some(kind) => Testbed { store: Some(Store::start(kind)), ..Testbed::default() },
    };
    // The testbed library panics on failure. Here, the panic message becomes the error answer.
    std::panic::set_hook(Box::new(|_| ()));
    let mut output = std::io::stdout();
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let answer = catch_unwind(AssertUnwindSafe(|| testbed.run(&line))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            Err(text.or_else(|| panic.downcast_ref::<&str>().map(|s| s.to_string())).unwrap_or_default())
        });
        let answer = match answer {
            Ok(text) if text.is_empty() => "ok".to_owned(),
            Ok(text) => format!("ok {text}"),
            Err(text) => format!("error {text}"),
        };
        if writeln!(output, "{}", answer.replace(['\r', '\n'], " ")).and_then(|()| output.flush()).is_err() {
            break;
        }
    }
}

impl Testbed {
    fn run(&mut self, line: &str) -> Answer {
        let words = words::split_escaped(line)?;
        let text: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word)).collect();
        let text: Vec<&str> = text.iter().map(|word| &**word).collect();
        if let Some(answer) = self.run_on_store(&text).or_else(|| self.lock_step(&text)) {
            return answer;
        }
        let done = Ok(String::new());
        match text[..] {
            ["servers", "1", ref args @ ..] if self.clustered => Ok(self.cluster(NODES, 0, args)?.url()),
            ["servers", count, ref args @ ..] => {
                let count: usize = count.parse().map_err(|_| format!("not a number of servers: {count}"))?;
                let urls: Vec<_> = (0..count).map(|_| self.start(args)).collect();
                Ok(urls.join(" "))
            }
            ["machine", host, ref prefix @ ..] => {
                let host = host.parse().map_err(|_| format!("not an IP address: {host}"))?;
                self.machines.push((host, prefix.iter().map(|&word| word.to_owned()).collect()));
                done
            }
            ["server", ref args @ ..] => Ok(self.start(args)),
            ["unix", ref args @ ..] => Ok(self.add(Server::on_unix_socket(args))),
            ["sentinels", count] => {
                let count = count.parse().map_err(|_| format!("not a number of sentinels: {count}"))?;
                let primary = Server::start();
                let replica = primary.replica();
                let sentinels = self.sentinels.insert(Sentinels::watch(&primary, count, &[]));
                let url = sentinels.url();
                self.servers.extend([primary, replica]);
                Ok(url)
            }
            ["watch", i, count] => {
                let primary = self.server(i)?;
                let neighbors: Vec<_> = (0..index(count)?).map(|k| self.servers.get(k).unwrap_or(primary)).collect();
                let sentinels = Sentinels::watch_beside(primary, &neighbors, &[]);
                let url = sentinels.url();
                self.servers.extend(sentinels.0);
                Ok(url)
            }
            ["cluster", count, ref args @ ..] => {
                let (replicas, args) = match args {
                    [first, rest @ ..] if first.starts_with("replicas=") => (&first["replicas=".len()..], rest),
                    _ => ("0", args),
                };
                let number = |text: &str| text.parse().map_err(|_| format!("not a number of servers: {text}"));
                Ok(self.cluster(number(count)?, number(replicas)?, args)?.url())
            }
            ["owner", name] => {
                let cluster = self.nodes()?;
                let owner = cluster.owner(name).address();
                Ok(cluster.0.iter().position(|server| server.address() == owner).expect("a node").to_string())
            }
            [what @ ("move" | "open-slot" | "close-slot" | "failover"), name] => {
                let cluster = self.nodes()?;
                match what {
                    "move" => cluster.move_slot(name),
                    "open-slot" => cluster.open_slot(name),
                    "close-slot" => cluster.close_slot(name),
                    _ => cluster.failover(name),
                }
                done
            }
            ["failover"] => {
                self.sentinels.as_ref().ok_or("no sentinels were started")?.failover();
                done
            }
            ["url", i] => Ok(self.server(i)?.url()),
            [what @ ("start" | "restart"), _] if self.stand_in().is_some() => {
                let cluster = self.nodes()?;
                if what == "restart" {
                    cluster.0.iter().for_each(Server::kill);
                }
                cluster.assemble(NODES);
                done
            }
            [what @ ("freeze" | "thaw" | "kill" | "start" | "start-with-data" | "restart" | "flush"), i] => {
                self.servers(i)?.iter().for_each(|server| act(server, what));
                done
            }
            ["cmd", i, _, ..] => self.cmd(i, &words[2..]).map(|value| value.to_string()),
            ["rotate", password] => self.rotate(password),
            ["kill-clients", i] => Ok(self.servers(i)?.iter().map(Server::kill_clients).sum::<usize>().to_string()),
            ["clients", i] => {
                Ok(self.servers(i)?.iter().map(|server| server.clients().len()).sum::<usize>().to_string())
            }
            ["monitor", i, "start"] => {
                let monitors = self.servers(i)?.iter().map(Server::monitor).collect();
                self.monitors.insert(index(i)?, monitors);
                done
            }
            ["monitor", i, "count"] => {
                let monitors = self.monitors.get_mut(&index(i)?).ok_or("no monitor was started there")?;
                // A client discovers a cluster's topology in the background.
                let cluster = monitors.len() > 1;
                let counts = |seen: &&RecordedCommand| seen.is_counted() && !(cluster && seen.is_setup());
                Ok(monitors.iter_mut().flat_map(Monitor::commands).filter(counts).count().to_string())
            }
            ["monitor", i, "idle"] => {
                let monitors = self.monitors.get_mut(&index(i)?).ok_or("no monitor was started there")?;
                Ok(monitors.iter_mut().flat_map(Monitor::commands).next().is_none().to_string())
            }
            ["monitor", i, "calls"] => {
                let monitors = self.monitors.get_mut(&index(i)?).ok_or("no monitor was started there")?;
                Ok(monitors.iter_mut().map(Monitor::calls).sum::<usize>().to_string())
            }
            ["monitor", i, "stop"] => {
                let mut monitors = self.monitors.remove(&index(i)?).ok_or("no monitor was started there")?;
                let commands = monitors.iter_mut().flat_map(Monitor::commands).map(|seen| {
                    let source = if seen.source == Source::Client { "client" } else { "script" };
                    std::iter::once(source).chain(seen.args.iter().map(String::as_str)).collect::<Value>()
                });
                Ok(commands.collect::<Value>().to_string())
            }
            ["proxy", i] => {
                let proxy = match i.parse() {
                    Ok(address) => Proxy::start(address, &[]),
                    Err(_) => self.server(i)?.proxy(),
                };
                let url = proxy.url();
                self.proxies.push(proxy);
                Ok(url)
            }
            ["proxy-set", k, what] => {
                let proxy = self.proxies.get(index(k)?).ok_or_else(|| format!("no proxy {k}"))?;
                fault(proxy, what)?;
                done
            }
            ["proxy-requests", k] => {
                Ok(self.proxies.get(index(k)?).ok_or_else(|| format!("no proxy {k}"))?.requests().to_string())
            }
            ["fake", i, ref names @ ..] => {
                let names = if names.is_empty() { &["HELLO", "CLIENT"] } else { names };
                let fake = self.server(i)?.proxy_without(names);
                let url = fake.url();
                self.fakes.push(fake);
                Ok(url)
            }
            ["reset"] => {
                *self = Testbed { clustered: self.clustered, ..Testbed::default() };
                done
            }
            _ => Err(format!("not a command: {line}")),
        }
    }

    /// Returns `None` on Redis, and for the commands of proxies that are the same on every backend.
    fn run_on_store(&mut self, words: &[&str]) -> Option<Answer> {
        let store = self.store.as_mut()?;
        match *words {
            ["proxy", i] if index(i).is_ok() => {
                let (proxy, url) = store.proxy();
                self.proxies.push(proxy);
                return Some(Ok(url));
            }
            [operation, ..] if operation.starts_with("proxy") => return None,
            ["servers" | "reset", ..] => self.proxies.clear(),
            _ => {}
        }
        Some(store.run(words))
    }

    /// Runs a [`LockStep`] on one server, or on `all`, which must then agree. Returns `None` for any other command.
    fn lock_step(&self, words: &[&str]) -> Option<Answer> {
        let [operation, i, ref args @ ..] = *words else { return None };
        let step = LockStep::parse(operation, args)?;
        let ask = |i: &str| self.cmd(i, &step.command).map(step.answer);
        if i != "all" || self.stand_in().is_some() {
            return Some(ask(i));
        }
        let answers: Result<Vec<_>, _> = (0..self.servers.len()).map(|i| ask(&i.to_string())).collect();
        Some(answers.and_then(|answers| match answers.first() {
            Some(first) if answers.iter().all(|answer| answer == first) => Ok(first.clone()),
            _ => Err(format!("the servers disagree: {}", answers.join(" "))),
        }))
    }

    fn cmd(&self, i: &str, command: &[impl AsRef<[u8]>]) -> Result<Value, String> {
        let reply = match self.stand_in() {
            Some(cluster) => cluster.try_cmd(command),
            None => self.server(i)?.try_cmd(command),
        };
        reply.map_err(|error| error.to_string())?
    }

    fn start(&mut self, args: &[&str]) -> String {
        self.add(match self.machines.get(self.servers.len()) {
            Some((host, prefix)) => Server::on_machine(*host, prefix, args),
            None => Server::with_args(args),
        })
    }

    /// Changes the password as a secrets manager does: the file always holds one that is valid.
    fn rotate(&self, password: &str) -> Answer {
        let servers = || self.cluster.iter().flat_map(|cluster| &cluster.0).chain(&self.servers);
        let (new, path) = (format!(">{password}"), self.password_file.path());
        for server in servers() {
            server.cmd(&["ACL", "SETUSER", "app", "on", &new, "~*", "&*", "+@all"]);
        }
        let written = path.with_extension("new");
        std::fs::write(&written, format!("{password}\n"))
            .and_then(|()| std::fs::rename(&written, &path))
            .map_err(|error| error.to_string())?;
        for server in servers() {
            server.cmd(&["ACL", "SETUSER", "app", "resetpass", &new]);
            server.cmd(&["CLIENT", "KILL", "USER", "app"]);
        }
        Ok(path.display().to_string())
    }

    fn add(&mut self, server: Server) -> String {
        let url = server.url();
        self.servers.push(server);
        url
    }

    fn cluster(&mut self, primaries: usize, replicas_each: usize, args: &[&str]) -> Result<&Cluster, String> {
        if self.cluster.is_some() || !self.servers.is_empty() {
            return Err("a cluster must be started before any other server".to_owned());
        }
        Ok(self.cluster.insert(Cluster::start(primaries, replicas_each, args)))
    }

    fn nodes(&self) -> Result<&Cluster, String> {
        self.cluster.as_ref().ok_or_else(|| "no cluster was started".to_owned())
    }

    /// Returns the cluster that stands in for one server.
    fn stand_in(&self) -> Option<&Cluster> {
        self.cluster.as_ref().filter(|_| self.clustered)
    }

    /// Returns the servers that this number refers to.
    fn servers(&self, i: &str) -> Result<&[Server], String> {
        match self.stand_in() {
            Some(cluster) => Ok(&cluster.0),
            None => self.server(i).map(std::slice::from_ref),
        }
    }

    fn server(&self, i: &str) -> Result<&Server, String> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.0);
        nodes.chain(&self.servers).nth(index(i)?).ok_or_else(|| format!("no server {i}"))
    }
}

fn act(server: &Server, what: &str) {
    match what {
        "freeze" => server.freeze(),
        "thaw" => server.thaw(),
        "kill" => server.kill(),
        "start" => server.start_empty(),
        "start-with-data" => server.start_with_data(),
        // Holders would learn of a FLUSHALL, and restore their locks.
        "flush" => server.keys("*").iter().for_each(|key| drop(server.try_cmd(&["DEL", key]))),
        _ => {
            server.kill();
            server.start_empty();
        }
    }
}

fn fault(proxy: &Proxy, what: &str) -> Result<(), String> {
    let time = |ms: &str| ms.parse().map(Duration::from_millis).map_err(|_| format!("not a delay: {what}"));
    match what.split_once('=').unwrap_or((what, "")) {
        ("pass", "") => proxy.pass(),
        ("cut", "") => proxy.cut(),
        ("swallow", "") => proxy.swallow(),
        ("mute", "") => proxy.mute(),
        ("refuse", "") => proxy.refuse(),
        ("accept", "") => proxy.accept(),
        ("delay", ms) => proxy.delay(time(ms)?),
        ("login-delay", ms) => proxy.delay_logins(time(ms)?),
        _ => return Err(format!("no such fault: {what}")),
    }
    Ok(())
}

fn index(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| format!("not an index: {text}"))
}
