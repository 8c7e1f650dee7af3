//! `quorlock::blocking` has the same methods as the async API.

use crate::support::client;
use quorlock::{LockOptions, LostReason};
use quorlock_tests::{Server, ms};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Returns the documented methods in a folder of formatted source code, as `Type::method`, and whether each is async. It skips the
/// subfolder `blocking`.
fn documented_methods(folder: &Path) -> BTreeMap<String, bool> {
    let mut methods = BTreeMap::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() && !path.ends_with("blocking") {
            methods.extend(documented_methods(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let (mut owner, mut is_hidden) = (String::new(), false);
            for line in std::fs::read_to_string(path).unwrap().lines() {
                let name = |text: &str| text.split(['(', '<', ' ']).next().unwrap().to_owned();
                if let Some(header) = line.strip_prefix("impl").and_then(|rest| rest.strip_suffix(" {")) {
                    owner = name(header.rsplit(' ').next().unwrap());
                } else if line.starts_with("    pub ")
                    && let Some((_, signature)) = line.split_once(" fn ")
                {
                    let is_async = line.contains(" async fn ") || line.contains("-> impl Future");
                    methods.extend((!is_hidden).then(|| (format!("{owner}::{}", name(signature)), is_async)));
                }
                is_hidden = line == "    #[doc(hidden)]" || is_hidden && line.starts_with("    #[");
            }
        }
    }
    methods
}

#[test]
fn every_async_method_has_a_blocking_one() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/src");
    let (async_api, blocking) = (documented_methods(&source), documented_methods(&source.join("blocking")));
    let owner = |method: &String| method.split("::").next().unwrap().to_owned();
    let mirrored: BTreeSet<_> = blocking.keys().map(owner).collect();
    let (missing, others): (Vec<_>, Vec<_>) = async_api
        .keys()
        .filter(|method| !blocking.contains_key(*method))
        .partition(|method| mirrored.contains(&owner(method)));
    // A blocking `lost` or `wanted` would never return after a release, and nothing could cancel it.
    assert_eq!(missing, ["Lease::lost", "Lease::wanted"]);
    let added: Vec<_> = blocking.keys().filter(|method| !async_api.contains_key(*method)).collect();
    assert_eq!(added, ["Lease::as_async", "Lease::wait_lost", "Lock::reentrant"]);

    // Only the types of the bindings and the simulation may wait without having a blocking form.
    let async_only: BTreeSet<_> = others.into_iter().filter(|method| async_api[*method]).map(owner).collect();
    assert_eq!(Vec::from_iter(async_only), ["Flight", "Listing", "PlainLock", "PlainWatch", "Process"]);
}

#[test]
fn status_and_names_report_what_is_held() {
    let server = Server::start();
    let client = client(server.url());
    let lease = client.lock_all(["orders/1", "stock/1"], LockOptions::default()).unwrap().acquire().unwrap();
    assert_eq!(client.names("orders/").unwrap().names, ["orders/1"]);
    assert_eq!(client.status("stock/1").unwrap().lock.fence, Some(lease.fence()));
    assert_eq!(Vec::from_iter(lease.names()), ["orders/1", "stock/1"]);
    assert_eq!((lease.ttl(), lease.lost_reason(), lease.released()), (ms(30_000), None, false));
    client.break_lock("stock/1").unwrap();
    lease.confirm().unwrap_err();
    assert_eq!(lease.lost_reason(), Some(LostReason::Taken));
}
