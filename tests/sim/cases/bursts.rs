//! Renewals, claims and releases do not wait behind a burst of other calls. The client is 100 ms away, so it completes 5,120 calls a second.

use crate::support::*;
use quorlock::Lease;
use quorlock_sim::case::*;

/// Returns a distant client, with a lease of 1 s.
async fn distant_holder() -> (Process, Lease) {
    let client = client().await;
    let lease = client.lock("b").ttl(secs(1)).acquire().await.unwrap();
    client.inspect("b").await.unwrap();
    set_distance(&client, ms(50));
    (client, lease)
}

fn start_reads(client: &Process, count: usize) {
    for _ in 0..count {
        let reader = quorlock::Client::clone(client);
        drop(client.spawn(async move { reader.inspect("other").await }));
    }
}

#[test]
fn a_burst_of_reads_delays_no_renewal_claim_or_release() {
    case(Single, async || {
        let ((_holder, held), (client, short)) = (holder_by_claim().await, distant_holder().await);
        let next = queue_up(&client).await;
        advance(ms(200)).await;
        start_reads(&client, 8_000);
        advance(ms(1)).await;
        drop(held);
        let handed = takes(150..=155, next).await.unwrap();
        takes(100..=102, release(&handed)).await;
        advance(secs(2)).await;
        assert!(short.held());
    });
}

#[test]
fn a_release_follows_an_earlier_write() {
    case(Single, async || {
        let (client, lease) = distant_holder().await;
        start_reads(&client, 2_000);
        let atomic = client.atomic();
        let _write =
            client.spawn(async move { atomic.compare_and_set("stock", None, Some(b"1".as_slice()), None).await });
        advance(ms(1)).await;
        let is_written_first = async {
            until(|| !server(0).has("lock:{b}")).await;
            assert!(server(0).has("stock"));
        };
        tokio::join!(release(&lease), is_written_first);
    });
}

#[test]
fn a_burst_of_releases_delays_no_renewal() {
    case(Single, async || {
        let (client, short) = distant_holder().await;
        short.extend(None).await.unwrap();
        let batch = (0..2_000).map(|n| client.lock(format!("item/{n}")).acquire());
        for lease in futures_util::future::try_join_all(batch).await.unwrap() {
            drop(client.spawn(async move { release(&lease).await }));
        }
        advance(ms(1)).await;
        takes(100..=200, short.extend(None)).await.unwrap();
    });
}
