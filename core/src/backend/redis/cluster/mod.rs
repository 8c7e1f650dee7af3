//! What is behind one URL: a server, or the cluster that it belongs to.
//!
//! To a lock a cluster is one server, as all keys of a name share a slot, and one node has it. That it is one is found out: its node says so, or
//! sends a call elsewhere (MOVED). From then on each call goes to the owner of its first key's slot, by a table that the nodes are asked for. The
//! table only saves redirects: what a node answers to a call is the truth.
//!
//! **Waiters** listen on the owner, since scripts tell who is alive by who listens there. Their messages reach every node, so a client that
//! listens on several takes only what a slot's owner passes on. Nobody tells them when a slot moves: while somebody waits the table is
//! read now and again. They then subscribe at the new owner and ask again, with the same ticket. A slot may also have gone and come back
//! meanwhile, and its queue have lost them there: so all ask again whenever the cluster's epoch is another.
//!
//! **The redis crate's cluster client** would send again what may have run, forget releases whose callers have gone, let all calls wait for one
//! silent node, and not say which node a message comes from.

mod aliases;
mod refresh;
mod table;

use crate::backend::hash_tag::hash_slot;
use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::link::Link;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::restart_guard::{Members, RestartGuard};
use crate::backend::redis::script::Call;
use crate::backend::redis::server::Server;
use crate::backend::registration::Registration;
use crate::backend::reply::Pong;
use crate::backend::reply::Scanned;
use crate::backend::request::MAX_BACKGROUND_REQUESTS;
use crate::backend::subscriptions::Subscription;
use crate::backend::vote::Vote;
use crate::error::backend::{BackendError, Redirect};
use crate::net::adaptive_timeout::FIRST_CONTACT;
use crate::net::url::{Address, Location};
use crate::options::ClientSettings;
use crate::runtime::Process;
use crate::runtime::clock::Moment;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use crate::runtime::wait_group::WaitGroup;
use crate::stats::{Counter, ServerStats};
use aliases::Aliases;
use futures_util::future::{BoxFuture, join_all};
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;
use table::Table;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

/// How often a call is sent at most before it rests.
const MOST_SENDINGS: u32 = 5;
/// How long it rests whose slot is just being moved: at first, and at most. Each rest is twice as long as the one before.
const REST: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(160));
/// The pauses between readings of the table, however many calls go astray: after one that told something new, and the longest.
const READ_AGAIN: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(1));

/// See the module.
pub(crate) struct Cluster(Arc<Inner>);

struct Inner {
    me: Weak<Inner>,
    /// The URL's own way.
    route: Route,
    shown: String,
    settings: Arc<ClientSettings>,
    process: &'static Process,
    registration: Arc<Registration>,
    on_change: Arc<dyn Fn() + Send + Sync>,
    holds_leases: Box<dyn Fn() -> bool + Send + Sync>,
    table: RwLock<Table>,
    aliases: Aliases,
    was_read: Notify,
    /// Changes with the table.
    changes: watch::Sender<()>,
    /// The table is wrong, or a node does not answer.
    stale: Notify,
    /// Keeps the table, once this is known to be a cluster.
    reader: Mutex<Option<Task<()>>>,
    /// How often the table was read: each time another node is asked first.
    readings: AtomicUsize,
    closed: AtomicBool,
    settling: WaitGroup,
    calls: Counter,
    failures: Counter,
}

/// One server, as the cluster names it; or whichever the URL leads to.
struct Node {
    place: Location,
    server: Server,
}

impl Cluster {
    /// Prepares a link; it connects at the first call. `on_change` is called when another server answers, or the same one after another
    /// start.
    pub(crate) fn new(
        route: Route,
        settings: Arc<ClientSettings>,
        process: &'static Process,
        registration: Arc<Registration>,
        on_change: Arc<dyn Fn() + Send + Sync>,
        holds_leases: Box<dyn Fn() -> bool + Send + Sync>,
    ) -> Cluster {
        Cluster(Arc::new_cyclic(|me: &Weak<Inner>| {
            let inner = Inner {
                me: me.clone(),
                shown: route.address.place.to_string(),
                route,
                settings,
                process,
                registration,
                on_change,
                holds_leases,
                table: RwLock::default(),
                aliases: Aliases::default(),
                was_read: Notify::new(),
                changes: watch::Sender::new(()),
                stale: Notify::new(),
                reader: Mutex::default(),
                readings: AtomicUsize::new(0),
                closed: AtomicBool::new(false),
                settling: WaitGroup::default(),
                calls: Counter::default(),
                failures: Counter::default(),
            };
            let seed = inner.seed();
            inner.table.write().unwrap_or_else(PoisonError::into_inner).seed = Some(seed);
            inner
        }))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.close();
    }
}

