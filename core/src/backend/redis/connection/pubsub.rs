//! Subscribes to the waiters' channels on the connection that carries the commands, so that messages and replies keep their order.

use super::pushes::{Delivery, PROBE, Pushes, SENDS_ARRAYS};
use crate::backend::redis::errors::classify;
use crate::backend::subscriptions::{SubscriptionState, Subscriptions};
use futures_util::future::{join, try_join_all};
use redis::aio::MultiplexedConnection;
use redis::{ProtocolVersion, RedisError, Value};
use std::time::Duration;
use tokio::time::{sleep_until, timeout};

/// How long after it is published the probe message may arrive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Subscriptions {
    /// Subscribes and unsubscribes on one connection, until it breaks or this is dropped.
    pub(crate) async fn serve(
        &self,
        connection: &MultiplexedConnection,
        protocol: ProtocolVersion,
        generation: u64,
        pushes: &Pushes,
    ) {
        loop {
            let (wanted, idle, next) = self.pending_changes();
            let subscriptions = wanted.iter().map(|name| async move {
                let state = match protocol {
                    ProtocolVersion::RESP2 => SubscriptionState::Refused("the server does not support RESP3".into()),
                    _ => self.subscribe_and_probe(connection, name, generation, pushes).await?,
                };
                self.set_state(name, state);
                Ok::<_, RedisError>(())
            });
            if try_join_all(subscriptions).await.is_err() {
                return;
            }
            if !idle.is_empty() && connection.clone().unsubscribe(&idle).await.is_err() {
                return;
            }
            tokio::select! {
                () = self.changed.notified() => {}
                () = sleep_until(next) => {}
            }
        }
    }

    /// Subscribes, and checks with a probe that messages arrive, unless one has arrived before. Fails if the connection breaks.
    async fn subscribe_and_probe(
        &self,
        connection: &MultiplexedConnection,
        name: &str,
        generation: u64,
        pushes: &Pushes,
    ) -> Result<SubscriptionState, RedisError> {
        let is_untested = match pushes.delivery() {
            Delivery::Arrays => return Ok(SubscriptionState::Refused(SENDS_ARRAYS.to_owned())),
            delivery => delivery == Delivery::Untested,
        };
        pushes.watch_channel(name);
        let (mut subscriber, mut publisher) = (connection.clone(), connection.clone());
        let probe = async {
            if !is_untested {
                return Ok(Value::Nil);
            }
            publisher.send_packed_command(redis::cmd("PUBLISH").arg(name).arg(PROBE)).await
        };
        match join(subscriber.subscribe(name), probe).await {
            (Err(error), _) if error.code().is_some() => return Ok(SubscriptionState::Refused(classify(&error).cause)),
            (Err(error), _) | (_, Err(error)) => return Err(error),
            (Ok(()), Ok(Value::Int(_))) => {
                if timeout(PROBE_TIMEOUT, pushes.wait_for_push()).await.is_err() {
                    let cause = "the server accepts the subscription but delivers no messages";
                    self.set_state(name, SubscriptionState::Refused(cause.to_owned()));
                    pushes.wait_for_push().await;
                }
            }
            // There was no probe, or this user may not publish. Other users' scripts may still wake it.
            (Ok(()), Ok(_)) => {}
        }
        Ok(SubscriptionState::Confirmed(generation))
    }
}
