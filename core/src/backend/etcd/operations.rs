//! etcd: a place is a key with a lease of its own, `KEY/hTOKEN` for who holds, `KEY/rTOKEN` for who reads, `KEY/wTOKEN` for who waits.
//!
//! Whoever finds that the rule lets it in writes its key, on condition that nobody has come in since it looked. Its fence is the revision of that
//! write plus the *epoch*: a key that only rises, and that is lifted when fences fall behind the clock. So they are µs since 1970 as on each store.
//! Readers have the fence that the last writer has left at `KEY/f`.
//!
//! A waiter watches the one before it, and the first watches those who are in.

use super::grpc::{Entry, Grpc, Keys, Txn, behind, only};
use super::{expiry, transport};
use crate::backend::database::executor::lock;
use crate::backend::database::nodes::{CALL_TIMEOUT, Database, TRY_OTHER_TRANSPORT};
use crate::backend::database::session::{Answer, Driver, Inside, Place, Seen, Store, Taken, share};
use crate::backend::mode::Mode;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::executor::Task;
use futures_util::future::try_join_all;
use percent_encoding::percent_decode_str;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Of a waiter's lease: so long one that has died holds up those behind it.
const WAITING: Duration = Duration::from_secs(5);
/// A waiter that nothing wakes asks so often.
const ASK_EVERY: Duration = Duration::from_secs(30);
/// How far fences may fall behind the clock, in µs.
const LAG: u64 = 1_000_000;
const HOUR: Duration = Duration::from_secs(3600);

pub(crate) struct Etcd {
    site: Arc<Database>,
    grpc: Grpc,
    /// What watches for each waiter, by its token.
    watches: Mutex<HashMap<String, Task<()>>>,
}

/// A key's places at one revision.
#[derive(Default)]
struct Room {
    revision: u64,
    term: u64,
    epoch: Entry,
    last_writer: Option<Entry>,
    inside: Vec<Entry>,
    /// In order.
    waiting: Vec<Entry>,
    /// The [ends](expiry) of those that were released but stay in for a while.
    ends: Vec<Entry>,
}

impl Entry {
    /// The letter and the token that its key ends in.
    fn place(&self) -> (&str, &str) {
        self.key.rsplit('/').next().and_then(|last| last.split_at_checked(1)).unwrap_or_default()
    }

    fn token(&self) -> &str {
        self.place().1
    }

    /// Its value is `FENCE LABEL`, or `+EPOCH LABEL` as long as its own revision makes the fence.
    fn fence_and_label(&self) -> (u64, &[u8]) {
        let mut words = self.value.splitn(2, |byte| *byte == b' ');
        let fence = words.next().and_then(|word| str::from_utf8(word).ok()).unwrap_or_default();
        let revision = if fence.starts_with('+') { self.written } else { 0 };
        (revision.saturating_add(fence.parse().unwrap_or_default()), words.next().unwrap_or_default())
    }

    fn fence(&self) -> u64 {
        self.fence_and_label().0
    }
}

impl Room {
    /// The waiters that this token must not pass.
    fn before<'a>(&'a self, token: &'a str) -> impl Iterator<Item = &'a Entry> {
        let earlier = self.waiting.iter().take_while(move |other| other.token() != token);
        earlier.filter(|other| share(other.token()).1 >= share(token).1)
    }

    /// The rule.
    fn fits(&self, token: &str) -> bool {
        let (weight, room) = share(token);
        self.inside.iter().chain(self.before(token)).map(|other| share(other.token()).0).sum::<u64>() + weight <= room
    }

    /// Those that were released and whose lease an election has restarted, each with the time that it is meant to stay.
    fn prolonged(&self) -> impl Iterator<Item = (&Entry, Duration)> {
        self.inside.iter().filter_map(|one| Some((one, expiry::remaining(one, &self.ends, self.term)?)))
    }

    /// Begins a transaction whose revision makes a fence, with the epoch that is given. `anyhow`: it writes that even if it stays.
    fn fenced(&self, anyhow: bool) -> (u64, Txn) {
        let (epoch, txn) = (self.epoch.fence(), Txn::default().if_still(&self.epoch));
        let by_clock = SystemClock.wall_us().saturating_sub(self.revision).max(epoch);
        if anyhow || by_clock - epoch > LAG {
            (by_clock, txn.put(&self.epoch.key, by_clock.to_string(), 0))
        } else {
            (epoch, txn)
        }
    }
}

fn valued(fence: impl ToString, label: &[u8]) -> Vec<u8> {
    [fence.to_string().as_bytes(), b" ", label].concat()
}

/// The number of a key's lease. Known without an answer, it can be revoked, and a write that is still on its way then fails.
fn lease_of(key: &str) -> u64 {
    sha1_smol::Sha1::from(key).digest().bytes().iter().fold(0, |number, byte| number << 8 | u64::from(*byte)) >> 1 | 1
}

