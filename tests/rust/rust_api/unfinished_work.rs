//! A body that returns its work instead of doing it is refused before it runs.

use quorlock::blocking::Client;
use quorlock::{ErrorKind, Result};
use std::pin::Pin;

#[track_caller]
fn assert_refused<T>(result: Result<T>) {
    let error = result.err().expect("an error");
    assert!(error.kind() == ErrorKind::Invalid && error.message().contains("unfinished work"), "{error}");
}

#[test]
fn a_future_or_a_lazy_iterator_is_refused_and_a_value_is_not() {
    async fn pay() {}

    let client = Client::new("memory://unfinished-work").unwrap();
    let lock = client.lock("a");
    assert_refused(lock.run(|_| async {}));
    assert_refused(lock.run(|_| pay()));
    assert_refused(lock.run(|_| Box::pin(pay()) as Pin<Box<dyn Future<Output = ()>>>));
    assert_refused(lock.run(|_| (0..3).map(|n| n + 1)));
    assert_refused(client.election("a", Default::default()).unwrap().run(|_| pay()));
    assert_refused(client.scheduled("a").cron("* * * * *").build().unwrap().run(|_, _| Ok(pay())));
    assert_refused(client.atomic().transaction(["a"], Default::default(), |_| Ok(pay())));
    let asynchronous = quorlock::Client::new("memory://unfinished-work").unwrap();
    assert_refused(quorlock_tests::run(asynchronous.lock("a").run(async |_| pay())));
    assert_eq!((client.stats().acquired, asynchronous.stats().acquired), (0, 0));

    struct FollowUp(Pin<Box<dyn Future<Output = ()>>>);
    drop(lock.run(|_| FollowUp(Box::pin(pay()))).unwrap().0);
    assert_eq!(lock.run(|_| std::future::ready(1)).unwrap().into_inner(), 1);
    lock.run(|_| {
        struct Receipt;
        vec![Receipt]
    })
    .unwrap();
}
