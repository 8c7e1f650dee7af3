//! A subscriber or a loss callback that blocks stops neither renewals nor the lost signal.

use quorlock::LostReason;
use quorlock::blocking::Client;
use quorlock::log::{Level, set_hook};
use quorlock_tests::{Server, eventually, in_subprocess, ms, options_for_ttl};
use std::sync::{Arc, Mutex, RwLock, mpsc};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Blocks in every event while the test holds the gate's write lock.
struct Gated(Arc<RwLock<()>>, mpsc::Sender<String>);

impl Subscriber for Gated {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
    }
    fn event(&self, event: &Event<'_>) {
        drop(self.0.read());
        let _ = self.1.send(format!("{event:?}"));
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn a_blocked_subscriber_stops_neither_renewals_nor_the_lost_signal() {
    in_subprocess(|url| {
        let (gate, (log, logged)) = (Arc::new(RwLock::new(())), mpsc::channel());
        let blocked = gate.write().unwrap();
        tracing::subscriber::set_global_default(Gated(gate.clone(), log)).unwrap();
        let client = Client::with_options(url, options_for_ttl(ms(1500))).unwrap();
        let renewed = client.lock("renewed").ttl(ms(1500)).acquire().unwrap();
        let expiring = client.lock("expiring").ttl(ms(2000)).renew(false).acquire().unwrap();
        let (sender, receiver) = mpsc::channel();
        expiring.as_async().on_lost(Some(Box::new(move |reason| sender.send(reason).unwrap())));
        assert_eq!(receiver.recv_timeout(ms(10_000)), Ok(LostReason::Expired));
        renewed.confirm().unwrap();

        drop(blocked);
        let lost =
            std::iter::from_fn(|| logged.recv_timeout(ms(10_000)).ok()).find(|event| event.contains("lease lost"));
        assert!(
            lost.is_some_and(|event| event.contains(r#"name: "expiring""#) && event.contains(r#"reason: "expired""#))
        );
    });
}

#[test]
fn a_full_log_queue_drops_debug_events_and_counts_them() {
    in_subprocess(|_| {
        static GATE: RwLock<()> = RwLock::new(());
        static LOGGED: Mutex<Vec<String>> = Mutex::new(Vec::new());
        let blocked = GATE.write().unwrap();
        let hook = |event: &quorlock::log::Event| {
            drop(GATE.read());
            LOGGED.lock().unwrap().push(event.to_string());
        };
        set_hook(Level::Debug, Some(Box::new(hook)));
        let client = Client::with_options("memory://log", options_for_ttl(ms(2000))).unwrap();
        // Three events each.
        for _ in 0..3000 {
            client.lock("a").acquire().unwrap().release().unwrap();
        }
        client.lock("a").acquire().unwrap().as_async().abandon();

        drop(blocked);
        let has = |text| LOGGED.lock().unwrap().iter().any(|line| line.contains(text));
        eventually("the warning arrives", || has("dropped without release"));
        assert!(has("log events were dropped") && LOGGED.lock().unwrap().len() < 9000);
    });
}

#[test]
fn blocked_loss_callbacks_delay_neither_renewals_nor_each_other() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(1500))).unwrap();
    let renewed = client.lock("renewed").ttl(ms(1500)).acquire().unwrap();
    let (gate, (sender, receiver)) = (Arc::new(RwLock::new(())), mpsc::channel());
    let expiring: Vec<_> = [1500, 1500, 1500, 3000]
        .into_iter()
        .enumerate()
        .map(|(i, ttl)| client.lock(i.to_string()).ttl(ms(ttl)).renew(false).acquire().unwrap())
        .collect();
    // Declared after the leases, whose drop waits for their callbacks.
    let _blocked = gate.write().unwrap();
    for lease in &expiring {
        let (gate, sender) = (gate.clone(), sender.clone());
        lease.as_async().on_lost(Some(Box::new(move |reason| {
            sender.send(reason).unwrap();
            drop(gate.read());
        })));
    }
    for _ in &expiring {
        assert_eq!(receiver.recv_timeout(ms(10_000)), Ok(LostReason::Expired));
    }
    renewed.confirm().unwrap();
}
