//! Credentials providers that rotate, hang, fail or panic. The conformance scenarios cover plain rotation.

use quorlock::blocking::Client;
use quorlock::{ClientOptions, Credentials, CredentialsProvider, ErrorKind};
use quorlock_tests::{Sentinels, Server, eventually};
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

const LONG: Duration = Duration::from_secs(20);

/// A secrets manager.
#[derive(Default)]
struct Vault {
    /// The user and password. `None` makes calls fail.
    secret: Mutex<Option<(String, String)>>,
    /// Calls hang while a test holds this.
    gate: RwLock<()>,
    calls: AtomicUsize,
}

impl Vault {
    /// Sets the password on the servers, and then hands it out.
    fn rotate<'a>(&self, servers: impl IntoIterator<Item = &'a Server>, user: &str, password: &str) {
        for server in servers {
            server.cmd(&["ACL", "SETUSER", user, "on", "resetpass", &format!(">{password}"), "~*", "&*", "+@all"]);
        }
        *self.secret.lock().unwrap() = Some((user.to_owned(), password.to_owned()));
    }

    fn client(self: &Arc<Vault>, urls: impl quorlock::IntoUrls) -> Client {
        let vault = self.clone();
        client(urls, move || {
            vault.calls.fetch_add(1, SeqCst);
            drop(vault.gate.read());
            let secret = vault.secret.lock().unwrap().clone();
            secret.map(|(user, password)| Credentials::new(user, password)).ok_or(std::io::Error::other("s3cret"))
        })
    }
}

fn client<E>(
    urls: impl quorlock::IntoUrls,
    function: impl Fn() -> Result<Credentials, E> + Send + Sync + 'static,
) -> Client {
    let credentials = Some(CredentialsProvider::new(function));
    Client::with_options(urls, ClientOptions { credentials, wait: Some(LONG.into()), ..Default::default() }).unwrap()
}

fn connections_of(server: &Server, user: &str) -> Vec<String> {
    let list = server.cmd(&["CLIENT", "LIST"]);
    let lines = list.as_str().unwrap().lines().filter(|line| line.contains(&format!(" user={user} ")));
    lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

/// Returns a connected client, and the ID of its connection, after the provider has switched to the user `second`.
fn with_replaced_user(server: &Server) -> (Client, String) {
    let vault = Arc::<Vault>::default();
    vault.rotate([server], "first", "one");
    let client = vault.client(server.url());
    client.lock("job").acquire().unwrap().release().unwrap();
    vault.rotate([server], "second", "two");
    (client, connections_of(server, "first").pop().unwrap())
}

#[test]
fn connections_share_one_call_and_a_single_attempt_waits_for_it() {
    let (servers, vault) = (Server::several::<3>(), Arc::<Vault>::default());
    vault.rotate(&servers, "app", "first");
    let client = vault.client(servers.iter().map(Server::url).collect::<Vec<_>>());
    let gate = vault.gate.write().unwrap();
    std::thread::scope(|scope| {
        let attempt = scope.spawn(|| client.lock("job").try_acquire());
        // Longer than a call waits for a connection.
        for status in client.ping(Duration::from_millis(1200)).unwrap() {
            assert!(status.answer.unwrap_err().starts_with("no result from the credentials function"));
        }
        eventually("the provider is called", || vault.calls.load(SeqCst) > 0);
        assert_eq!((vault.calls.load(SeqCst), attempt.is_finished()), (1, false));
        drop(gate);
    });
    assert!(client.lock("other").acquire().unwrap().release().unwrap());
}

#[test]
fn a_provider_that_fails_or_panics_is_retried_and_shows_no_secret() {
    let (server, calls) = (Server::start(), Arc::new(AtomicUsize::new(0)));
    let stage = calls.clone();
    let client = client(server.url(), move || match stage.load(SeqCst) {
        0 => Err(std::io::Error::other("s3cret")),
        1 => std::panic::resume_unwind(Box::new("s3cret")),
        _ => Ok(Credentials::new("default", "any")),
    });
    let failed = format!("the credentials function failed with {}", std::any::type_name::<std::io::Error>());
    for cause in [&*failed, "the credentials function panicked"] {
        eventually(cause, || {
            let error = client.lock("job").try_acquire().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unavailable);
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{error:?}");
            error.to_string().contains(cause)
        });
        calls.fetch_add(1, SeqCst);
    }
    assert!(client.lock("job").acquire().unwrap().release().unwrap());
}

