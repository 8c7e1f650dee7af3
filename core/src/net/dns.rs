//! Where a server's name leads.
//!
//! A look-up can take many seconds where the first name server is dead, and cannot be broken off: each has a thread. So a
//! server has one under way at a time, and who dials again waits for the same one.

use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use crate::runtime::{lacking, thread};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long one dial waits for a look-up, which goes on after that.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long after its beginning a look-up is of use: name servers that are well by now would answer a new one.
const LIMIT: Duration = Duration::from_secs(30);

const NO_ADDRESS: &str = "cannot resolve host";

/// Whether a dial failed because the name has no address.
pub(crate) fn is_unknown(failure: &BackendError) -> bool {
    failure.cause.starts_with(NO_ADDRESS)
}

/// Asks for the addresses of a name and port; blocks.
pub(crate) type Resolver = fn(&str, u16) -> io::Result<Vec<SocketAddr>>;

/// What is known of the place that one server's name leads to.
pub(crate) struct HostResolver {
    resolver: Resolver,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    look_up: Option<LookUp>,
    /// The address of the last good connection.
    good: Option<SocketAddr>,
    /// Addresses that were connected to in vain since then, the latest last.
    poor: Vec<SocketAddr>,
}

/// One that is under way, or whose answer nobody has taken.
#[derive(Clone)]
struct LookUp {
    began: Instant,
    answer: watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>,
}

impl Default for HostResolver {
    fn default() -> HostResolver {
        HostResolver::new(|host, port| Ok((host, port).to_socket_addrs()?.collect()))
    }
}

impl HostResolver {
    pub(crate) fn new(resolver: Resolver) -> HostResolver {
        HostResolver { resolver, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.locked()
    }

    /// The addresses in the order in which to try them: families in turn, and last those that were no good.
    pub(crate) async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, BackendError> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![(ip, port).into()]);
        }
        let LookUp { began, mut answer } = self.look_up(host, port);
        let answer = match timeout(PATIENCE, answer.wait_for(Option::is_some)).await {
            Ok(Ok(answer)) => answer.clone().unwrap_or_else(|| Ok(Vec::new())),
            Ok(Err(_)) => Err("the DNS lookup failed".to_owned()),
            Err(_) => {
                let seconds = began.elapsed().as_secs();
                return Err(BackendError::not_sent(format!(
                    "the DNS lookup of {host:?} has run for {seconds} s without an answer"
                )));
            }
        };
        self.known().look_up.take_if(|look_up| look_up.began == began);
        let mut addresses = match answer {
            Ok(addresses) if addresses.is_empty() => Err("it has no addresses".to_owned()),
            other => other,
        }
        .map(in_turn)
        .map_err(|why| BackendError::not_sent(format!("{NO_ADDRESS} {host:?}: {why}")))?;
        let known = self.known();
        addresses
            .sort_by_key(|address| known.poor.iter().position(|poor| poor == address).map_or(0, |place| place + 1));
        Ok(addresses)
    }

    /// The look-up that is under way, or a new one.
    fn look_up(&self, host: &str, port: u16) -> LookUp {
        let mut known = self.known();
        if let Some(look_up) = known.look_up.as_ref().filter(|look_up| look_up.began.elapsed() < LIMIT) {
            return look_up.clone();
        }
        let (tell, answer) = watch::channel(None);
        let (resolver, host) = (self.resolver, host.to_owned());
        let no_thread = tell.clone();
        let asked = thread(move || {
            tell.send_replace(Some(resolver(&host, port).map_err(|error| error.to_string())));
        });
        if let Err(error) = asked {
            no_thread.send_replace(Some(Err(lacking(&error).to_string())));
        }
        known.look_up.insert(LookUp { began: Instant::now(), answer }).clone()
    }

    /// Where the server was when it was last reached.
    pub(crate) fn last_good(&self) -> Option<SocketAddr> {
        self.known().good
    }

    /// Notes whether a server that may be used was at an address that could be connected to.
    pub(crate) fn judge(&self, address: SocketAddr, good: bool) {
        let mut known = self.known();
        known.poor.retain(|poor| *poor != address);
        if good {
            known.good = Some(address);
            known.poor.clear();
        } else {
            known.poor.push(address);
        }
    }
}

/// IPv6 and IPv4 in turn, beginning with the family that the system prefers (RFC 8305).
fn in_turn(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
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

    /// The answer, however slow the machine is.
    async fn answer(name: &HostResolver) -> Result<Vec<SocketAddr>, BackendError> {
        loop {
            match name.addresses("server", 7).await {
                Err(failure) if failure.cause.contains("without an answer") => {}
                answer => return answer,
            }
        }
    }

    #[tokio::test]
    async fn a_slow_look_up_is_under_way_once_and_the_next_dial_takes_its_answer() {
        static ASKED: AtomicUsize = AtomicUsize::new(0);
        static ANSWER: Barrier = Barrier::new(2);
        let name = HostResolver::new(|_, port| {
            ASKED.fetch_add(1, Ordering::SeqCst);
            ANSWER.wait();
            Ok(vec![([127, 0, 0, 1], port).into()])
        });
        let both = tokio::join!(name.addresses("server", 7), name.addresses("server", 7));
        for failure in [both.0.unwrap_err(), both.1.unwrap_err()] {
            assert!(failure.cause.contains("\"server\" has run for "), "{failure:?}");
            assert!(!failure.permanent && !failure.maybe_applied);
        }
        // A thread of its own: the answer comes while nobody waits for it.
        ANSWER.wait();
        assert_eq!(answer(&name).await.unwrap(), addresses(&["127.0.0.1:7"]));
        assert_eq!(ASKED.load(Ordering::SeqCst), 1);
        // It may have moved since.
        let answered = tokio::task::spawn_blocking(|| ANSWER.wait());
        answer(&name).await.unwrap();
        answered.await.unwrap();
        assert_eq!(ASKED.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn families_take_turns_and_what_was_no_good_comes_last() {
        let name = HostResolver::new(|_, _| Ok(addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.0.0.1:1"])));
        let all = addresses(&["[::1]:1", "1.0.0.1:1", "[::2]:1", "[::3]:1"]);
        assert_eq!(answer(&name).await.unwrap(), all);
        name.judge(all[0], false);
        name.judge(all[2], false);
        assert_eq!(answer(&name).await.unwrap(), [all[1], all[3], all[0], all[2]]);
        name.judge(all[0], false);
        assert_eq!(answer(&name).await.unwrap(), [all[1], all[3], all[2], all[0]]);
        name.judge(all[1], true);
        assert_eq!(answer(&name).await.unwrap(), all);
        assert_eq!(name.last_good(), Some(all[1]));
    }

    #[tokio::test]
    async fn a_name_without_an_address_is_named() {
        for (resolver, why) in [
            ((|_, _| Ok(vec![])) as Resolver, "it has no addresses"),
            (|_, _| Err(io::Error::other("Temporary failure in name resolution")), "Temporary failure"),
            (|_, _| panic!("a resolver's own bug"), "the DNS lookup failed"),
        ] {
            let failure = answer(&HostResolver::new(resolver)).await.unwrap_err();
            assert!(failure.cause.starts_with("cannot resolve host \"server\": "), "{failure:?}");
            assert!(failure.cause.contains(why), "{failure:?}");
        }
    }
}
