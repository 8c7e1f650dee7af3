//! The holders and waiters of one lock. The operations follow PostgreSQL's, in `core/src/backend/postgres/schema.sql`.

use super::words;
use crate::clock::{MS, SECOND, Us};
use quorlock::memory_parts::{Bytes, Content, Entry, Keyspace};

const EXCLUSIVE: Us = 1 << 32;
/// How long a waiter's row lasts.
const WAITER_TTL: Us = 30 * SECOND;

#[derive(Clone)]
pub struct Row {
    pub token: String,
    weight: Us,
    capacity: Us,
    ticket: Us,
    /// 0 for a waiter.
    pub fence: Us,
    pub ends: Us,
    /// Whether the waiter has been notified that it can acquire the lock.
    is_called: bool,
    label: String,
}

#[derive(Default)]
pub struct Table {
    /// In queue order.
    pub rows: Vec<Row>,
    pub fence: Us,
    pub now: Us,
    claim_window: Us,
    /// The clients that listen for notifications.
    alive: Vec<String>,
    /// Each waiter to notify, and when it should check.
    notifications: Vec<(String, Us)>,
}

pub fn read(space: &mut Keyspace, key: &[u8]) -> Option<Bytes> {
    if let Content::Text(value) = &space.get(key)?.content { Some(value.clone()) } else { None }
}

/// Deletes the key if it `ends` now.
pub fn write(space: &mut Keyspace, key: &[u8], value: &[u8], ends: Us) {
    space.writes += 1;
    space.keys.remove(key);
    if ends > space.now_us {
        space
            .keys
            .insert(key.to_vec(), Entry { content: Content::Text(value.to_vec()), expires_at_ms: Some(ends / MS) });
    }
}

fn client(token: &str) -> &str {
    &token[..32]
}

impl Table {
    pub fn load(space: &mut Keyspace, key: &[u8]) -> Table {
        let mut text = |suffix: &str| super::text(&read(space, &[key, suffix.as_bytes()].concat()).unwrap_or_default());
        let row = |line: &str| {
            let fields: Vec<_> = line.splitn(8, ' ').collect();
            let [weight, capacity, ticket, fence, ends, is_called] =
                [1, 2, 3, 4, 5, 6].map(|at| fields[at].parse().expect("a number"));
            Row {
                token: fields[0].into(),
                weight,
                capacity,
                ticket,
                fence,
                ends,
                is_called: is_called == 1,
                label: fields[7].into(),
            }
        };
        let (rows, fence) = (text("").lines().map(row).collect(), text(":fence").parse().unwrap_or_default());
        Table { rows, fence, now: space.now_us, ..Table::default() }
    }

    /// Returns the notifications to send.
    pub fn store(self, space: &mut Keyspace, key: &[u8]) -> Vec<(String, Us)> {
        let line = |Row { token, weight, capacity, ticket, fence, ends, is_called, label }: &Row| {
            format!("{token} {weight} {capacity} {ticket} {fence} {ends} {} {label}\n", u8::from(*is_called))
        };
        let ends = self.rows.iter().map(|row| row.ends).max().unwrap_or_default();
        write(space, key, self.rows.iter().map(line).collect::<String>().as_bytes(), ends);
        write(space, &[key, b":fence"].concat(), self.fence.to_string().as_bytes(), self.now + 86_400 * SECOND);
        self.notifications
    }

    pub fn describe(&self) -> Vec<Bytes> {
        let row = |row: &Row| {
            [row.token.clone(), row.fence.to_string(), (row.ends - self.now).to_string(), row.label.clone()]
        };
        words(
            [self.fence.to_string()]
                .into_iter()
                .chain(self.rows.iter().filter(|row| row.ends > self.now).flat_map(row)),
        )
    }

    /// Deletes the expired rows. A client that has missed its turn loses all its waiters, and is notified.
    pub fn enter(&mut self, claim_window: Us, alive: Vec<String>) {
        (self.claim_window, self.alive) = (claim_window, alive);
        let expired: Vec<_> = self.rows.extract_if(.., |row| row.ends <= self.now).collect();
        for missed in expired.iter().filter(|row| row.fence == 0 && row.is_called) {
            let passed: Vec<_> =
                self.rows.extract_if(.., |row| row.fence == 0 && client(&row.token) == client(&missed.token)).collect();
            self.notifications.extend(passed.first().map(|row| (row.token.clone(), 0)));
        }
    }

    pub fn holder(&mut self, token: &str) -> Option<&mut Row> {
        self.rows.iter_mut().find(|row| row.token == token && row.fence > 0 && row.ends > self.now)
    }

    fn put(&mut self, row: Row) {
        self.rows.retain(|it| it.token != row.token);
        self.rows.push(row);
        self.rows.sort_by(|a, b| (a.ticket, &a.token).cmp(&(b.ticket, &b.token)));
    }

