//! The standard traits: `Error::source`, `Display`, `Stream` and `IntoIterator`.

use crate::support::{async_client, client, client_of};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use quorlock::blocking::Client;
use quorlock::{ElectionOptions, Error, ErrorKind, LeaderWatch, LostReason, ServerReport};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, run};
use std::error::Error as _;
use std::panic::{RefUnwindSafe, UnwindSafe};

const _: () = {
    const fn is_shareable<T: Send + Sync + Unpin + Clone + 'static>() {}
    const fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
    is_shareable::<LeaderWatch>();
    is_shareable::<Error>();
    is_unwind_safe::<Error>();
};

fn report(error: &Error) -> &ServerReport {
    error.source().and_then(|source| source.downcast_ref()).unwrap_or_else(|| panic!("no server caused: {error}"))
}

#[test]
fn the_source_is_a_server_that_failed() {
    let servers = Server::several::<3>();
    servers[1].kill();
    servers[2].kill();
    let error = client_of(&servers).lock("orders").wait(ms(0)).acquire().unwrap_err();
    let expected = servers.each_ref().map(|server| format!("{}: connection refused", server.address()));
    assert!(expected[1..].contains(&report(&error).to_string()), "{error:?}");
}

#[test]
fn the_source_of_an_expiry_is_the_failed_renewal() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(3000))).unwrap();
    let lease = client.lock("orders").ttl(ms(3000)).acquire().unwrap();
    server.cmd(&["ACL", "SETUSER", "default", "resetkeys"]);
    eventually("the lease expires", || !lease.held());
    let error = lease.ensure_held().unwrap_err();
    assert_eq!(error.lost_reason(), Some(LostReason::Expired));
    assert!(report(&error).cause.contains("NOPERM"), "{error:?}");
}

#[test]
fn the_source_of_an_unreadable_password_file_is_the_io_error() {
    let error = Client::builder("redis://localhost").password_file("/no/such/file").build().unwrap_err();
    let source = error.source().unwrap().downcast_ref::<std::io::Error>().unwrap();
    assert_eq!(source.kind(), std::io::ErrorKind::NotFound);
}

#[test]
fn a_busy_lock_has_no_source() {
    let server = Server::start();
    let lock = client(server.url()).lock("orders").wait(ms(0));
    let _held = lock.acquire().unwrap();
    let error = lock.acquire().unwrap_err();
    assert!(error.source().is_none() && error.lost_reason().is_none(), "{error:?}");
}

#[test]
fn kinds_and_reasons_display_their_names() {
    assert_eq!(format!("{:<6}{}", ErrorKind::Lost, LostReason::MaxHold), "lost  max_hold");
}

#[test]
fn a_leader_watch_is_a_stream_that_ends_after_an_error() {
    let server = Server::start();
    let client = async_client(server.url());
    let election = client.election("scheduler", ElectionOptions::default()).unwrap();
    let mut terms = election.watch().map_ok(|leader| leader.and_then(|leader| leader.fence));
    run(async {
        assert_eq!(terms.try_next().await.unwrap(), Some(None));
        assert!(terms.next().now_or_never().is_none(), "nothing has changed");
        let term = election.campaign().await.unwrap();
        assert_eq!(terms.try_next().await.unwrap(), Some(Some(term.fence())));
        term.release().await.unwrap();
        assert_eq!(terms.try_next().await.unwrap(), Some(None));
        client.close(ms(0)).await.unwrap();
        assert_eq!(terms.try_next().await.unwrap_err().kind(), ErrorKind::Closed);
        assert!(terms.next().await.is_none());
    });
}

#[test]
fn a_blocking_leader_watch_iterates_until_an_error() {
    let server = Server::start();
    let client = client(server.url());
    let election = client.election("scheduler", ElectionOptions::default()).unwrap();
    let term = election.campaign().unwrap();
    let mut leaders = election.watch().into_iter();
    assert_eq!(leaders.next().unwrap().unwrap().unwrap().fence, Some(term.fence()));
    client.close(ms(0)).unwrap();
    assert_eq!(Vec::from_iter(leaders.map(|item| item.unwrap_err().kind())), [ErrorKind::Closed]);
}