impl Link for Cluster {
    fn address(&self) -> &str {
        &self.0.shown
    }

    fn limit(&self) -> Duration {
        self.0.nodes().iter().map(|node| node.server.limit()).max().unwrap_or_default()
    }

    fn run(&self, call: Arc<Call>) -> BoxFuture<'static, Result<Reply, BackendError>> {
        let inner = self.0.clone();
        inner.calls.add(1);
        let node = inner.owner(call.key());
        Box::pin(async move {
            let mut answer = node.server.call(&call).await;
            // Boxed, as few calls need it.
            if let Err(failure) = answer {
                answer = Box::pin(inner.go_on(&call, node, failure)).await;
                inner.failures.add(u64::from(answer.is_err()));
            }
            answer
        })
    }

    fn changed(&self) -> Moment {
        self.0.nodes().iter().map(|node| node.server.changed()).max().unwrap_or(Moment(0))
    }

    fn vote(&self, _asked: Moment) -> Vote {
        // It is alone.
        Vote::Full
    }

    fn settle(&self, call: Arc<Call>, keep: Duration) {
        let node = self.0.owner(call.key());
        if self.0.settling.count() >= MAX_BACKGROUND_REQUESTS && node.server.is_lost() {
            return;
        }
        let delivery = node.server.deliver(call.clone(), keep);
        let (inner, begun) = (self.0.clone(), (self.0.settling.begin(), self.0.process.pending.begin()));
        self.0.process.spawn(async move {
            let _begun = begun;
            inner.deliver(call, node, delivery, keep).await;
        });
    }

    fn settled(&self) -> BoxFuture<'static, ()> {
        let inner = self.0.clone();
        Box::pin(async move { inner.settling.over().await })
    }

    fn exclusive(
        &self,
        key: &str,
        anew: bool,
        patience: Duration,
    ) -> BoxFuture<'static, Result<DedicatedConnection, BackendError>> {
        let (inner, node) = (self.0.clone(), self.0.owner(Some(key)));
        let made = node.server.exclusive(key, anew, patience);
        Box::pin(async move {
            let made = made.await;
            made.map_err(|failure| inner.missed(&node, failure))
        })
    }

    fn sent_elsewhere(&self, failure: &BackendError) -> bool {
        if let Some(redirect) = failure.redirect.as_deref().filter(|redirect| !redirect.once) {
            let asked = self.0.table().asked(redirect.slot).cloned().expect("there is always a seed");
            self.0.note(redirect, &asked);
        }
        failure.redirect.is_some() || is_moving(failure)
    }

    fn ping(&self, limit: Duration) -> BoxFuture<'static, Result<Pong, BackendError>> {
        let inner = self.0.clone();
        Box::pin(async move { inner.ping(limit).await })
    }

    fn listen(&self, channel: &str, key: &str) -> Subscription {
        self.0.owner(Some(key)).server.listen(channel, key)
    }

    fn join(&self, channel: &str, key: &str) -> Option<Subscription> {
        self.0.owner(Some(key)).server.join(channel, key)
    }

    fn follow(&self, listening: &Subscription, key: &str) -> Option<Subscription> {
        if self.0.table().is_unknown() {
            return None;
        }
        let owner = self.0.owner(Some(key));
        (!listening.is_on(owner.server.channels())).then(|| owner.server.listen(listening.name(), key))
    }

    fn together(&self, keys: &[&str]) -> bool {
        self.0.table().is_unknown() || keys.iter().map(hash_slot).collect::<HashSet<_>>().len() < 2
    }

    fn scan(&self, prefix: String) -> BoxFuture<'static, Result<Scanned, BackendError>> {
        let (inner, limit) = (self.0.clone(), self.limit().max(FIRST_CONTACT));
        Box::pin(async move {
            // By which all nodes are known.
            inner.ping(limit).await?;
            let mut all = Scanned::default();
            for node in inner.nodes() {
                let some = node.server.scan(prefix.clone()).await.map_err(|failure| inner.missed(&node, failure))?;
                all.keys.extend(some.keys);
                all.commands += some.commands;
            }
            Ok(all)
        })
    }

    fn stats(&self) -> ServerStats {
        let Inner { shown, calls, failures, .. } = &*self.0;
        ServerStats { address: shown.clone(), calls: calls.get(), failures: failures.get() }
    }

    fn unregister(&self) -> BoxFuture<'static, ()> {
        let node = self.0.owner(Some(self.0.registration.key()));
        let done = node.server.unregister();
        Box::pin(async move {
            done.await;
            drop(node);
        })
    }

    fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        *self.0.reader() = None;
        self.0.nodes().iter().for_each(|node| node.server.close());
    }
}

