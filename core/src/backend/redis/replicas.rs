//! Implements `confirm_replicas`: a lock counts only when enough replicas have it.
//!
//! Replication is asynchronous, so a failover loses the writes that no replica has received. A reply that grants or extends a lock is
//! therefore passed on only after WAIT. If WAIT fails, the call fails with an unknown outcome, and is undone like any other such call.
//!
//! WAIT runs on a dedicated connection, because on the shared one a slow replica would block every later call. It covers only the writes
//! of its own connection, so a no-op write precedes it. After a failover, the dedicated connection may lead to the new primary, whose
//! replicas prove nothing about a grant by the old one. So the server's run ID is compared too.

use super::errors::classify;
use super::info::RunId;
use super::link::Link;
use super::reply::Reply;
use super::script::{CONFIRM_REPLICAS, Call};
use crate::backend::reply::Response;
use crate::error::backend::BackendError;
use crate::net::adaptive_timeout::SINGLE_SERVER_TIMEOUT;
use crate::options::ClientSettings;
use redis::{Pipeline, Value};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The fraction of a call's timeout that the replicas may use. The rest is for the reply.
const WAIT_FRACTION: f64 = 0.8;
/// How long a confirmation may wait for a pooled connection when very many are in flight, in call timeouts.
const POOL_WAIT_FACTOR: u32 = 10;

/// Runs `call`. If it grants a lock, also waits for the replicas.
pub(super) fn run_confirmed(primary: Arc<dyn Link>, call: Arc<Call>, settings: &ClientSettings) -> Response<Reply> {
    let (required, is_default_timeout) = (settings.confirm_replicas, settings.waits_out_stalls());
    Box::pin(async move {
        let reply = primary.run(call.clone()).await?;
        if let Some(key) = call.granted_key().filter(|_| reply.is_grant()) {
            // The primary's round trip says nothing about how far away its replicas are.
            let min_timeout = if is_default_timeout {
                SINGLE_SERVER_TIMEOUT.min(call.new_lease_ttl.unwrap_or(SINGLE_SERVER_TIMEOUT))
            } else {
                Duration::ZERO
            };
            confirm(&*primary, key, reply.run_id, required, primary.timeout().max(min_timeout)).await.map_err(
                |error| {
                    let may_help = is_default_timeout && !error.permanent;
                    let advice = if may_help { "; if replicas are slow or far away, raise server_timeout" } else { "" };
                    BackendError {
                        cause: format!("granted, but {}{advice}", error.cause),
                        maybe_applied: true,
                        ..error
                    }
                },
            )?;
        }
        Ok(reply)
    })
}

/// Waits until `required` replicas have everything that the primary has written. The server with `run_id` has just written `key`.
async fn confirm(
    primary: &dyn Link,
    key: &str,
    run_id: Option<RunId>,
    required: u32,
    timeout: Duration,
) -> Result<(), BackendError> {
    let wait_timeout = timeout.mul_f64(WAIT_FRACTION).max(Duration::from_millis(1));
    let mut commands = Pipeline::with_capacity(3);
    commands.add_command(Call::new(&CONFIRM_REPLICAS, [key]).with_source());
    commands.cmd("WAIT").arg(required).arg(wait_timeout.as_millis() as u64);
    if run_id.is_some() {
        commands.cmd("INFO").arg("server");
    }
    let mut fresh = false;
    let (connection, mut replies) = loop {
        let pool_wait = timeout.max(primary.timeout() * POOL_WAIT_FACTOR);
        let mut connection = primary.dedicated_connection(key, fresh, pool_wait).await.map_err(unconfirmed)?;
        let replies = tokio::select! {
            replies = connection.run_pipeline(&commands) => replies,
            never = wake_server(primary, key, wait_timeout) => match never {},
        };
        match replies {
            Ok(replies) => break (connection, replies),
            // The connection may have broken while it was idle.
            Err(_) if connection.is_broken() && !fresh => fresh = true,
            Err(error) => return Err(unconfirmed(error)),
        }
    };
    if run_id.is_some() && run_id != replies.pop().map(RunId::from_reply) {
        return Err(BackendError::outcome_unknown("the primary changed"));
    }
    let confirmed = match &replies[..] {
        [Value::ServerError(error), _] | [_, Value::ServerError(error)] => {
            return Err(unconfirmed(classify(&error.clone().into())));
        }
        [Value::Int(1), Value::Int(confirmed)] => *confirmed,
        _ => return Err(BackendError::outcome_unknown("the primary no longer has it")),
    };
    if confirmed < i64::from(required) {
        // The connection is not returned to the pool, because it may lead to a former primary.
        return Err(BackendError::outcome_unknown(format!("only {confirmed} of {required} replicas have it")));
    }
    connection.return_to_pool();
    Ok(())
}

fn unconfirmed(error: BackendError) -> BackendError {
    BackendError { cause: format!("replication was not confirmed: {}", error.cause), ..error }
}

/// Sends a command just after WAIT should time out. An idle server checks that only ten times a second, but any command makes it check.
async fn wake_server(primary: &dyn Link, key: &str, wait_timeout: Duration) -> Infallible {
    tokio::time::sleep(wait_timeout + Duration::from_millis(2)).await;
    let _ = primary.run(Arc::new(Call::command("EXISTS", &[key]))).await;
    std::future::pending().await
}
