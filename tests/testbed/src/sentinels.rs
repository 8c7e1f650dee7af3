//! Sentinels that watch a server and its replicas.

use crate::eventually;
use crate::server::Server;
use std::net::SocketAddr;

/// The name under which the sentinels monitor the primary.
const NAME: &str = "mymaster";

/// Sentinels that monitor one primary. They stop when this is dropped.
pub struct Sentinels(pub Vec<Server>);

impl Sentinels {
    /// Starts `count` sentinels with these extra arguments. A failover needs a majority of them, and starts when the
    /// primary has been silent for a second.
    pub fn watch(primary: &Server, count: usize, args: &[&str]) -> Sentinels {
        Sentinels::watch_beside(primary, &vec![primary; count], args)
    }

    /// Like [`Sentinels::watch`], with one sentinel on the machine of each of these servers.
    pub fn watch_beside(primary: &Server, neighbors: &[&Server], args: &[&str]) -> Sentinels {
        let (address, count) = (primary.address(), neighbors.len());
        let config = format!(
            "sentinel monitor {NAME} {} {} {}\nsentinel down-after-milliseconds {NAME} 1000\n\
             sentinel failover-timeout {NAME} 5000\n",
            address.ip(),
            address.port(),
            count / 2 + 1
        );
        let sentinels = Sentinels(neighbors.iter().map(|server| server.sentinel(&config, args)).collect());
        if count > 1 {
            let set_hello_period = |ms| {
                for sentinel in &sentinels.0 {
                    // Before Redis 7 this fails, and the period stays at 2 s.
                    let _ = sentinel.try_cmd(&["SENTINEL", "DEBUG", "PUBLISH-PERIOD", ms]);
                }
            };
            // Sentinels discover each other by hello messages. The period also decides how soon an old primary is
            // demoted.
            set_hello_period("100");
            eventually("the sentinels have discovered each other", || {
                let others = |sentinel: &Server| sentinel.cmd(&["SENTINEL", "SENTINELS", NAME]);
                sentinels.0.iter().all(|sentinel| others(sentinel).as_array().is_some_and(|all| all.len() == count - 1))
            });
            set_hello_period("2000");
        }
        sentinels
    }

    /// The URL of the primary, without a password.
    pub fn url(&self) -> String {
        format!("redis+sentinel://{}/{NAME}", self.hosts())
    }

    /// Returns their addresses, joined as in a URL.
    pub fn hosts(&self) -> String {
        self.0.iter().map(|sentinel| sentinel.address().to_string()).collect::<Vec<_>>().join(",")
    }

    /// Waits until all sentinels report this server as the primary.
    pub fn wait_for_primary(&self, server: &Server) {
        eventually("all sentinels report the primary", || {
            self.reported_primaries().iter().all(|address| *address == server.address())
        });
    }

    /// Promotes a replica, and waits until all sentinels report it. The old primary accepts writes for a few more
    /// seconds.
    pub fn failover(&self) {
        let before = self.reported_primaries();
        // At first, no sentinel may know that the replica is healthy.
        eventually("the failover begins", || {
            self.0[0].try_cmd(&["SENTINEL", "FAILOVER", NAME]).is_ok_and(|answer| answer.is_ok())
        });
        eventually("the failover is over", || {
            self.reported_primaries().iter().all(|address| !before.contains(address))
        });
    }

    fn reported_primaries(&self) -> Vec<SocketAddr> {
        let reported_primaries = |sentinel: &Server| {
            let address = sentinel.cmd(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]);
            let part = |i: usize| address[i].as_str().expect("it knows the primary");
            format!("{}:{}", part(0), part(1)).parse().expect("an address")
        };
        self.0.iter().map(reported_primaries).collect()
    }
}