/// Whether a cluster cannot answer for the moment, as its slots have no owner or are on their way to another.
fn is_moving(failure: &BackendError) -> bool {
    matches!(&*failure.code, "TRYAGAIN" | "CLUSTERDOWN")
        || failure.cause.contains("attempted to access a non local key")
}

impl Inner {
    fn table(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn reader(&self) -> std::sync::MutexGuard<'_, Option<Task<()>>> {
        self.reader.locked()
    }

    /// Whichever server the URL leads to.
    fn seed(&self) -> Arc<Node> {
        self.node(self.route.address.place.clone(), false)
    }

    /// A link to the server at this place. `succeeds`: it has just taken the place of another, perhaps without the last of its locks.
    fn node(&self, place: Location, succeeds: bool) -> Arc<Node> {
        let guard =
            RestartGuard::new(&self.settings, 0, Arc::new(Members::new(&self.settings, 1)), self.on_change.clone());
        let guard = if succeeds { guard.of_successor() } else { guard };
        let mut route = self.route.to(Address { place: place.clone(), ..self.route.address.clone() });
        let node = Arc::new_cyclic(|node: &Weak<Node>| {
            let (cluster, node, on_message) = (self.me.clone(), node.clone(), route.on_message.clone());
            route.on_message = Arc::new(move |channel, text| {
                if cluster.upgrade().is_none_or(|cluster| cluster.passes_on(&node, text)) {
                    on_message(channel, text);
                }
            });
            let server = Server::new(route, &self.settings, self.process, self.registration.clone(), guard);
            Node { place, server }
        });
        let cluster = self.me.clone();
        node.server.observe(move |is_cluster| {
            // A broken connection is the first sign of a failover.
            if let Some(cluster) = cluster.upgrade().filter(|cluster| is_cluster || !cluster.table().is_unknown()) {
                cluster.look();
            }
        });
        if succeeds {
            // Holders put their locks back as soon as it can be reached.
            node.server.start();
        }
        node
    }

    /// Whether a message is to be taken from this node: of those that a client hears several times, it is the one of the slot's owner.
    fn passes_on(&self, node: &Weak<Node>, message: &[u8]) -> bool {
        // It ends in the key that it is about.
        let key = message.splitn(4, |byte| *byte == b' ').nth(3);
        let owner = key.and_then(|key| self.table().owner(hash_slot(key)).cloned());
        owner.is_none_or(|owner| std::ptr::eq(Arc::as_ptr(&owner), node.as_ptr()))
    }

    /// All in use.
    fn nodes(&self) -> Vec<Arc<Node>> {
        self.table().nodes()
    }

    /// Who has this key, as far as it is known.
    fn owner(&self, key: Option<&str>) -> Arc<Node> {
        let table = self.table();
        let owner = if table.is_unknown() { None } else { key.and_then(|key| table.asked(hash_slot(key))) };
        owner.or(table.seed.as_ref()).expect("there is always a seed").clone()
    }

    /// After a failure: sends the call again where it has surely not run, and another node has the key.
    async fn go_on(&self, call: &Call, mut node: Arc<Node>, mut failure: BackendError) -> Result<Reply, BackendError> {
        let (mut rest, mut sendings) = (REST.0, 1);
        while sendings < MOST_SENDINGS {
            let mut asking = false;
            sendings += 1;
            if let Some(redirect) = &failure.redirect {
                asking = redirect.once;
                node = self.note(redirect, &node);
            } else if is_moving(&failure) && rest <= REST.1 {
                self.look();
                sleep(rest).await;
                (rest, sendings) = (rest * 2, 1);
                node = self.owner(call.key());
            } else {
                // It may have a successor by now.
                let owner = call.key().and_then(|key| self.table().owner(hash_slot(key)).cloned());
                let other = owner.filter(|owner| !Arc::ptr_eq(owner, &node));
                match other.filter(|_| !failure.maybe_applied && failure.code.is_empty()) {
                    Some(successor) => node = successor,
                    None => break,
                }
            }
            let answer = if asking { node.server.call_asking(call).await } else { node.server.call(call).await };
            match answer {
                Ok(reply) => return Ok(reply),
                Err(next) => failure = next,
            }
        }
        Err(self.missed(&node, failure))
    }