fn reads(token: &str) -> bool {
    Mode::of(token) == Some(Mode::Read)
}

impl Etcd {
    /// Behind the prefix a key has no slash of its own, or one name's places would be among another's.
    fn path(&self, key: &str, last: &str) -> String {
        let prefix = &self.site.setup.settings.prefix;
        format!("{prefix}{}/{last}", key.strip_prefix(prefix).unwrap_or(key).replace('%', "%25").replace('/', "%2F"))
    }

    fn inside(&self, place: Place<'_>) -> String {
        self.path(place.key, if reads(place.token) { "r" } else { "h" }) + place.token
    }

    fn waiting(&self, place: Place<'_>) -> String {
        self.path(place.key, "w") + place.token
    }

    /// Where the [ends](expiry) of a key's places are. No escaped name contains `%r`.
    fn ends(&self, key: &str) -> String {
        let mut path = self.path(key, "");
        path.insert_str(path.len() - 1, "%released");
        path
    }

    /// Those who are in and count against this place.
    fn rivals(&self, place: Place<'_>) -> Keys {
        self.path(place.key, "h").into()..self.path(place.key, if reads(place.token) { "i" } else { "s" }).into()
    }

    async fn get(&self, key: &str) -> Answer<Option<Entry>> {
        Ok(self.grpc.run(Txn::default().read(&only(key))).await?.read.pop())
    }

    async fn room(&self, key: &str) -> Answer<Room> {
        loop {
            let room = self.read_room(key).await?;
            let overdue = room.prolonged().find(|(_, remaining)| remaining.is_zero());
            let Some((overdue, _)) = overdue else { return Ok(room) };
            self.grpc.run(Txn::default().if_still(overdue).delete(&overdue.key)).await?;
            self.discard(overdue.lease);
        }
    }

    async fn read_room(&self, key: &str) -> Answer<Room> {
        let (epoch, ends) =
            (Entry { key: format!("{}epoch", self.site.setup.settings.prefix), ..Entry::default() }, self.ends(key));
        let txn = Txn::default().read(&only(&epoch.key)).read(&behind(&self.path(key, ""))).read(&behind(&ends));
        let done = self.grpc.run(txn).await?;
        let mut room = Room { revision: done.revision, term: done.term, epoch, ..Room::default() };
        for entry in done.read {
            match entry.place().0 {
                _ if entry.key == room.epoch.key => room.epoch = entry,
                _ if entry.key.starts_with(&ends) => room.ends.push(entry),
                "f" => room.last_writer = Some(entry),
                "w" => room.waiting.push(entry),
                _ => room.inside.push(entry),
            }
        }
        room.waiting.sort_by_key(|waiter| waiter.written);
        Ok(room)
    }

    /// Gives its fence; `None` if somebody has come in since this was seen.
    async fn enter(&self, place: Place<'_>, room: &Room, lease: u64, label: &[u8]) -> Answer<Option<u64>> {
        let (epoch, txn) = room.fenced(false);
        let mut txn = txn.if_none_since(&self.rivals(place), room.revision).delete(&self.waiting(place));
        let mut entry = Entry { value: valued(format!("+{epoch}"), label), ..Entry::default() };
        if matches!(Mode::of(place.token), Some(Mode::Read | Mode::Write)) {
            let last = room.last_writer.clone().unwrap_or(Entry { key: self.path(place.key, "f"), ..Entry::default() });
            txn = txn.if_still(&last);
            if reads(place.token) && room.last_writer.is_some() {
                entry.value = valued(last.fence(), label);
            } else {
                // One lease for all that are written in this hour.
                let hour = lease_of(&format!("{}{}", room.epoch.key, epoch / HOUR.as_micros() as u64));
                txn = txn.put(&last.key, &entry.value, self.grpc.grant(hour, HOUR).await?);
            }
        }
        let done = self.grpc.run(txn.put(&self.inside(place), &entry.value, lease)).await?;
        Ok(done.held.then(|| Entry { written: done.revision, ..entry }.fence()))
    }

