//! Callers on their own tokio runtimes, which read replies on their own threads. Nothing may depend on such a runtime
//! making progress.

use crate::support::async_client;
use quorlock::Client;
use quorlock_tests::{Server, eventually, in_subprocess, leftover_keys, ms, options_for_ttl, queue_length};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

fn runtime() -> Runtime {
    attached(Builder::new_current_thread().enable_all().build().unwrap())
}

fn attached(runtime: Runtime) -> Runtime {
    runtime.block_on(async { quorlock::attach_runtime() });
    runtime
}

async fn busy(client: &Client) {
    for _ in 0..10 {
        assert!(client.lock("busy").acquire().await.unwrap().release().await.unwrap());
    }
}

/// Asserts that `work` leaks no key, thread or file descriptor.
fn assert_no_leaks(work: impl FnOnce(&Server, &Client)) {
    in_subprocess(|_| {
        let server = Server::start();
        assert_client_leaks_nothing(&server, &async_client(server.url()), work);
    });
}

fn assert_client_leaks_nothing(server: &Server, client: &Client, work: impl FnOnce(&Server, &Client)) {
    runtime().block_on(busy(client));
    // That runtime's descriptors stay open while quorlock's thread is still waking it. This one has none.
    Builder::new_current_thread().build().unwrap().block_on(busy(client));
    let now = || {
        (
            leftover_keys(server),
            ["task", "fd"].map(|what| std::fs::read_dir(format!("/proc/self/{what}")).unwrap().count()),
        )
    };
    let before = now();
    work(server, client);
    eventually("nothing has leaked", || now() == before);
}

#[test]
fn a_thousand_tasks_on_several_threads_leak_nothing() {
    assert_no_leaks(|_, client| {
        let inside: Arc<[AtomicUsize; 20]> = Arc::default();
        let task = |i: usize| {
            let (lock, inside) = (client.lock(format!("n{}", i % 20)).wait(ms(60_000)), inside.clone());
            async move {
                let lease = lock.acquire().await.unwrap();
                assert_eq!(inside[i % 20].fetch_add(1, Ordering::SeqCst), 0);
                tokio::task::yield_now().await;
                inside[i % 20].fetch_sub(1, Ordering::SeqCst);
                assert!(lease.release().await.unwrap());
            }
        };
        let runtime = attached(Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap());
        runtime.block_on(async { (0..1000).map(task).collect::<JoinSet<_>>().join_all().await });
    });
}

#[test]
fn dropping_a_runtime_with_requests_in_flight_leaks_nothing() {
    in_subprocess(|_| {
        let server = Server::start();
        let proxy = server.proxy();
        assert_client_leaks_nothing(&server, &async_client(proxy.url()), |server, client| {
            runtime().block_on(async {
                busy(client).await;
                server.freeze();
                for i in 0..50 {
                    let before = proxy.requests();
                    tokio::spawn(client.lock(format!("n{i}")).acquire());
                    // A request that is cancelled before it is written is never sent.
                    while proxy.requests() == before {
                        tokio::task::yield_now().await;
                    }
                }
            });
            server.thaw();
            eventually("all were granted", || server.keys("lock:{n*:fence").len() == 50);
        });
    });
}

#[test]
fn a_hundred_consecutive_runtimes_leak_nothing() {
    assert_no_leaks(|_, client| {
        (0..100).for_each(|_| runtime().block_on(busy(client)));
    });
}

#[test]
fn more_runtimes_than_can_be_attached_leak_nothing() {
    assert_no_leaks(|server, first| {
        let all: Vec<_> = (0..110).map(|_| runtime()).inspect(|runtime| runtime.block_on(busy(first))).collect();
        all[0].block_on(busy(&async_client(server.url())));
    });
}

#[test]
fn a_runtime_without_io_works_and_triggers_no_panic_hook() {
    in_subprocess(|url| {
        static PANICS: AtomicUsize = AtomicUsize::new(0);
        std::panic::set_hook(Box::new(|_| _ = PANICS.fetch_add(1, Ordering::SeqCst)));
        Builder::new_current_thread().build().unwrap().block_on(busy(&async_client(url)));
        assert_eq!(PANICS.load(Ordering::SeqCst), 0);
        assert!(std::panic::catch_unwind(|| panic!("the program's own")).is_err());
        assert_eq!(PANICS.load(Ordering::SeqCst), 1, "the hook is still there");
    });
}

#[test]
fn only_an_attached_runtime_gets_a_task() {
    in_subprocess(|url| {
        assert!(!quorlock::attach_runtime(), "there is no runtime");
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(busy(&async_client(url)));
        assert_eq!(runtime.metrics().num_alive_tasks(), 0);
        let attached = runtime.block_on(async { quorlock::attach_runtime() && quorlock::attach_runtime() });
        assert_eq!(attached, cfg!(not(quorlock_portable)));
        assert_eq!(runtime.metrics().num_alive_tasks(), usize::from(attached));
    });
}

#[test]
fn handoffs_continue_while_an_attached_runtime_is_blocked() {
    in_subprocess(|_| {
        let server = Server::start();
        let client = async_client(server.url());
        runtime().block_on(async {
            let first = client.lock("a").acquire().await.unwrap();
            let next = tokio::spawn(client.lock("a").ttl(ms(60_000)).acquire());
            busy(&client).await;
            eventually("it waits", || queue_length(&server, "a") == 1);
            busy(&client).await;
            // The second call in one poll is deferred to the runtime's next turn, which never comes.
            let (mut one, mut two) = (Box::pin(client.inspect("a")), Box::pin(first.release()));
            let _ = (futures_util::poll!(&mut one), futures_util::poll!(&mut two));
            eventually("the lock is handed off and claimed", || {
                client.stats().waiting == 0 && server.pttl("lock:{a}") > 30_000
            });
            assert!(next.await.unwrap().unwrap().held());
        });
    });
}

#[test]
fn a_loss_callback_always_runs_on_a_library_thread() {
    in_subprocess(|url| {
        let (client, (sender, receiver)) = (async_client(url), mpsc::channel());
        runtime().block_on(async {
            busy(&client).await;
            let lease = client.lock("a").acquire().await.unwrap();
            lease.on_lost(Some(Box::new(move |_| sender.send(std::thread::current()).unwrap())));
            client.close(ms(0)).await.unwrap();
            assert_eq!(receiver.recv_timeout(ms(20_000)).unwrap().name(), Some("quorlock"));
        });
    });
}

/// On macOS, `thread::park` would crash a forked child. It would also swallow a wake-up that is meant for the caller.
#[test]
fn a_blocking_call_does_not_park_the_callers_thread() {
    let server = Server::start();
    let client = quorlock::blocking::Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let _held = client.lock("a").acquire().unwrap();
    std::thread::current().unpark();
    assert_eq!(client.lock("a").wait(ms(200)).acquire().unwrap_err().kind(), quorlock::ErrorKind::Busy);
    let parked_at = std::time::Instant::now();
    std::thread::park_timeout(ms(10_000));
    assert!(parked_at.elapsed() < ms(10_000), "the call has consumed the wake-up");
}
