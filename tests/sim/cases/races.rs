//! Orders of events that the random runs reach only once in thousands of seeds.

use crate::support::*;
use quorlock::{ErrorKind, LockOptions};
use quorlock_sim::case::*;

#[test]
fn a_paused_waiter_takes_no_old_handoff_for_a_new_one_after_the_clock_was_set_back() {
    for step in [18_900, 19_500, 40_000] {
        case(Single, async || {
            let (paused, other, (_holder, held)) = (client().await, client().await, holder().await);
            let (first, second) = (queue_up(&paused).await, queue_up(&other).await);
            // Its next check reaches the server only after the clock was set.
            paused.partition(secs(20));
            advance(ms(1100)).await;
            paused.pause(secs(19));
            drop(held);
            let lease = second.await.unwrap();
            server(0).step_clock_back(ms(step));
            advance(secs(25)).await;
            assert!(lease.held() && !first.is_finished(), "two holders");
        });
    }
}

#[test]
fn a_late_handoff_notification_does_not_free_an_abandoned_lock() {
    case(Quorum(3), async || {
        let (client, (_holder, held)) = (client().await, holder().await);
        let waiter = queue_up(&client).await;
        client.partition_from(server(2), ms(200));
        drop(held);
        waiter.await.unwrap().abandon();
        advance(ms(500)).await;
        assert!(servers().all(|server| server.has("lock:{a}")), "freed early");
    });
}

#[test]
fn a_multi_lock_starts_again_if_a_larger_fence_was_issued_while_it_waited() {
    case(Single, async || {
        let client = client().await;
        let held = client.lock("b").acquire().await.unwrap();
        let waiter = client.spawn(client.lock_all(["a", "b"], LockOptions::default()).unwrap().acquire());
        advance(ms(50)).await;
        let larger = held.fence() + 400_000;
        server(0).run(&format!("SET lock:{{a}}:fence {larger} PX 60000"));
        drop(held);
        assert!(waiter.await.unwrap().fence() > larger, "stale fence");
    });
}

#[test]
fn a_multi_lock_whose_first_lock_uses_up_the_wait_does_not_blame_the_server() {
    for released_at in 988..1000 {
        case(Single, async || {
            let (client, (_holder, held)) = (client().await, holder().await);
            let lock = client.lock_all(["a", "b"], LockOptions::default()).unwrap().wait(secs(1));
            let waiter = client.spawn(lock.acquire());
            advance(ms(released_at)).await;
            drop(held);
            assert!(waiter.await.err().is_none_or(|error| error.kind() == ErrorKind::Busy), "unexpected error");
        });
    }
}

#[test]
fn an_adoption_removes_the_exported_token_from_the_queue_of_a_minority() {
    case(Quorum(3), async || {
        let (exporter, adopter) = (client().await, client().await);
        server(2).run("SET lock:{a} another PX 60000");
        let lease = exporter.lock("a").acquire().await.unwrap();
        until(|| server(2).has("lock:{a}:queue")).await;
        let _adopted = adopter.adopt(&lease.export().await.unwrap()).await.unwrap();
        advance(ms(20)).await;
        assert!(!server(2).has("lock:{a}:queue"), "leaked key");
    });
}

#[test]
fn a_holder_replaces_its_predecessor_from_a_snapshot() {
    case(Single, async || {
        let (client, (predecessor, held)) = (client().await, holder().await);
        advance(secs(2)).await;
        server(0).stall_copies(secs(5));
        held.release().await.unwrap();
        predecessor.kill();
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).restart_from_snapshot();
        advance(secs(40)).await;
        assert!(lease.held(), "not restored");
    });
}