    /// Keeps a waiter's lease, and wakes it when one of those that hold it up has gone, or that cannot be told.
    fn watch(&self, place: Place<'_>, room: &Room) {
        let (keys, count) = match room.before(place.token).last() {
            Some(waiter) => (only(&waiter.key), 1),
            None => (self.rivals(place), room.inside.len()),
        };
        let (site, grpc, seen) = (self.site.clone(), self.grpc.clone(), room.revision);
        let (token, lease) = (place.token.to_owned(), lease_of(&self.waiting(place)));
        let watch = self.site.start(async move {
            let gone = async {
                let (from, mut deletions) = grpc.watch(&keys).await?;
                let still_there = |now: Vec<Entry>| now.iter().filter(|entry| entry.written <= seen).count() == count;
                if from <= seen || still_there(grpc.run(Txn::default().list(&keys)).await?.read) {
                    deletions.fired().await?;
                }
                Answer::Ok(())
            };
            let kept = async {
                while timeout(WAITING / 3, grpc.renew(lease))
                    .await
                    .is_ok_and(|left| left.is_ok_and(|left| !left.is_zero()))
                {
                    sleep(WAITING / 4).await;
                }
            };
            let seen_to_go = tokio::select! { gone = gone => gone.is_ok(), () = kept => false };
            site.wake(&token, if seen_to_go { 0 } else { 100 });
        });
        lock(&self.watches).insert(place.token.to_owned(), watch);
    }

    /// Writes one who is in anew, at this key and with this lease and at least this fence; whether it was still there.
    async fn rewrite(&self, old: &Entry, key: &str, lease: u64, fence: u64) -> Answer<bool> {
        self.rewrite_in(Txn::default(), old, key, lease, fence).await
    }

    /// The same as a part of this transaction.
    async fn rewrite_in(&self, txn: Txn, old: &Entry, key: &str, lease: u64, fence: u64) -> Answer<bool> {
        let (own, label) = old.fence_and_label();
        let txn = txn.if_still(old).put(key, valued(own.max(fence), label), lease);
        let done = self.grpc.run(if key == old.key { txn } else { txn.delete(&old.key) }).await?.held;
        if lease != old.lease {
            self.discard(if done { old.lease } else { lease });
        }
        Ok(done)
    }

    /// Ends a lease that no key has, without waiting: etcd lets only so many a second run out.
    fn discard(&self, lease: u64) {
        let grpc = self.grpc.clone();
        self.site.route.process.spawn(async move { grpc.revoke(lease).await });
    }
}

impl Store for Etcd {
    /// The gRPC proxy passes keep-alives on only twice a second.
    const RENEWALS_IN_FLIGHT: usize = 256;

    async fn connect(site: &Arc<Database>, node: usize) -> Answer<(Etcd, Driver)> {
        let connected = async {
            let (grpc, driver) = Grpc::connect(site, node).await?;
            let etcd = Etcd { site: site.clone(), grpc, watches: Mutex::default() };
            // Only a member that has a majority answers that.
            etcd.get(&site.setup.channel).await?;
            Answer::Ok((etcd, driver))
        };
        match connected.await {
            Err(failure) if !failure.permanent && (failure.maybe_applied || failure.code == TRY_OTHER_TRANSPORT) => {
                Err(timeout(CALL_TIMEOUT, transport::diagnose(site, node)).await.ok().flatten().unwrap_or(failure))
            }
            connected => connected,
        }
    }

    async fn take(&self, place: Place<'_>, ttl: Duration, label: &[u8], stay: Option<u64>) -> Answer<Taken> {
        let mut granted = None;
        loop {
            let room = self.room(place.key).await?;
            let waits = room.waiting.iter().find(|waiter| waiter.token() == place.token);
            if let Some(ours) = room.inside.iter().find(|one| one.token() == place.token) {
                if self.extend(place, ttl, 0).await? {
                    return Ok(Taken::In { fence: ours.fence() });
                }
            } else if room.fits(place.token) {
                let lease = match granted {
                    Some(lease) => lease,
                    None => *granted.insert(self.grpc.grant(lease_of(&self.inside(place)), ttl).await?),
                };
                if let Some(fence) = self.enter(place, &room, lease, label).await? {
                    lock(&self.watches).remove(place.token);
                    waits.iter().for_each(|waited| self.discard(waited.lease));
                    return Ok(Taken::In { fence });
                }
            } else if stay.is_some() && waits.is_none() {
                let key = self.waiting(place);
                self.grpc.run(Txn::default().put(&key, "", self.grpc.grant(lease_of(&key), WAITING).await?)).await?;
            } else {
                // A lease that was granted in vain runs out: its number comes again, and a late revocation would end a lock.
                if stay.is_some() {
                    self.watch(place, &room);
                }
                return Ok(Taken::Behind {
                    ahead: room.before(place.token).count() as u64,
                    ticket: 0,
                    ask_in: room.prolonged().map(|(_, remaining)| remaining).fold(ASK_EVERY, Duration::min),
                });
            }
        }
    }

    async fn extend(&self, place: Place<'_>, ttl: Duration, fence: u64) -> Answer<bool> {
        // Its lease lives on when it is put out.
        let Some(ours) = self.get(&self.inside(place)).await? else { return Ok(false) };
        match self.grpc.renew(ours.lease).await? {
            Duration::ZERO => Ok(false),
            left if left < ttl => self.rewrite(&ours, &ours.key, self.grpc.grant_any(ttl).await?.lease, fence).await,
            _ if fence > ours.fence() => self.rewrite(&ours, &ours.key, ours.lease, fence).await,
            _ => Ok(true),
        }
    }

