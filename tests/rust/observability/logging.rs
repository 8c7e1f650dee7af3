//! Log events and `tracing` spans.

use crate::support::locks::hold;
use crate::support::{HANG_LIMIT, client_of};
use quorlock::blocking::Client;
use quorlock::log;
use quorlock_tests::{Server, events, in_subprocess};
use std::fmt::Debug;
use std::sync::mpsc;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Formats spans, or else events, as `tracing-subscriber` does: every value with `Debug`.
struct Lines {
    of_spans: bool,
    sender: mpsc::Sender<String>,
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_span() == self.of_spans
    }
    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.sender.send(format!("{} {}", span.metadata().name(), span.values())).unwrap();
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| line += &format!(" {field}={value:?}"));
        let _ = self.sender.send(line);
    }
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
        let _lease = tracing::subscriber::with_default(Lines { of_spans: true, sender }, || {
            Client::new(url)?.lock("job").acquire()
        })
        .unwrap();
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [r#"quorlock.acquire {quorlock.name: "job"}"#]);
    });
}

const FORGING_NAME: &str = "a\nERROR forged\x1b[2J";

#[test]
fn a_name_is_escaped_for_a_subscriber() {
    in_subprocess(|url| {
        let (sender, lines) = mpsc::channel();
        tracing::subscriber::set_global_default(Lines { of_spans: false, sender }).unwrap();
        let client = Client::new(url).unwrap();
        let lease = hold(&client, FORGING_NAME);
        client.break_lock(FORGING_NAME).unwrap();
        lease.confirm().unwrap_err();
        loop {
            let line = lines.recv_timeout(HANG_LIMIT).unwrap();
            assert!(!line.contains(char::is_control), "{line:?}");
            if line.contains("lease lost") {
                return assert!(line.contains(&format!("name={FORGING_NAME:?}")), "{line}");
            }
        }
    });
}

#[test]
fn a_key_that_the_server_quotes_is_escaped_in_an_error() {
    let server = Server::start();
    server.cmd(&["RPUSH", &format!("lock:{{{FORGING_NAME}}}"), "item"]);
    let error = Client::new(server.url()).unwrap().lock(FORGING_NAME).try_acquire().unwrap_err().to_string();
    assert!(error.contains("forged") && !error.contains(char::is_control), "{error:?}");
}
