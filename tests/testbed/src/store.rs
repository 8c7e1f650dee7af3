//! PostgreSQL, MySQL, etcd or ZooKeeper in the place of the testbed's Redis servers.

use crate::{PipedProcess, Proxy};
use serde_json::json;
use std::net::SocketAddr;

/// One database, which `tests/testbed/store_steps.py` starts and inspects. It stands for any number of servers.
///
/// Clients connect through a proxy, because etcd and ZooKeeper have no command that closes a connection.
pub struct Store {
    /// `None` only during the drop.
    script: Option<PipedProcess>,
    address: SocketAddr,
    /// The database's own URL.
    url: String,
    front: Proxy,
    /// The proxies of earlier scenarios, which refuse connections. A closed client may still reconnect to finish a release, and must not
    /// count as a client of the current scenario.
    former_fronts: Vec<Proxy>,
    /// The value of [`Store::traffic`] at `monitor I start`.
    monitored: Option<usize>,
}

impl Store {
    /// `kind` is `postgresql`, `mysql`, `etcd` or `zookeeper`.
    pub fn start(kind: &str) -> Store {
        let mut script = PipedProcess::start(
            "python3",
            &["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/testbed/store_steps.py"), kind],
        );
        let greeting = script.read_line().expect("the database starts");
        let (address, url) = greeting.split_once(' ').expect("an address and a URL");
        let address = address.parse().expect("an address");
        let front = Proxy::start(address, &[]);
        Store { script: Some(script), address, url: url.to_owned(), front, former_fronts: Vec::new(), monitored: None }
    }

    /// Starts another proxy for the database, and returns it with the URL that leads through it.
    pub fn proxy(&self) -> (Proxy, String) {
        let proxy = Proxy::start(self.front.address(), &[]);
        let url = self.url_through(&proxy);
        (proxy, url)
    }

    /// Runs a testbed command.
    pub fn run(&mut self, words: &[&str]) -> Result<String, String> {
        match *words {
            ["servers", _] => {
                self.front.refuse();
                self.monitored = None;
                self.ask(&["renew"])?;
                self.former_fronts.push(std::mem::replace(&mut self.front, Proxy::start(self.address, &[])));
                Ok(self.url_through(&self.front))
            }
            ["reset"] => Ok(String::new()),
            ["kill", _] => {
                self.front.refuse();
                self.ask(words)
            }
            ["start", _] => self.ask(words).inspect(|_| self.front.pass()),
            ["restart", i] => self.run(&["kill", i]).and_then(|_| self.run(&["start", i])),
            ["rotate", _] => self.ask(words).inspect(|_| self.front.cut()),
            ["clients", _] => Ok(self.connections().to_string()),
            ["kill-clients", _] => {
                let count = self.connections();
                self.front.cut();
                Ok(count.to_string())
            }
            ["monitor", _, "start"] => {
                self.monitored = Some(self.traffic());
                Ok(String::new())
            }
            ["monitor", _, "idle"] => {
                Ok((self.monitored.ok_or("no monitor was started there")? == self.traffic()).to_string())
            }
            _ => self.ask(words),
        }
    }

    fn ask(&mut self, words: &[&str]) -> Result<String, String> {
        let script = self.script.as_mut().expect("the script runs");
        script.send_line(&json!(words).to_string());
        let answer = script.read_line().ok_or("store_steps.py has ended")?;
        match answer.split_once(' ') {
            Some(("ok", text)) => Ok(text.to_owned()),
            _ => Err(answer.trim_start_matches("error ").to_owned()),
        }
    }

    fn url_through(&self, proxy: &Proxy) -> String {
        self.url.replace(&self.address.to_string(), &proxy.address().to_string())
    }

    /// A number that changes whenever a client sends something.
    fn traffic(&self) -> usize {
        self.front.bytes_until_cut().0
    }

    /// The number of open client connections.
    fn connections(&self) -> usize {
        const ESTABLISHED: &str = "01";
        let port = format!(":{:04X}", self.front.address().port());
        let sockets = std::fs::read_to_string("/proc/net/tcp").expect("read the list of sockets");
        let rows = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.filter(|row| matches!(row[..], [_, local, _, ESTABLISHED, ..] if local.ends_with(&port))).count()
    }
}

impl Drop for Store {
    /// Lets the script stop the database and delete its files.
    fn drop(&mut self) {
        self.script.take().map(PipedProcess::finish);
    }
}
