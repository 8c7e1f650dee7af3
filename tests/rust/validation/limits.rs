//! Oversized inputs are refused immediately, with a short message.

use quorlock::atomic::{Kind, TransactionOptions};
use quorlock::limits::{
    MAX_ARGUMENTS, MAX_HOSTS, MAX_KEY_BYTES, MAX_KEYS, MAX_QUEUED_COMMANDS, MAX_URL_BYTES, MAX_URLS, MAX_VALUE_BYTES,
    MAX_WATCHED_KEYS,
};
use quorlock::{Client, ClientOptions, Error, ErrorKind, LockOptions};
use quorlock_tests::{Server, ms, options_for_ttl, run};

#[track_caller]
fn assert_refused(error: Error, start: &str) {
    let text = error.to_string();
    assert!(error.kind() == ErrorKind::Invalid && text.starts_with(start), "{text}");
    assert!(text.len() < 400 && !text.contains('\n'), "{} bytes", text.len());
}

fn names() -> impl Iterator<Item = String> {
    (0_u64..).map(|number| number.to_string())
}

#[test]
fn too_many_names_keys_or_urls_are_refused() {
    let client = Client::new("memory://input-limits").unwrap();
    assert_refused(client.lock_all(names(), LockOptions::default()).unwrap_err(), "names = more than 1000 ");
    let options = TransactionOptions::default();
    assert_refused(client.atomic().begin(names(), options).unwrap_err(), "keys = more than 2500 ");
    client.atomic().begin(names().take(MAX_WATCHED_KEYS), options).unwrap();
    // A quadratic duplicate check would take minutes.
    for (count, start) in [(MAX_KEYS - 1, "keys = \"0\": is given twice"), (MAX_KEYS, "keys = more than 100000 ")] {
        let keys: Vec<_> = names().take(count).chain(names().take(1)).collect();
        let keys: Vec<_> = keys.iter().map(String::as_str).collect();
        assert_refused(run(client.atomic().fenced_update(&keys, 1, "return 1", &[])).unwrap_err(), start);
    }

    let urls = |count| names().take(count).map(|name| format!("memory://{name}")).collect::<Vec<_>>();
    Client::new(urls(MAX_URLS)).unwrap();
    assert_refused(Client::new(urls(MAX_URLS + 1)).unwrap_err(), "urls = more than 1000 ");
    let long = format!("redis://:{}@127.0.0.1", "s".repeat(MAX_URL_BYTES));
    assert_refused(Client::new(long).unwrap_err(), "urls[0] = (not shown)");
}

#[test]
fn a_url_has_at_most_1000_hosts() {
    let hosts = |count| (1..=count).map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",");
    let forms =
        ["redis://{}", "redis+sentinel://{}/a", "postgresql://u@{}/d", "mysql://u@{}/d", "etcd://{}", "zk://{}"];
    for form in forms {
        Client::new(form.replace("{}", &hosts(MAX_HOSTS))).unwrap();
        let error = Client::new(form.replace("{}", &hosts(MAX_HOSTS + 1))).unwrap_err();
        assert_refused(error, "url = (not shown): has 1001 hosts, and the limit is 1000");
    }
}

#[test]
fn a_list_is_read_only_up_to_its_first_oversized_item() {
    let client = Client::new("memory://input-limits").unwrap();
    let items = || ["k".repeat(MAX_KEY_BYTES + 1)].into_iter().chain(std::iter::repeat_with(|| unreachable!()));
    assert_refused(client.lock_all(items(), LockOptions::default()).unwrap_err(), "names = \"kkk");
    assert_refused(run(client.names(&"k".repeat(1025))).unwrap_err(), "prefix = \"kkk");
    assert_refused(client.atomic().begin(items(), TransactionOptions::default()).unwrap_err(), "keys = \"kkk");
}

