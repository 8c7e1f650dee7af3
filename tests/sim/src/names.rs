//! Where a host leads. `nN` is the server N, and every other name follows a [`Route`].

use crate::clock::{Us, sleep};
use crate::world::{World, with};
use std::net::IpAddr;

/// The last byte of the address of the host `proxy`. That of a server is its number.
const PROXY: u8 = 99;

#[derive(Debug, Clone, Copy, Default)]
pub enum Route {
    #[default]
    Primary,
    To(usize),
    /// To the one of the first two servers that has fewer connections, as with HAProxy's `leastconn`.
    LeastConnections,
    /// To the first server for one connection in three, and otherwise to the second, as with a primary and two replicas in turn.
    InTurn,
}

#[derive(Default)]
pub struct Names {
    pub route: Route,
    pub lookup_time: Us,
}

/// A database's client resolves names itself. A name has the address of its server, but a proxy has its own.
pub async fn resolve(host: String) -> IpAddr {
    sleep(with(|world| world.names.lookup_time)).await;
    let node = if host == "proxy" { PROXY } else { with(|world| world.node_of(&host)).expect("a server") as u8 };
    [10, 0, 0, node].into()
}

impl World {
    /// Returns the server that a name or an address leads to now.
    pub fn node_of(&self, host: &str) -> Option<usize> {
        let number = host.strip_prefix('n').or(host.strip_prefix("10.0.0.").filter(|last| last.parse() != Ok(PROXY)));
        match (number, self.names.route) {
            (Some(number), _) => number.parse().ok().filter(|node| *node < self.nodes.len()),
            (None, Route::Primary) => Some(self.primaries[0]),
            (None, Route::To(node)) => Some(node),
            (None, Route::InTurn) => Some(usize::from(!self.connections.len().is_multiple_of(3))),
            (None, Route::LeastConnections) => {
                (0..2).min_by_key(|node| self.connections_where(|it| it.node == *node).len())
            }
        }
    }
}
