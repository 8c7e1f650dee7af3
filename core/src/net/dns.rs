//! Resolves a server's host name, and orders its addresses for connecting.
//!
//! A lookup can take many seconds if the first name server is down, and cannot be cancelled, so it runs on its own thread. Each server has
//! one lookup in flight at a time, which later connection attempts share.

use crate::error::backend::{BackendError, Reason};
use crate::runtime::sync::Locked;
use crate::runtime::{self, resource_error};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long one connection attempt waits for a lookup. The lookup continues after that.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);
/// An older lookup is abandoned, because name servers that have recovered in the meantime would answer a new one.
const MAX_LOOKUP_AGE: Duration = Duration::from_secs(30);

/// Whether a connection attempt failed because the host name could not be resolved.
pub(crate) fn is_unresolved(error: &BackendError) -> bool {
    error.reason == Reason::Unresolved
}

/// A blocking lookup of a host and port.
pub(crate) type ResolveFn = fn(&str, u16) -> io::Result<Vec<SocketAddr>>;

/// The resolver for one server's host name. It remembers which addresses worked.
pub(crate) struct HostResolver {
    resolve: ResolveFn,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lookup: Option<Lookup>,
    /// The address of the last successful connection.
    last_good: Option<SocketAddr>,
    /// Addresses that have accepted a connection since then but had no usable server, oldest first.
    unusable: Vec<SocketAddr>,
    /// Addresses of the last answer that have led to a replica, oldest first.
    replicas: Vec<SocketAddr>,
    /// The number of addresses in the last answer.
    count: usize,
}

/// A lookup that is in flight, or whose answer has not been used yet.
#[derive(Clone)]
struct Lookup {
    started: Instant,
    answer: watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>,
}

impl Default for HostResolver {
    fn default() -> HostResolver {
        HostResolver::new(|host, port| Ok((host, port).to_socket_addrs()?.collect()))
    }
}

impl HostResolver {
    pub(crate) fn new(resolve: ResolveFn) -> HostResolver {
        HostResolver { resolve, state: Mutex::default() }
    }

    /// Returns the addresses in the order in which to try them: IPv6 and IPv4 alternate, and replicas and unusable addresses come last.
    pub(crate) async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, BackendError> {
        self.addresses_within(host, port, WAIT_TIMEOUT).await
    }

    /// Like [`HostResolver::addresses`], but waits this long for the lookup.
    pub(crate) async fn addresses_within(
        &self,
        host: &str,
        port: u16,
        wait: Duration,
    ) -> Result<Vec<SocketAddr>, BackendError> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![(ip, port).into()]);
        }
        let unresolved = |reason: &str| {
            BackendError::not_sent(format!("cannot resolve host {host:?}: {reason}")).because(Reason::Unresolved)
        };
        let Lookup { started, mut answer } = self.shared_lookup(host, port);
        let answer = match timeout(wait, answer.wait_for(Option::is_some)).await {
            Ok(Ok(answer)) => answer.clone().unwrap_or(Ok(Vec::new())),
            Ok(Err(_)) => Err("the DNS lookup failed".to_owned()),
            Err(_) => {
                let seconds = started.elapsed().as_secs();
                let cause = format!("the DNS lookup of {host:?} has run for {seconds} s without an answer");
                return Err(BackendError::not_sent(cause).because(Reason::SlowLookup));
            }
        };
        self.state.locked().lookup.take_if(|lookup| lookup.started == started);
        let mut addresses = interleave_families(answer.map_err(|reason| unresolved(&reason))?);
        if addresses.is_empty() {
            return Err(unresolved("it has no addresses"));
        }
        let mut state = self.state.locked();
        state.count = addresses.len();
        state.replicas.retain(|replica| addresses.contains(replica));
        // `None` sorts first, and the sort is stable.
        addresses.sort_by_key(|address| {
            [&state.unusable, &state.replicas].map(|list| list.iter().position(|listed| listed == address))
        });
        Ok(addresses)
    }

    /// Returns the lookup in flight, or starts one.
    fn shared_lookup(&self, host: &str, port: u16) -> Lookup {
        let mut state = self.state.locked();
        if let Some(lookup) = state.lookup.as_ref().filter(|lookup| lookup.started.elapsed() < MAX_LOOKUP_AGE) {
            return lookup.clone();
        }
        let (sender, answer) = watch::channel(None);
        let (resolve, host) = (self.resolve, host.to_owned());
        let on_spawn_error = sender.clone();
        #[cfg(quorlock_sim)]
        let spawned = {
            let (lookup, _) = (runtime::sys::machine().resolve(&host), resolve);
            tokio::spawn(async move { sender.send_replace(Some(Ok(vec![(lookup.await, port).into()]))) });
            io::Result::Ok(())
        };
        #[cfg(not(quorlock_sim))]
        let spawned = runtime::spawn_thread(move || {
            _ = sender.send_replace(Some(resolve(&host, port).map_err(|e| e.to_string())))
        });
        if let Err(error) = spawned {
            on_spawn_error.send_replace(Some(Err(resource_error(&error).to_string())));
        }
        state.lookup.insert(Lookup { started: Instant::now(), answer }).clone()
    }

    pub(crate) fn last_good(&self) -> Option<SocketAddr> {
        self.state.locked().last_good
    }

    /// The number of addresses in the last answer; 0 for a host that is an IP address.
    pub(crate) fn address_count(&self) -> usize {
        self.state.locked().count
    }

    /// Records that an address leads to a replica, so that the others are tried first.
    pub(crate) fn record_replica(&self, address: SocketAddr) {
        let mut state = self.state.locked();
        state.replicas.retain(|replica| *replica != address);
        state.replicas.push(address);
    }

    pub(crate) fn is_replica(&self, address: SocketAddr) -> bool {
        self.state.locked().replicas.contains(&address)
    }

    /// Records whether an address that accepted a connection had a usable server.
    pub(crate) fn record_outcome(&self, address: SocketAddr, is_usable: bool) {
        let mut state = self.state.locked();
        state.unusable.retain(|unusable| *unusable != address);
        if is_usable {
            state.last_good = Some(address);
            state.unusable.clear();
        } else {
            state.unusable.push(address);
        }
    }
}