    async fn release(&self, place: Place<'_>, rest: Duration) -> Answer<bool> {
        lock(&self.watches).remove(place.token);
        let key = self.inside(place);
        match self.get(&key).await? {
            Some(ours) if rest.is_zero() => self.grpc.revoke(ours.lease).await.map(|()| true),
            Some(ours) => {
                let granted = self.grpc.grant_any(rest).await?;
                let record = format!("{}{:x}/e", self.ends(place.key), granted.lease);
                self.rewrite_in(expiry::record(Txn::default(), &record, granted, rest), &ours, &key, granted.lease, 0)
                    .await
            }
            None => try_join_all([key, self.waiting(place)].map(|key| self.grpc.revoke(lease_of(&key))))
                .await
                .map(|_| false),
        }
    }

    async fn adopt(&self, old: Place<'_>, fresh: &str, ttl: Duration) -> Answer<bool> {
        let fresh = Place { token: fresh, ..old };
        let key = self.inside(fresh);
        match self.get(&self.inside(old)).await? {
            Some(given) => self.rewrite(&given, &key, self.grpc.grant(lease_of(&key), ttl).await?, 0).await,
            None => self.extend(fresh, ttl, 0).await,
        }
    }

    async fn outdate(&self, key: &str) -> Answer<u64> {
        loop {
            let (epoch, txn) = self.room(key).await?.fenced(true);
            let done = self.grpc.run(txn).await?;
            if done.held {
                return Ok(epoch.saturating_add(done.revision));
            }
        }
    }

    async fn evict(&self, key: &str, fence: u64) -> Answer<()> {
        loop {
            let room = self.room(key).await?;
            // A transaction has at most 128 steps.
            let old: Vec<_> =
                room.last_writer.iter().chain(&room.inside).filter(|one| one.fence() < fence).take(100).collect();
            if old.is_empty() {
                return Ok(());
            }
            let txn = old.iter().fold(Txn::default(), |txn, one| txn.if_still(one).delete(&one.key));
            self.grpc.run(txn).await?;
        }
    }

    async fn look(&self, key: &str) -> Answer<Seen> {
        let room = self.room(key).await?;
        let waiting = room.waiting.iter().map(|waiter| waiter.token().to_owned()).collect();
        let inside = room.inside.into_iter().map(|one| async move {
            let (fence, label) = one.fence_and_label();
            Answer::Ok(Inside {
                token: one.token().to_owned(),
                fence,
                left: self.grpc.left(one.lease).await?,
                label: label.to_vec(),
            })
        });
        Ok(Seen { inside: try_join_all(inside).await?, waiting, fence: None })
    }

    async fn keep(&self, key: &str, value: &[u8], ttl: Duration, under: Option<Place<'_>>) -> Answer<bool> {
        let (key, record, mut txn) = (self.path(key, "v"), self.path(key, "e"), Txn::default());
        if let Some(place) = under {
            let Some(ours) = self.get(&self.inside(place)).await? else { return Ok(false) };
            txn = txn.if_still(&ours);
        }
        txn = txn.list(&only(&key));
        let txn = if ttl.is_zero() {
            txn.delete(&key)
        } else {
            let granted = self.grpc.grant_any(ttl).await?;
            expiry::record(txn.put(&key, value, granted.lease), &record, granted, ttl)
        };
        let done = self.grpc.run(txn).await?;
        for before in done.read {
            self.grpc.revoke(before.lease).await?;
        }
        Ok(done.held)
    }

    async fn read(&self, key: &str) -> Answer<Option<Vec<u8>>> {
        let (value, record) = (self.path(key, "v"), self.path(key, "e"));
        let mut done = self.grpc.run(Txn::default().read(&only(record)).read(&only(&value))).await?;
        let entry = done.read.pop().filter(|entry| entry.key == value);
        let entry = entry.filter(|entry| expiry::remaining(entry, &done.read, done.term) != Some(Duration::ZERO));
        Ok(entry.map(|entry| entry.value))
    }

    async fn keys(&self, prefix: &str) -> Answer<Vec<String>> {
        let all = format!("{prefix}\0").into()..behind(prefix).end;
        let places = self.grpc.run(Txn::default().list(&all)).await?.read;
        let names = places
            .iter()
            .filter(|entry| !entry.token().is_empty())
            .filter_map(|entry| entry.key.strip_prefix(prefix)?.split_once('/'));
        Ok(names.map(|(name, _)| format!("{prefix}{}", percent_decode_str(name).decode_utf8_lossy())).collect())
    }
}
