//! Real servers for unit tests. The integration tests cannot choose what a name resolves to.

use super::connector::Connector;
use crate::error::backend::{BackendError, Reason};
use crate::net::dns::{HostResolver, ResolveFn};
use crate::net::{endpoint::Endpoint, url::Address};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) struct TestServer {
    process: Child,
    pub address: SocketAddr,
    silent_primary: Option<TcpListener>,
}

impl TestServer {
    pub(super) fn start(args: &[&str]) -> TestServer {
        for _ in 0..10 {
            let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            let mut command = Command::new("redis-server");
            command.args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string()]).args(args);
            let mut server =
                TestServer { process: command.stdout(Stdio::null()).spawn().unwrap(), address, silent_primary: None };
            // It exits if another test has taken the port meanwhile.
            while server.process.try_wait().unwrap().is_none() {
                if TcpStream::connect(address).is_ok() {
                    return server;
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        panic!("redis-server does not start with {args:?}");
    }

    /// Starts a replica of a primary that never answers.
    pub(super) fn replica(args: &[&str]) -> TestServer {
        let primary = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = primary.local_addr().unwrap().port().to_string();
        let mut server = TestServer::start(&[&["--replicaof", "127.0.0.1", &port], args].concat());
        server.silent_primary = Some(primary);
        server
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}

pub(super) fn connector_for(url: &str, resolve: ResolveFn) -> Connector {
    let endpoint = Endpoint {
        address: Address::parse(url).unwrap(),
        process: crate::runtime::process().unwrap(),
        credentials: None,
        risks: Arc::default(),
        #[cfg(feature = "_tls")]
        tls: None,
    };
    Connector { resolver: HostResolver::new(resolve), ..Connector::new(endpoint, Arc::new(|_, _| ())) }
}

/// Waits for the result of a DNS lookup, which can outlast one attempt on a slow machine.
pub(super) async fn once_resolved<T>(attempt: impl AsyncFn() -> Result<T, BackendError>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(error) => {
                assert!(error.reason == Reason::SlowLookup && Instant::now() < deadline, "{error:?}")
            }
        }
    }
}
