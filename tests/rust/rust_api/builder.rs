//! `Client::builder`.

use quorlock::{Client, ClientOptions, Credentials, CredentialsProvider, ErrorKind, Wait, blocking};
use quorlock_tests::{Server, ms};

#[test]
fn each_setter_sets_its_option() {
    let provider = CredentialsProvider::new(|| Ok::<_, ()>(Credentials::password("secret")));
    let builder = Client::builder("redis://localhost").ttl(ms(1)).wait(ms(2)).label("l").server_timeout(ms(3));
    let builder = builder.drift(0.1).prefix("p:").exact_keys(true).claim_window(ms(4)).max_ttl(ms(5));
    let builder = builder.restart_guard(false).confirm_replicas(6).keep_fence(ms(7)).ca_file("/ca.pem");
    let builder = builder.client_cert("/cert.pem").client_key("/key.pem").tls_verify(true).username("app");
    let builder = builder.password("secret").password_file("/dev/null").credentials(provider.clone());
    // This names every field, so it also stops compiling if the struct gains one.
    let options = ClientOptions {
        ttl: Some(ms(1)),
        wait: Some(Wait::For(ms(2))),
        label: Some("l".into()),
        server_timeout: Some(ms(3)),
        drift: Some(0.1),
        prefix: Some("p:".into()),
        exact_keys: Some(true),
        claim_window: Some(ms(4)),
        max_ttl: Some(ms(5)),
        restart_guard: Some(false),
        confirm_replicas: Some(6),
        keep_fence: Some(ms(7)),
        ca_file: Some("/ca.pem".into()),
        client_cert: Some("/cert.pem".into()),
        client_key: Some("/key.pem".into()),
        tls_verify: Some(true),
        username: Some("app".into()),
        password: Some("secret".into()),
        password_file: Some("/dev/null".into()),
        credentials: Some(provider),
        language: None,
    };
    assert_eq!(format!("{builder:?}"), format!("ClientBuilder {{ options: {options:?}, .. }}"));
}

#[test]
fn a_built_client_uses_its_options() {
    let server = Server::start();
    server.cmd(&["ACL", "SETUSER", "app", "on", ">p@ss", "~billing:*", "&*", "+@all"]);
    let builder = blocking::Client::builder(server.url()).username("app").password("p@ss");
    let lease = builder.prefix("billing:").ttl(ms(45_000)).build().unwrap().lock("orders").acquire().unwrap();
    assert_eq!(lease.ttl(), ms(45_000));
    assert!(server.exists("billing:{orders}"));
}

#[test]
fn build_names_an_invalid_option() {
    let error = Client::builder("redis://localhost").drift(0.9).build().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().starts_with("drift = 0.9"), "{error}");
}

#[test]
fn debug_shows_no_password() {
    let url = "redis://app:secret@localhost";
    let (first, second) = (Client::builder(url).password("secret"), blocking::Client::builder(url).password("secret"));
    assert!(!format!("{first:?} {second:?}").contains("secret"));
}
