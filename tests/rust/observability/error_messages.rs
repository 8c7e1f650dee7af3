//! The wording of the errors and log events that users meet most often.

use crate::support::{HANG_LIMIT, options_with_timeout, timed};
use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Server, events, eventually, ms, options_for_ttl};

#[test]
fn a_busy_error_names_the_lock_and_its_label() {
    let server = Server::start();
    let [holder, waiter] = [(); 2].map(|()| Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    waiter.ping(ms(10_000)).unwrap();
    let _held = holder.lock("orders/42").acquire().unwrap();
    let error = waiter.lock("orders/42").label("billing").wait(ms(0)).acquire().unwrap_err();
    assert_eq!(error.to_string(), r#"cannot acquire "orders/42" (label "billing"): another client holds it"#);
    assert_eq!(error.message(), "cannot acquire: another client holds it");
    let error = waiter.lock("orders/42").wait(ms(500)).acquire().unwrap_err();
    let waited = error.to_string();
    let waited = waited.strip_prefix("timed out after ").unwrap();
    let waited = waited.strip_suffix(r#" s waiting for "orders/42": another client holds it"#).unwrap();
    assert!(waited.parse::<f64>().unwrap() >= 0.5, "{error}");
}

#[test]
fn only_a_client_of_several_servers_reports_a_missing_quorum() {
    let servers = [Server::start(), Server::start(), Server::start()];
    servers[1].kill();
    servers[2].kill();
    let error = Client::new([servers[1].url()]).unwrap().lock("a").wait(ms(0)).acquire().unwrap_err().to_string();
    let expected =
        format!(r#"cannot acquire "a": cannot connect to {}: connection refused (1 attempt in "#, servers[1].address());
    assert!(error.starts_with(&expected) && !error.contains(';'), "{error}");
    let quorum = Client::new(servers.each_ref().map(Server::url)).unwrap();
    // On a loaded machine, the first server may time out too.
    eventually("one server is reachable", || {
        let error = quorum.lock("a").wait(ms(0)).acquire().unwrap_err().to_string();
        assert!(error.contains(&format!("; {}: ", servers[2].address())), "{error}");
        error.starts_with(r#"cannot acquire "a": no quorum: 1 of 3 servers reachable (1 attempt in "#)
    });
}

#[test]
fn a_quorum_error_reports_each_servers_cause_and_no_secret() {
    let [refusing, held] = Server::several::<2>();
    let locked = Server::with_args(&["--requirepass", "right-s3cret"]);
    refusing.kill();
    held.cmd(&["SET", "lock:{a}", "their-token", "PX", "60000"]);
    let with_password = locked.url().replace("redis://", "redis://user:wrong-s3cret@");
    let client =
        Client::with_options([refusing.url(), with_password, held.url()], options_with_timeout(HANG_LIMIT)).unwrap();
    // The other two servers decide each attempt, so on a loaded machine the wait can end before the third has replied.
    let mut attempt = None;
    eventually("every server has replied", || {
        let (result, took) = timed(|| client.lock("a").wait(ms(500)).acquire());
        let (error, _) = attempt.insert((result.err().unwrap(), took));
        error.servers().iter().all(|report| report.cause != "not answered yet")
    });
    let (error, took) = attempt.unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert_eq!(error.name(), Some("a"));
    assert!(error.attempts() >= 1);
    assert!(error.elapsed() <= took && error.elapsed() >= ms(495), "{:?} of {took:?}", error.elapsed());
    let reports: Vec<_> =
        error.servers().iter().map(|report| (report.address.as_str(), report.cause.as_str())).collect();
    let addresses = [&refusing, &locked, &held].map(|server| server.address().to_string());
    assert_eq!(reports.iter().map(|report| report.0).collect::<Vec<_>>(), addresses);
    for (report, word) in reports.iter().zip(["refused", "wrong user or password", "held"]) {
        assert!(report.1.contains(word), "{report:?}");
        assert!(error.to_string().contains(report.0) && error.to_string().contains(report.1), "{error}");
    }
    let shown = format!("{error} {error:?}");
    for secret in ["s3cret", "their-token"] {
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[test]
fn an_expired_lease_reports_its_options_and_its_label() {
    let server = Server::start();
    let logged = || events("name", "expiring report").into_iter().map(|event| event.to_string()).collect::<Vec<_>>();
    logged();
    let client = Client::new([server.url()]).unwrap();
    let lease = client.lock("expiring report").label("nightly").ttl(ms(500)).renew(false).acquire().unwrap();
    eventually("the lease expires", || !lease.held());
    assert_eq!(
        lease.ensure_held().unwrap_err().to_string(),
        r#"lease on "expiring report" (label "nightly") expired after 0.5 s (ttl=500ms, renew=false)"#
    );
    eventually("the loss is logged", || {
        logged().iter().any(|line| line.starts_with("lease lost name=expiring report label=nightly "))
    });
}

mod every_version {
    use super::*;

    #[test]
    fn a_wrong_password_is_reported_as_failed_authentication() {
        let server = Server::start();
        server.cmd(&["ACL", "SETUSER", "app", "on", ">right"]);
        let address = server.address().to_string();
        let logged = || events("server", &address).into_iter().map(|event| event.to_string()).collect::<Vec<_>>();
        logged();
        let expected = format!("authentication failed on {address}: wrong user or password");
        // A client logs only its first failure, which on a loaded machine may be a timeout.
        eventually("the failure is logged", || {
            let client = Client::new([format!("redis://app:wrong@{address}")]).unwrap();
            let error = client.lock("a").acquire().unwrap_err().to_string();
            assert!(error.starts_with(&format!(r#"cannot acquire "a": {expected} ("#)), "{error}");
            logged().contains(&expected)
        });
    }
}

mod slow {
    use super::*;

    #[test]
    fn the_error_of_a_long_wait_is_short() {
        for count in [1, 3] {
            let servers: Vec<Server> = (0..count).map(|_| Server::start()).collect();
            let urls: Vec<String> = servers.iter().map(Server::url).collect();
            let [holder, waiter] =
                std::array::from_fn(|_| Client::with_options(&urls[..], options_for_ttl(ms(400))).unwrap());
            let _held = holder.lock("a").ttl(ms(1000)).acquire().unwrap();
            let waited = waiter.lock("a").ttl(ms(400)).wait(ms(4000)).acquire().err().unwrap();
            assert_eq!(waited.kind(), ErrorKind::Busy);
            assert!(waited.attempts() > 3, "it has made many attempts: {waited}");
            assert_eq!(waited.servers().len(), count);
            let brief = waiter.lock("a").ttl(ms(400)).wait(ms(200)).acquire().err().unwrap();
            assert!(waited.to_string().len() < brief.to_string().len() + 10, "{waited}\n{brief}");
            assert!(format!("{waited:?}").len() < format!("{brief:?}").len() + 20, "{waited:?}\n{brief:?}");
        }
    }
}
