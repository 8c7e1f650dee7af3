//! Loopback ports that stay reserved while their server is down.

use crate::server::{BUS, TIMEOUT};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

/// How many other ports a process reserves before it may get the same one again. The system chooses among at least 7,000.
const REUSE_AFTER: usize = 5000;

/// A loopback port that no other test can take, whether or not a server listens on it. Without a server it refuses connections.
pub struct Port {
    /// The loopback address with this port.
    pub address: SocketAddr,
    _holder: Holder,
}

/// Returns a reserved address that refuses connections for as long as this process runs.
pub fn closed_address() -> SocketAddr {
    static CLOSED: LazyLock<Port> = LazyLock::new(Port::reserve);
    CLOSED.address
}

impl Port {
    /// Reserves a free port that this process has not used recently. Log events are found by a server's address, so a test would
    /// otherwise see those of an earlier test, whose clients may even still be reconnecting.
    pub fn reserve() -> Port {
        static RECENT: Mutex<VecDeque<u16>> = Mutex::new(VecDeque::new());
        loop {
            let port = Port::any().expect("bind to a free port");
            let mut recent = RECENT.lock().unwrap();
            if !recent.contains(&port.address.port()) {
                recent.truncate(REUSE_AFTER);
                recent.push_front(port.address.port());
                return port;
            }
        }
    }

    /// Reserves a port for a cluster node, and its bus port 10,000 above.
    pub(crate) fn reserve_with_bus() -> (Port, Port) {
        loop {
            let port = Port::reserve();
            let bus = port.address.port().checked_add(BUS).map(Port::bind);
            if let Some(Ok(bus)) = bus {
                return (port, bus);
            }
        }
    }

    /// Listens on the port. A process that another thread is spawning holds copies of our sockets until it calls exec,
    /// so a listener that was just closed may still exist.
    pub(crate) fn listen(&self) -> TcpListener {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match TcpListener::bind(self.address) {
                Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                listener => return listener.expect("listen on the reserved port"),
            }
        }
    }
}

#[cfg(all(target_os = "linux", not(quorlock_portable)))]
type Holder = tokio::net::TcpSocket;

/// On Linux, a bound socket that does not listen refuses connections, keeps the port from being chosen for outgoing ones, and, once it
/// allows reuse, lets one other socket listen.
#[cfg(all(target_os = "linux", not(quorlock_portable)))]
impl Port {
    fn any() -> io::Result<Port> {
        Port::bind(0)
    }

    fn bind(number: u16) -> io::Result<Port> {
        let holder = Holder::new_v4()?;
        holder.bind((Ipv4Addr::LOCALHOST, number).into())?;
        holder.set_reuseaddr(true)?;
        Ok(Port { address: holder.local_addr()?, _holder: holder })
    }
}

#[cfg(any(not(target_os = "linux"), quorlock_portable))]
type Holder = std::net::UdpSocket;

/// On macOS, a bound TCP socket would keep the server from binding, and would ignore connections instead of refusing them. So tests
/// reserve a port by holding the UDP port with the same number, below the range that the system uses for outgoing connections.
#[cfg(any(not(target_os = "linux"), quorlock_portable))]
impl Port {
    fn any() -> io::Result<Port> {
        use std::hash::{BuildHasher, RandomState};
        let random = || 12_000 + (RandomState::new().hash_one(()) % u64::from(BUS)) as u16;
        (0..100).fold(Port::bind(random()), |port, _| port.or_else(|_| Port::bind(random())))
    }

    fn bind(number: u16) -> io::Result<Port> {
        let address = (Ipv4Addr::LOCALHOST, number).into();
        let holder = Holder::bind(address)?;
        // Probing with a listener would be wrong: a process that another thread is starting could inherit it, and block the server.
        match std::net::TcpStream::connect_timeout(&address, TIMEOUT) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(Port { address, _holder: holder }),
            _ => Err(ErrorKind::AddrInUse.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn a_released_port_is_not_reserved_again() {
        let addresses: HashSet<_> = (0..1000).map(|_| Port::reserve().address).collect();
        assert_eq!(addresses.len(), 1000);
    }
}
