//! A program that moves money between two accounts, audits them, counts, and writes with fencing tokens.

use super::Worker;
use crate::clock::{MS, SECOND, Us, duration, now, sleep};
use crate::reports::{Report, report};
use quorlock::atomic::{Transaction, TransactionOptions};
use quorlock::{Error, Outcome, Result};

const ACCOUNTS: [&str; 2] = ["{a}:data:left", "{a}:data:right"];
const COUNTER: &str = "{a}:data:counter";
const FENCED: &str = "{a}:data:fenced";
/// Longer than any run.
const DATA_TTL: Us = 1_000_000 * SECOND;

/// Why the body of an audit ended early.
enum Stop {
    Sum(i64),
    Failed,
}

impl From<Error> for Stop {
    fn from(_: Error) -> Stop {
        Stop::Failed
    }
}

async fn number(tx: &Transaction, key: &str) -> Result<Option<i64>> {
    Ok(tx.get(key).await?.and_then(|text| String::from_utf8_lossy(&text).parse::<i32>().ok()).map(i64::from))
}

fn set(tx: &Transaction, key: &str, value: i64) -> Result<()> {
    tx.queue(&[b"SET", key.as_bytes(), value.to_string().as_bytes(), b"PX", (DATA_TTL / MS).to_string().as_bytes()])
}

/// Reads both accounts, with a pause in between. If one is missing, it opens both again.
async fn balances(tx: &Transaction, pause: Us) -> Result<Option<[i64; 2]>> {
    let left = number(tx, ACCOUNTS[0]).await?;
    sleep(pause).await;
    let both = left.zip(number(tx, ACCOUNTS[1]).await?);
    if both.is_none() {
        ACCOUNTS.iter().try_for_each(|key| set(tx, key, 50))?;
    }
    Ok(both.map(Into::into))
}

impl Worker {
    pub(super) async fn update_atomically(&mut self) -> Option<()> {
        match self.rng.u8(..6) {
            0 | 1 => self.move_money().await,
            2 => self.audit().await,
            3 | 4 => self.count().await,
            _ => self.write_fenced().await,
        }
    }

    /// The keys that a transaction names: all that it reads, the first only, or none of them.
    fn named_accounts(&mut self) -> Vec<&'static str> {
        match self.rng.usize(..=2) {
            0 => vec![COUNTER],
            count => ACCOUNTS[..count].to_vec(),
        }
    }

    async fn move_money(&mut self) -> Option<()> {
        let (atomic, from, amount) = (self.client.atomic(), self.rng.usize(..2), self.rng.i64(1..20));
        if self.rng.bool() {
            return self
                .maybe_cancel(atomic.transfer(ACCOUNTS[from], ACCOUNTS[1 - from], amount))
                .await?
                .ok()
                .map(drop);
        }
        let pay = |tx: Transaction| async move {
            if let Some(had) = balances(&tx, 0).await?.filter(|had| had[from] >= amount) {
                set(&tx, ACCOUNTS[from], had[from] - amount)?;
                set(&tx, ACCOUNTS[1 - from], had[1 - from] + amount)?;
            }
            Ok(())
        };
        let payment = atomic.transaction(self.named_accounts(), TransactionOptions::default(), pay);
        self.maybe_cancel(payment).await?.ok()
    }

    /// Returns the sum from the transaction as the body's result, or as its error.
    async fn audit(&mut self) -> Option<()> {
        let (atomic, began, keys) = (self.client.atomic(), now(), self.named_accounts());
        let (pause, as_error) = (self.rng.i64(0..self.plan.ttl / 10), self.rng.bool());
        let add_up = |tx: Transaction| async move {
            match balances(&tx, pause).await?.map(|[left, right]| left + right) {
                Some(sum) if as_error => Err(Stop::Sum(sum)),
                sum => Ok(sum),
            }
        };
        let audit = async { Ok(atomic.transaction(keys, TransactionOptions::default(), add_up).await) };
        let (Ok(Some(sum)) | Err(Stop::Sum(sum))) = self.maybe_cancel(audit).await?.ok()? else { return None };
        report(Report::Audited { began, sum });
        Some(())
    }

    async fn count(&mut self) -> Option<()> {
        let (atomic, began, method, ttl) = (self.client.atomic(), now(), self.rng.u8(..3), Some(duration(DATA_TTL)));
        let read = |tx: Transaction| async move { number(&tx, COUNTER).await };
        let add = |tx: Transaction| async move {
            let value = number(&tx, COUNTER).await?.unwrap_or(0) + 1;
            set(&tx, COUNTER, value).map(|()| Some(value))
        };
        let counting = async {
            match method {
                0 => atomic.increment_from(COUNTER, 1, i64::MAX, 0, ttl).await,
                1 => atomic.transaction([COUNTER], TransactionOptions::default(), add).await,
                _ => {
                    let old = atomic.transaction([COUNTER], TransactionOptions::default(), read).await?;
                    let (value, expected) = (old.unwrap_or(0) + 1, old.map(|old| old.to_string()));
                    let (expected, new) = (expected.as_ref().map(String::as_bytes), value.to_string());
                    Ok(atomic.compare_and_set(COUNTER, expected, Some(new.as_bytes()), ttl).await?.then_some(value))
                }
            }
        };
        report(Report::Counting);
        match self.maybe_cancel(counting).await? {
            Ok(Some(value)) => report(Report::Counted { began, value }),
            Err(error) if error.outcome() != Some(Outcome::NotApplied) => return None,
            Ok(None) | Err(_) => report(Report::NotCounted { began }),
        }
        Some(())
    }

    /// Tokens rise with time, and many arrive late.
    async fn write_fenced(&mut self) -> Option<()> {
        let (atomic, began) = (self.client.atomic(), now());
        let fence = (began + self.rng.i64(1..self.plan.ttl)) as u64;
        self.maybe_cancel(atomic.fenced_set(FENCED, b"value", fence, Some(duration(DATA_TTL)))).await?.ok()?;
        report(Report::Written { began, fence });
        Some(())
    }
}