    /// The admission rule.
    fn fits(&self, own: &Row) -> bool {
        let counts = |row: &&Row| {
            row.fence > 0 || ((row.ticket, &row.token) < (own.ticket, &own.token) && row.capacity >= own.capacity)
        };
        self.rows.iter().filter(counts).map(|row| row.weight).sum::<Us>() + own.weight <= own.capacity
    }

    /// Notifies each waiter that can be admitted, and the next one, in case those are dead.
    fn wake(&mut self, mut tells_next: bool) {
        let (mut stuck, mut previous, mut suspect) = (0, None::<String>, None::<String>);
        for row in self.rows.clone().into_iter().filter(|row| row.fence == 0) {
            let own = client(&row.token).to_owned();
            if row.capacity <= stuck {
                if suspect.take_if(|suspect| *suspect != own).is_some() {
                    self.notifications.push((row.token, self.claim_window));
                }
            } else if !self.alive.contains(&own) {
                self.rows.retain(|it| it.token != row.token);
            } else if row.is_called {
                previous = Some(own);
            } else if self.fits(&row) {
                (previous, tells_next) = (Some(own), true);
                self.notifications.push((row.token.clone(), 0));
                self.put(Row { is_called: true, ends: self.now + self.claim_window, ..row });
            } else {
                stuck = row.capacity;
                if tells_next {
                    self.notifications.push((row.token, self.claim_window));
                    suspect = previous.clone().filter(|previous| *previous == own).or(suspect);
                }
            }
        }
    }

    /// A negative `ticket` does not join the queue, and -2 leaves it. Returns the fence, or else the waiters ahead, the ticket, the time
    /// until the next attempt, and whether the caller was queued already.
    pub fn acquire(&mut self, token: &str, ttl: Us, (weight, capacity): (Us, Us), ticket: Us, label: &str) -> Vec<Us> {
        let (now, queues, existing) = (self.now, ticket >= 0, self.rows.iter().find(|row| row.token == token).cloned());
        let leaves = ticket == -2;
        let was_queued = queues && existing.as_ref().is_some_and(|row| row.fence == 0);
        let ticket = if ticket > 0 { ticket } else { self.rows.last().map_or(now, |last| now.max(last.ticket + 1)) };
        let new = Row {
            token: token.into(),
            weight,
            capacity,
            ticket,
            fence: 0,
            ends: now,
            is_called: false,
            label: label.into(),
        };
        let own = existing.unwrap_or(new);
        for row in self.rows.iter_mut().filter(|row| was_queued && row.fence == 0 && !row.is_called) {
            if client(&row.token) == client(token) {
                row.ends = now + WAITER_TTL;
            }
        }
        if own.fence == 0 && !(own.is_called && own.weight >= EXCLUSIVE && self.fits(&own)) {
            self.wake(false);
            if !self.fits(&own) {
                if queues {
                    self.put(Row { ends: now + WAITER_TTL, is_called: false, ..own.clone() });
                }
                let ahead =
                    self.rows.iter().filter(|row| row.fence == 0 && !row.is_called && row.ticket < own.ticket).count();
                let retry_in = self.rows.iter().map(|row| row.ends - now).fold(10 * SECOND, Us::min);
                if leaves {
                    self.release(token, 0);
                }
                return vec![ahead as Us, own.ticket, retry_in, was_queued.into()];
            }
        }
        let fence = match own.fence {
            0 if token.ends_with('r') && self.fence > 0 => self.fence,
            0 => self.next_fence(),
            held => held,
        };
        self.put(Row { fence, ends: now + ttl, ..own });
        vec![fence]
    }

    pub fn extend(&mut self, token: &str, ttl: Us, fence: Us) -> bool {
        let ends = self.now + ttl;
        let Some(row) = self.holder(token) else { return false };
        (row.ends, row.fence) = (row.ends.max(ends), row.fence.max(fence));
        self.fence = self.fence.max(fence);
        true
    }

    pub fn release(&mut self, token: &str, delay: Us) -> bool {
        let was_held = self.holder(token).is_some();
        self.rows.iter_mut().filter(|row| row.token == token).for_each(|row| row.ends = self.now + delay);
        self.rows.retain(|row| row.ends > self.now);
        self.wake(true);
        was_held
    }

    pub fn adopt(&mut self, old: &str, token: &str, ttl: Us, weight: Us) -> bool {
        let is_held = self.extend(old, ttl, 0) || self.extend(token, ttl, 0);
        if let Some(row) = self.holder(old) {
            (row.token, row.weight) = (token.into(), weight);
        }
        self.wake(false);
        is_held
    }

    pub fn next_fence(&mut self) -> Us {
        self.fence = self.now.max(self.fence + 1);
        self.fence
    }

    /// Removes the holders with a smaller fence.
    pub fn evict(&mut self, fence: Us) -> Us {
        self.rows.retain(|row| row.fence == 0 || row.fence >= fence);
        self.wake(false);
        self.fence = self.fence.max(fence);
        self.fence
    }
}
