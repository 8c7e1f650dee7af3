//! Log events and `tracing` spans.

use crate::support::client_of;
use crate::support::locks::hold;
use quorlock::blocking::Client;
use quorlock::log;
use quorlock_tests::{Server, events, in_subprocess};
use std::sync::mpsc;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

struct Spans(mpsc::Sender<String>);

impl Subscriber for Spans {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_span()
    }
    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.send(format!("{} {}", span.metadata().name(), span.values())).unwrap();
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn acquire_release_break_and_loss_are_logged() {
    assert!(events("name", "evented").is_empty());
    let server = Server::start();
    let client = client_of(std::slice::from_ref(&server));
    assert!(hold(&client, "evented").release().unwrap());
    let lease = hold(&client, "evented");
    let broken = client.break_lock("evented").unwrap();
    lease.confirm().unwrap_err();

    let (ends, events): (Vec<_>, Vec<_>) =
        events("name", "evented").into_iter().partition(|event| event.message == "ended");
    let ends = ends.iter().flat_map(|event| &event.fields).filter(|field| field.0 == "end");
    assert_eq!(ends.map(|field| field.1.as_str()).collect::<Vec<_>>(), ["released", "taken"]);
    let logged: Vec<_> = events.iter().map(|event| (event.level, event.message.as_str())).collect();
    use log::Level::{Debug, Warn};
    assert_eq!(
        logged,
        [(Debug, "acquired"), (Debug, "released"), (Debug, "acquired"), (Warn, "lock broken"), (Warn, "lease lost")]
    );
    let field = |i: usize, key| events[i].fields.iter().find(|field| field.0 == key).map(|field| field.1.clone());
    let number = |i, key| field(i, key).unwrap().parse::<u64>().unwrap();
    assert!(number(0, "waited_ms") < 5000 && number(1, "held_ms") < 5000);
    assert_eq!((number(2, "fence"), number(3, "fence")), (lease.fence(), broken));
}

#[test]
fn an_acquire_is_a_span_on_the_callers_thread() {
    in_subprocess(|url| {
        let (sender, receiver) = mpsc::channel();
        let _lease =
            tracing::subscriber::with_default(Spans(sender), || Client::new(url)?.lock("job").acquire()).unwrap();
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [r#"quorlock.acquire {quorlock.name: "job"}"#]);
    });
}