    /// What to tell of a failure, which may be the end of a node.
    fn missed(&self, node: &Node, failure: BackendError) -> BackendError {
        if failure.code.is_empty() && !self.table().is_unknown() {
            self.look();
        }
        let cause = match &failure.redirect {
            Some(to) => format!("too many cluster redirects, the last to {}:{}", to.host, to.port),
            // What a node says needs no address.
            None if node.place == self.route.address.place || !failure.code.is_empty() => return failure,
            None => format!("node {}: {}", node.place, failure.cause),
        };
        BackendError { cause, permanent: failure.permanent && failure.redirect.is_none(), ..failure }
    }

    /// Takes a node at its word, `from` which a call was sent elsewhere; gives the one that has the key.
    fn note(&self, redirect: &Redirect, from: &Node) -> Arc<Node> {
        let from = from.server.reached();
        let place = self.aliases.redirect(from.named(&redirect.host, redirect.port), &from);
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        let before = table.asked(redirect.slot).cloned();
        let node = table.find(&place, redirect.slot).unwrap_or_else(|succeeds| self.node(place, succeeds));
        if redirect.once {
            table.guests.insert(node.place.to_string(), node.clone());
            return node;
        }
        table.moved.insert(redirect.slot, node.clone());
        drop(table);
        self.tell(before.iter(), false);
        self.look();
        node
    }

    /// Wakes those who wait for a slot that has another owner: waiters on these nodes, and releases on their way. `anew`: see
    /// [`Subscriptions::stir`](crate::backend::subscriptions::Subscriptions::stir).
    fn tell<'a>(&self, nodes: impl Iterator<Item = &'a Arc<Node>>, anew: bool) {
        nodes.for_each(|node| node.server.channels().stir(anew));
        self.changes.send_replace(());
    }

    /// See [`Link::settle`]. `delivery` is what has begun at this node.
    async fn deliver(
        &self,
        call: Arc<Call>,
        mut node: Arc<Node>,
        mut delivery: BoxFuture<'static, Option<BackendError>>,
        keep: Duration,
    ) {
        let end = Instant::now() + keep;
        let mut pause = REST.0;
        loop {
            let elsewhere = tokio::select! {
                biased;
                elsewhere = &mut delivery => match elsewhere {
                    Some(failure) => failure.redirect,
                    None => return,
                },
                () = self.moved_from(&node, call.key()) => None,
            };
            sleep(pause).await;
            pause = (pause * 2).min(READ_AGAIN.1);
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            node = match elsewhere {
                Some(redirect) if redirect.once => {
                    if self.note(&redirect, &node).server.call_asking(&call).await.is_ok() {
                        return;
                    }
                    node
                }
                Some(redirect) => self.note(&redirect, &node),
                None => self.owner(call.key()),
            };
            delivery = node.server.deliver(call.clone(), left);
        }
    }

    /// Ends when the key has another owner than this.
    async fn moved_from(&self, node: &Arc<Node>, key: Option<&str>) {
        let mut changes = self.changes.subscribe();
        while Arc::ptr_eq(&self.owner(key), node) {
            if changes.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// The slowest of all nodes, or one that does not answer.
    async fn ping(&self, limit: Duration) -> Result<Pong, BackendError> {
        let end = Instant::now() + limit;
        let nodes = self.nodes();
        // As long as nothing is known, that is whichever the URL leads to.
        if let [seed] = &nodes[..]
            && self.table().is_unknown()
        {
            let pong = seed.server.ping(limit).await?;
            if !seed.server.is_cluster() {
                return Ok(pong);
            }
            self.read().await;
            self.look();
        }
        let left = end.saturating_duration_since(Instant::now());
        let info = Call::command("CLUSTER", &[], vec![b"INFO".to_vec()]);
        let pings = self.nodes().into_iter().map(|node| {
            let info = &info;
            async move {
                let pong = node.server.ping(left).await.map_err(|failure| self.missed(&node, failure))?;
                let state =
                    node.server.call(info).await.ok().and_then(|said| table::field(&said.value, "cluster_state"));
                if state.is_some_and(|state| state == "fail") {
                    return Err(BackendError::not_sent(format!("node {}: the cluster is down", node.place)));
                }
                Ok(pong)
            }
        });
        let pongs = join_all(pings).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let slowest = pongs.into_iter().max_by_key(|pong| pong.round_trip);
        slowest.ok_or_else(|| BackendError::not_sent("the cluster reports no nodes"))
    }
}