#[test]
fn rejected_tokens_cause_about_one_call_per_second() {
    let (server, calls, began) = (Server::start(), Arc::new(AtomicUsize::new(0)), Instant::now());
    let counted = calls.clone();
    let sign = move || Ok::<_, Infallible>(Credentials::new("app", format!("s3cret{}", counted.fetch_add(1, SeqCst))));
    let client = client(server.url(), sign);
    eventually("it tries again by itself", || {
        let error = client.lock("job").acquire().unwrap_err();
        assert!(error.kind() == ErrorKind::Refused && !format!("{error:?}").contains("s3cret"), "{error:?}");
        calls.load(SeqCst) > 2
    });
    assert!(calls.load(SeqCst) as u64 <= began.elapsed().as_secs() + 2, "{calls:?} in {:?}", began.elapsed());
}

#[test]
fn a_transaction_logs_in_with_new_credentials_and_the_open_connection_follows() {
    let server = Server::start();
    let (client, id) = with_replaced_user(&server);
    server.cmd(&["ACL", "SETUSER", "first", "resetpass"]);
    let commit = || client.atomic().transaction(["key"], Default::default(), |_| Ok::<_, quorlock::Error>(()));
    eventually("the transaction gets a connection", || commit().is_ok());
    eventually("the open connection sends AUTH", || connections_of(&server, "second").contains(&id));
}

#[test]
fn a_connection_that_has_lost_its_authentication_is_replaced() {
    let (server, vault) = (Server::start(), Arc::<Vault>::default());
    vault.rotate([&server], "app", "first");
    let proxy = server.proxy();
    let client = vault.client(proxy.url());
    let lease = client.lock("job").acquire().unwrap();
    let before = connections_of(&server, "app");
    proxy.rewrite_replies(":1\r\n", "-NOAUTH Authentication required.\r\n");
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Unavailable);
    proxy.rewrite_replies(":1\r\n", ":1\r\n");
    eventually("the lease is confirmed again", || lease.confirm().is_ok());
    assert!(connections_of(&server, "app").iter().any(|id| !before.contains(id)));
}

#[test]
fn options_show_no_secret() {
    let secret = || Some("s3cret".to_owned());
    let options = ClientOptions {
        username: secret(),
        password: secret(),
        password_file: secret().map(Into::into),
        ..Default::default()
    };
    assert!(!format!("{options:?} {:?}", Credentials::new("s3cret", "s3cret")).contains("s3cret"));
}

mod every_version {
    use super::*;

    #[test]
    fn sentinels_use_the_provider_unless_they_have_their_own_password() {
        let (server, vault) = (Server::start(), Arc::<Vault>::default());
        let sentinels = Sentinels::watch(&server, 1, &[]);
        let sentinel = &sentinels.0[0];
        let works = |client: &Client| {
            eventually("it gets the lock", || client.lock("job").acquire().is_ok_and(|lease| lease.release().is_ok()));
            assert!(!connections_of(&server, "app").is_empty());
        };
        vault.rotate([&server], "app", "first");
        let client = vault.client(sentinels.url());
        works(&client);

        // The testbed keeps its own connection, which has no password.
        sentinel.cmd(&["ACL", "SETUSER", "default", "-sentinel"]);
        vault.rotate([&server, sentinel], "app", "second");
        [sentinel, &server].iter().for_each(|each| _ = each.kill_clients());
        works(&client);
        assert!(!connections_of(sentinel, "app").is_empty());
        client.close(Duration::ZERO).unwrap();

        sentinel.cmd(&["ACL", "SETUSER", "app", "off"]);
        sentinel.cmd(&["ACL", "SETUSER", "watcher", "on", ">own", "+@all"]);
        works(&vault.client(format!("{}?sentinel_user=watcher&sentinel_pass=own", sentinels.url())));
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_lease_reconnects_although_the_provider_hangs_or_fails() {
        for hangs in [true, false] {
            let (server, vault) = (Server::start(), Arc::<Vault>::default());
            vault.rotate([&server], "app", "first");
            let client = vault.client(server.url());
            let lease = client.lock("job").acquire().unwrap();
            let _gate = hangs.then(|| vault.gate.write().unwrap());
            *vault.secret.lock().unwrap() = None;
            let before = vault.calls.load(SeqCst);
            eventually("a reconnect calls the provider", || {
                server.cmd(&["CLIENT", "KILL", "USER", "app"]);
                eventually("it reconnects with the previous password", || lease.extend(None).is_ok());
                vault.calls.load(SeqCst) > before
            });
            assert!(lease.release().unwrap());
            client.close(Duration::ZERO).unwrap();
        }
    }

    #[test]
    fn an_idle_connection_is_reauthenticated_within_a_minute() {
        let (server, began) = (Server::start(), Instant::now());
        let (_client, id) = with_replaced_user(&server);
        while !connections_of(&server, "second").contains(&id) {
            assert!(began.elapsed() < Duration::from_secs(60) + LONG);
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}
