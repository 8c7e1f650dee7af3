//! URL spellings, tested against servers that require a password.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Sentinels, Server, ms, options_for_ttl};

/// Contains every character that has a special meaning in a URL.
const PASSWORD: &str = "ge/he?im#%@:+=& x";
const ESCAPED: &str = "ge%2Fhe%3Fim%23%25%40:+=&%20x";

fn can_lock(url: &str) -> bool {
    let client = Client::with_options(url, options_for_ttl(ms(2000))).unwrap_or_else(|e| panic!("{url}: {e}"));
    let lease = client.lock("a").try_acquire().unwrap_or_else(|e| panic!("{url}: {e}"));
    lease.expect("nobody else holds it").release().unwrap()
}

#[test]
fn unix_socket_urls_of_redis_py_and_celery_work() {
    let server = Server::on_unix_socket(&["--requirepass", PASSWORD]);
    let url = server.url();
    let path = url.strip_prefix("unix://").unwrap();
    assert!(can_lock(&format!("unix://:{ESCAPED}@{path}?db=1")));
    assert!(can_lock(&format!("redis+socket://:{ESCAPED}@{path}?virtual_host=1")));
    assert!(can_lock(&format!("unix://{path}?password={}", ESCAPED.replace('&', "%26").replace('+', "%2B"))));
}

#[test]
fn a_sentinel_primary_may_have_a_numeric_name() {
    let server = Server::start();
    let sentinels = Sentinels::watch(&server, 1, &[]);
    sentinels.0[0].cmd(&["SENTINEL", "MONITOR", "7000", "127.0.0.1", &server.address().port().to_string(), "1"]);
    let client = Client::new(format!("redis+sentinel://{}/7000/0", sentinels.hosts())).unwrap();
    let _lease = client.lock("a").wait(ms(60_000)).acquire().unwrap();
    assert!(server.exists("lock:{a}"));
}

#[test]
fn a_url_that_cannot_mean_what_it_says_is_refused_without_its_password() {
    for (url, cause) in [
        ("redis://127.0.0.1;password=gehe,heim", "check the separator"),
        ("redis+sentinel://127.0.0.1/mymaster;password=gehe,heim", "check the separator"),
        ("zookeeper://127.0.0.1:1,ZOOKEEPER://127.0.0.1:2", "repeats its scheme"),
        ("postgresql://app:geheim@127.0.0.1/shop?currentSchema=staging", "--key-prefix"),
    ] {
        let error = Client::new(url).err().unwrap();
        let all = format!("{error} {error:?}");
        assert!(error.kind() == ErrorKind::Invalid && all.contains(cause) && !all.contains("heim"), "{all}");
    }
    for hosts in ["127.0.0.1:1,127.0.0.1:2/apps/shop:eu", "127.0.0.1:1?application_name=a,zk://b"] {
        Client::new(format!("zookeeper://{hosts}")).unwrap();
    }
}

mod every_version {
    use super::*;

    #[test]
    fn a_password_may_contain_any_character() {
        let server = Server::with_args(&["--requirepass", PASSWORD]);
        let host = server.address();
        assert!(can_lock(&format!("redis://:{ESCAPED}@{host}/1")));
        assert!(can_lock(&format!(" REDIS://default:{ESCAPED}@{host}/1?family=0&socket_timeout=5\n")));
        assert!(can_lock(&format!("redis://{host}?password={}", ESCAPED.replace('&', "%26").replace('+', "%2B"))));
    }

    /// Only the server's reply shows whether `redis://NAME@host` names a user or contains a password.
    #[test]
    fn a_user_without_a_password_gets_a_hint_only_if_the_server_needs_one() {
        let server = Server::with_args(&["--requirepass", "geheim"]);
        let error =
            Client::new(format!("redis://geheim@{}", server.address())).unwrap().lock("a").acquire().err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Refused);
        let message = error.to_string();
        assert!(message.contains("redis://:PASSWORD@host") && !message.contains("geheim"), "{message}");

        let open = Server::start();
        assert!(can_lock(&format!("redis://somebody@{}", open.address())), "a server that asks for nothing");
    }
}