#[test]
fn a_value_has_at_most_512_mib() {
    // Zeroed pages take no memory until they are read.
    let huge = vec![0; MAX_VALUE_BYTES + 1];
    let assert_too_long =
        |error, name| assert_refused(error, &format!("{name} = 536870913 bytes: must be at most 512 MiB"));
    let server = Server::start();
    run(async {
        let atomic = Client::with_options(server.url(), options_for_ttl(ms(30_000))).unwrap().atomic();
        assert_too_long(atomic.compare_and_set("a", None, Some(&huge), None).await.unwrap_err(), "new");
        assert_too_long(atomic.compare_and_set("a", Some(&huge), None, None).await.unwrap_err(), "expected");
        assert_too_long(atomic.fenced_set("a", &huge, 1, None).await.unwrap_err(), "value");
        assert_too_long(atomic.eval(&["a"], "return 1", &[&huge]).await.unwrap_err(), "args");
        let tx = atomic.begin(["a"], TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        assert_too_long(tx.queue(&[b"SET", b"a", &huge]).unwrap_err(), "command");
        let list = atomic.replace("a", Kind::List, None).unwrap();
        assert_too_long(list.add(vec![huge]).await.unwrap_err(), "parts");
        let string = atomic.replace("a", Kind::String, None).unwrap();
        string.add(vec![b"x".into()]).await.unwrap();
        assert_too_long(string.add(vec![vec![0; MAX_VALUE_BYTES]]).await.unwrap_err(), "the whole string");
        assert!(!server.exists("a"));
        assert_eq!(string.commit().await.unwrap(), 1);
    });
}

#[test]
fn an_error_quotes_one_line_at_most() {
    let huge = Some("é".repeat(100_000));
    let refusal = |options| Client::with_options("memory://input-limits", options).unwrap_err();
    assert_refused(Error::invalid("script", "first\nsecond", "is wrong"), "script = first…: is wrong");
    for (options, start) in [
        (ClientOptions { label: huge.clone(), ..Default::default() }, "label = \"éé"),
        (ClientOptions { prefix: huge, ..Default::default() }, "prefix = \"éé"),
    ] {
        let text = refusal(options).to_string();
        assert!(text.starts_with(start) && text.chars().count() < 300, "{} bytes", text.len());
    }
}

#[test]
fn keys_that_a_transaction_reads_obey_its_limits() {
    let server = Server::start();
    run(async {
        let atomic = Client::with_options(server.url(), options_for_ttl(ms(30_000))).unwrap().atomic();
        let tx = atomic.begin(names().take(MAX_WATCHED_KEYS - 1), TransactionOptions::default()).unwrap();
        tx.attempt().await.unwrap();
        assert_refused(tx.get(&"k".repeat(MAX_KEY_BYTES + 1)).await.unwrap_err(), "key = \"kkk");
        assert_refused(tx.read(&[b"MGET", b"a", b"b"]).await.unwrap_err(), "watched keys = more than 2500 ");
        tx.read(&[b"MGET", b"0", b"a", b"a"]).await.unwrap();
        assert_refused(tx.get("b").await.unwrap_err(), "watched keys = more than 2500 ");
        assert!(tx.commit().await.unwrap());
    });
}

#[test]
fn a_long_server_message_is_truncated() {
    let server = Server::start();
    run(async {
        let atomic = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap().atomic();
        let long = "k".repeat(60_000);
        server.cmd(&["SET", &long, "text"]);
        let mut errors = vec![atomic.decrement_if_at_least(&long, 1, 0).await.unwrap_err()];
        for script in ["error(ARGV[1])", "return redis.error_reply(ARGV[1])"] {
            errors.push(atomic.fenced_update(&["a"], 1, script, &[long.as_bytes()]).await.unwrap_err());
        }
        for text in errors.iter().map(Error::to_string) {
            assert!(text.len() < 1500 && text.contains("kkk…"), "{} bytes", text.len());
        }
    });
}

mod slow {
    use super::*;

    #[test]
    fn keys_and_commands_have_a_size_limit() {
        let server = Server::start();
        run(async {
            let atomic = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap().atomic();
            let key = "k".repeat(MAX_KEY_BYTES);
            assert!(atomic.compare_and_set(&key, None, Some(b"text"), None).await.unwrap());
            assert_refused(
                atomic.compare_and_set(&format!("{key}k"), None, None, None).await.unwrap_err(),
                "key = \"kkk",
            );

            let words = vec![&b"x"[..]; MAX_ARGUMENTS + 1];
            assert_refused(atomic.fenced_update(&["a"], 1, "return 1", &words).await.unwrap_err(), "args = more than");
            let tx = atomic.begin(["a"], TransactionOptions::default()).unwrap();
            tx.attempt().await.unwrap();
            assert_refused(tx.queue(&words).unwrap_err(), "command = more than");
            (0..MAX_QUEUED_COMMANDS).for_each(|_| tx.queue(&[b"PING"]).unwrap());
            assert_refused(tx.queue(&[b"PING"]).unwrap_err(), "queued commands = more than");
        });
    }
}
