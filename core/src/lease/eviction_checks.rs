//! Keeps a client's locks among the most recently used keys of a server that evicts, and notifies the holder of one that is gone.

use super::client_state::ClientState;
use super::holding::machine::Event;
use crate::backend::request::Grant;
use futures_util::future::join_all;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// At most this many locks are checked together, so that other calls do not wait behind them. A multi-lock is not split.
const BATCH: usize = 50;
const TIME_PER_CHECK: Duration = Duration::from_millis(1);

/// Checks each lock once. `recreate_on` is the index of a server on which a check does not mark the keys as used.
pub(super) async fn check_all(client: Arc<ClientState>, recreate_on: Option<usize>) {
    // Each node of a cluster may ask for this.
    let _one_at_a_time = client.eviction_checks.lock().await;
    let recreate = |grant: Grant<'_>| {
        let server = recreate_on.and_then(|server| client.backends[server].reconciliation());
        server.inspect(|server| server.recreate(grant));
    };
    let leases: Vec<_> = client.leases_where(|lock| lock.held()).iter().map(Arc::downgrade).collect();
    let mut checks = 0;
    for lease in &leases {
        if let Some(lock) = Weak::upgrade(lease) {
            (0..lock.name_count()).for_each(|index| recreate(lock.grant_at(index)));
            lock.handle(Event::Recheck);
            checks += lock.name_count();
        }
        if checks >= BATCH {
            pause_after(std::mem::take(&mut checks)).await;
        }
    }
    if checks > 0 {
        pause_after(checks).await;
    }
    let watches = &client.plain_watches;
    for batch in watches.ids().chunks(BATCH) {
        batch.iter().for_each(|id| watches.with_grant(id, recreate));
        let checks = join_all(batch.iter().map(|id| watches.check_one(&client, id, Duration::ZERO)));
        tokio::join!(checks, pause_after(batch.len()));
    }
}

async fn pause_after(checks: usize) {
    tokio::time::sleep(TIME_PER_CHECK * checks as u32).await;
}
