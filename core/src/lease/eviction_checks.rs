//! Keeps a client's locks among the most recently used keys of a server that evicts, and notifies the holder of one that is gone.

use super::client_state::ClientState;
use super::holding::machine::Event;
use crate::backend::request::Grant;
use std::sync::Arc;
use std::time::Duration;

/// At most this many locks are checked together, so that other calls do not wait behind them.
const BATCH: usize = 50;
/// This makes it 1000 checks a second.
const PAUSE: Duration = Duration::from_millis(50);

/// Checks each lock once. `recreate_on` is the index of a server on which a check does not mark the keys as used.
pub(super) async fn check_all(client: Arc<ClientState>, recreate_on: Option<usize>) {
    // Each node of a cluster may ask for this.
    let _one_at_a_time = client.eviction_checks.lock().await;
    let recreate = |grant: Grant<'_>| {
        let server = recreate_on.and_then(|server| client.backends[server].reconciliation());
        server.inspect(|server| server.recreate(grant));
    };
    client.plain_watches.check(&client).await;
    let leases: Vec<_> = client.leases_where(|lock| lock.held()).iter().map(Arc::downgrade).collect();
    for (number, lock) in leases.iter().enumerate() {
        if number > 0 && number % BATCH == 0 {
            tokio::time::sleep(PAUSE).await;
        }
        if let Some(lock) = lock.upgrade() {
            recreate(lock.grant());
            lock.handle(Event::Recheck);
        }
    }
}
