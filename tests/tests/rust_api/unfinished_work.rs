//! A body that returns its work instead of doing it causes one warning.

use quorlock::blocking::Client;
use quorlock_tests::events;
use std::any::type_name;
use std::pin::Pin;

fn warnings<T>(_output: &T) -> usize {
    events("output", type_name::<T>()).len()
}

#[test]
fn a_future_or_a_lazy_iterator_is_reported_once_and_a_value_is_not() {
    async fn pay() {}

    // This starts the recording.
    warnings(&());
    let client = Client::new("memory://unfinished-work").unwrap();
    let lock = client.lock("a");
    for _ in 0..2 {
        assert_eq!(warnings(&lock.run(|_| async {}).unwrap()), 1);
        assert_eq!(warnings(&lock.run(|_| pay()).unwrap()), 1);
        assert_eq!(warnings(&lock.run(|_| Box::pin(pay()) as Pin<Box<dyn Future<Output = ()>>>).unwrap()), 1);
        assert_eq!(warnings(&lock.run(|_| (0..3).map(|n| n + 1)).unwrap()), 1);
    }
    let receipt = lock.run(|_| {
        struct Receipt;
        vec![Receipt]
    });
    assert_eq!(warnings(&receipt.unwrap()), 0);
}