/// Alternates IPv6 and IPv4, starting with the family that the system prefers (RFC 8305).
fn interleave_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let preferred = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|address| address.is_ipv6() == preferred);
    let longest = first.len().max(second.len());
    (0..longest).flat_map(|i| first.get(i).into_iter().chain(second.get(i)).copied().collect::<Vec<_>>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Waits for the answer, however slow the machine is.
    async fn answer(resolver: &HostResolver) -> Result<Vec<SocketAddr>, BackendError> {
        loop {
            match resolver.addresses("server", 7).await {
                Err(error) if error.reason == Reason::SlowLookup => {}
                answer => return answer,
            }
        }
    }

    #[tokio::test]
    async fn a_slow_lookup_is_shared_and_serves_the_next_attempt() {
        static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
        static ANSWER: Barrier = Barrier::new(2);
        let resolver = HostResolver::new(|_, port| {
            LOOKUPS.fetch_add(1, Ordering::SeqCst);
            ANSWER.wait();
            Ok(vec![([127, 0, 0, 1], port).into()])
        });
        let both = tokio::join!(resolver.addresses("server", 7), resolver.addresses("server", 7));
        for error in [both.0.unwrap_err(), both.1.unwrap_err()] {
            assert!(error.cause.contains("\"server\" has run for "), "{error:?}");
            assert!(!error.permanent && !error.maybe_applied);
        }
        // The lookup has its own thread, so it completes while nobody waits for it.
        ANSWER.wait();
        assert_eq!(answer(&resolver).await.unwrap(), addresses(&["127.0.0.1:7"]));
        assert_eq!(LOOKUPS.load(Ordering::SeqCst), 1);
        // The answer is not cached, because the server may have moved.
        let answered = tokio::task::spawn_blocking(|| ANSWER.wait());
        answer(&resolver).await.unwrap();
        answered.await.unwrap();
        assert_eq!(LOOKUPS.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn families_alternate_and_unusable_addresses_come_last() {
        let resolver = HostResolver::new(|_, _| Ok(addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.0.0.1:1"])));
        let all = addresses(&["[::1]:1", "1.0.0.1:1", "[::2]:1", "[::3]:1"]);
        assert_eq!(answer(&resolver).await.unwrap(), all);
        resolver.record_outcome(all[0], false);
        resolver.record_outcome(all[2], false);
        assert_eq!(answer(&resolver).await.unwrap(), [all[1], all[3], all[0], all[2]]);
        resolver.record_outcome(all[0], false);
        assert_eq!(answer(&resolver).await.unwrap(), [all[1], all[3], all[2], all[0]]);
        resolver.record_outcome(all[1], true);
        assert_eq!(answer(&resolver).await.unwrap(), all);
        assert_eq!(resolver.last_good(), Some(all[1]));
    }

    #[tokio::test]
    async fn replicas_take_turns_behind_the_other_addresses() {
        let resolver = HostResolver::new(|_, _| Ok(addresses(&["1.0.0.1:1", "1.0.0.2:1", "1.0.0.3:1"])));
        let all = answer(&resolver).await.unwrap();
        for expected in [all[1], all[2], all[0], all[1]] {
            let first = answer(&resolver).await.unwrap()[0];
            resolver.record_outcome(first, true);
            resolver.record_replica(first);
            assert_eq!(answer(&resolver).await.unwrap()[0], expected);
        }
    }

    #[tokio::test]
    async fn a_failed_lookup_names_the_host() {
        for (resolve, reason) in [
            ((|_, _| Ok(vec![])) as ResolveFn, "it has no addresses"),
            (|_, _| Err(io::Error::other("Temporary failure in name resolution")), "Temporary failure"),
            (|_, _| panic!("a resolver's own bug"), "the DNS lookup failed"),
        ] {
            let error = answer(&HostResolver::new(resolve)).await.unwrap_err();
            assert!(error.cause.starts_with("cannot resolve host \"server\": "), "{error:?}");
            assert!(error.cause.contains(reason) && is_unresolved(&error), "{error:?}");
        }
    }
}
