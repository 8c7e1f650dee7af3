//! What a subscriber of `tracing` sees of an acquire.

use quorlock::blocking::Client;
use quorlock_tests::apart;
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
fn an_acquire_is_a_span_on_the_thread_of_its_caller() {
    apart(|url| {
        let (tell, told) = mpsc::channel();
        let _lease =
            tracing::subscriber::with_default(Spans(tell), || Client::new(url)?.lock("job").acquire()).unwrap();
        assert_eq!(told.try_iter().collect::<Vec<_>>(), [r#"quorlock.acquire {quorlock.name: "job"}"#]);
    });
}
