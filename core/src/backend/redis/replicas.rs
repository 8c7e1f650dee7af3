//! Replicas that must have a lock before it counts: the option `confirm_replicas`.
//!
//! Replication is asynchronous: a failover loses what no replica has got yet. So the answer that somebody has a lock, or keeps it, is passed on
//! only when enough replicas have it, too. Otherwise the call fails as one that may have happened, and is undone like any other.
//!
//! WAIT tells, but only of what its own connection has written: so a write that changes nothing goes before it. On the connection that all share
//! it would stop every call behind it for as long as a replica is slow. After a failover the other connection may lead to the new primary, whose
//! replicas say nothing of what the old one grants: so it is asked who it is.

use crate::backend::redis::info::Run;
use crate::backend::redis::link::Link;
use crate::backend::redis::reply::{Reply, classify};
use crate::backend::redis::script::{Call, REWRITE};
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::STALL;
use crate::options::ClientSettings;
use futures_util::future::BoxFuture;
use redis::{Pipeline, Value};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// What replicas may take, of the limit of a call: the rest is for the answer.
const SHARE: f64 = 0.8;
/// So many limits a confirmation may wait for a connection, where very many are under way at once.
const CROWD: u32 = 10;

/// The replicas that must have a lock before it counts.
pub(super) struct Confirmation {
    wanted: u32,
    waits_out_stalls: bool,
}

impl Confirmation {
    pub(super) fn of(settings: &ClientSettings) -> Option<Confirmation> {
        let wanted = settings.confirm_replicas;
        (wanted > 0).then(|| Confirmation { wanted, waits_out_stalls: settings.waits_out_stalls() })
    }

    pub(super) fn run(
        self,
        primary: Arc<dyn Link>,
        call: Arc<Call>,
    ) -> BoxFuture<'static, Result<Reply, BackendError>> {
        let Confirmation { wanted, waits_out_stalls: is_default } = self;
        Box::pin(async move {
            let reply = primary.run(call.clone()).await?;
            if let Some(key) = call.grants().filter(|_| reply.code() == 1) {
                // The primary's round trip says nothing about how far away its replicas are.
                let limit = if is_default {
                    primary.limit().max(STALL.min(call.takes.unwrap_or(STALL)))
                } else {
                    primary.limit()
                };
                let advice = if is_default { "; if replicas are slow or far away, raise server_timeout" } else { "" };
                confirm(&*primary, key, reply.run, wanted, limit).await.map_err(|failure| {
                    let advice = if failure.permanent { "" } else { advice };
                    BackendError {
                        cause: format!("granted, but {}{advice}", failure.cause),
                        maybe_applied: true,
                        ..failure
                    }
                })?;
            }
            Ok(reply)
        })
    }
}

/// Waits until so many replicas have what the primary has written so far. `key` is one that it has just written, in this `run`.
async fn confirm(
    primary: &dyn Link,
    key: &str,
    run: Option<Run>,
    wanted: u32,
    limit: Duration,
) -> Result<(), BackendError> {
    let patience = limit.mul_f64(SHARE).max(Duration::from_millis(1));
    let mut commands = Pipeline::with_capacity(3);
    commands.add_command(Call::new(&REWRITE, [key]).full());
    commands.cmd("WAIT").arg(wanted).arg(patience.as_millis() as u64);
    if run.is_some() {
        commands.cmd("INFO").arg("server");
    }
    let mut anew = false;
    let (connection, mut replies) = loop {
        let mut connection = primary.exclusive(key, anew, limit.max(primary.limit() * CROWD)).await.map_err(unasked)?;
        let replies = tokio::select! {
            replies = connection.run_all(&commands) => replies,
            never = remind(primary, key, patience) => match never {},
        };
        match replies {
            Ok(replies) => break (connection, replies),
            // It may have broken while nobody used it.
            Err(_) if connection.is_broken() && !anew => anew = true,
            Err(failure) => return Err(unasked(failure)),
        }
    };
    if run.is_some() && run != replies.pop().map(Run::read) {
        return Err(BackendError::outcome_unknown("the primary changed"));
    }
    let have = match &replies[..] {
        [Value::ServerError(error), _] | [_, Value::ServerError(error)] => {
            return Err(unasked(classify(&error.clone().into())));
        }
        [Value::Int(1), Value::Int(have)] => *have,
        _ => return Err(BackendError::outcome_unknown("the primary no longer has it")),
    };
    if have < i64::from(wanted) {
        // Not given back: it may lead to where the primary was before.
        return Err(BackendError::outcome_unknown(format!("only {have} of {wanted} replicas have it")));
    }
    connection.give_back();
    Ok(())
}

fn unasked(failure: BackendError) -> BackendError {
    BackendError { cause: format!("replication was not confirmed: {}", failure.cause), ..failure }
}

/// A server that has nothing else to do looks only ten times a second whether a WAIT is over. Any command makes it look.
async fn remind(primary: &dyn Link, key: &str, patience: Duration) -> Infallible {
    tokio::time::sleep(patience + Duration::from_millis(2)).await;
    let _ = primary.run(Arc::new(Call::command("EXISTS", &[key], vec![]))).await;
    std::future::pending().await
}
