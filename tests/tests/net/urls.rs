//! URLs as people have them, with servers that ask for a password.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Server, ms, patient};

/// Every character that a URL could take for something else.
const PASSWORD: &str = "ge/he?im#%@:+=& x";
const ESCAPED: &str = "ge%2Fhe%3Fim%23%25%40:+=&%20x";

fn takes(url: &str) -> bool {
    let client = Client::with_options(url, patient(ms(2000))).unwrap_or_else(|e| panic!("{url}: {e}"));
    let lease = client.lock("a").try_acquire().unwrap_or_else(|e| panic!("{url}: {e}"));
    lease.expect("nobody else holds it").release().unwrap()
}

#[test]
fn a_password_may_have_any_character() {
    let server = Server::with_args(&["--requirepass", PASSWORD]);
    let host = server.address();
    assert!(takes(&format!("redis://:{ESCAPED}@{host}/1")));
    assert!(takes(&format!(" REDIS://default:{ESCAPED}@{host}/1?family=0&socket_timeout=5\n")));
    assert!(takes(&format!("redis://{host}?password={}", ESCAPED.replace('&', "%26").replace('+', "%2B"))));
}

#[test]
fn unix_sockets_as_redis_py_and_celery_write_them() {
    let server = Server::on_unix_socket(&["--requirepass", PASSWORD]);
    let url = server.url();
    let path = url.strip_prefix("unix://").unwrap();
    assert!(takes(&format!("unix://:{ESCAPED}@{path}?db=1")));
    assert!(takes(&format!("redis+socket://:{ESCAPED}@{path}?virtual_host=1")));
    assert!(takes(&format!("unix://{path}?password={}", ESCAPED.replace('&', "%26").replace('+', "%2B"))));
}

/// Whether `redis://NAME@host` names a user or holds a password, only the server's answer tells.
#[test]
fn a_password_in_the_place_of_the_user() {
    let server = Server::with_args(&["--requirepass", "geheim"]);
    let error = Client::new(format!("redis://geheim@{}", server.address())).unwrap().lock("a").acquire().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Refused);
    let told = error.to_string();
    assert!(told.contains("redis://:PASSWORD@host") && !told.contains("geheim"), "{told}");

    let open = Server::start();
    assert!(takes(&format!("redis://somebody@{}", open.address())), "a server that asks for nothing");
}
