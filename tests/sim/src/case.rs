//! Scripted cases: ordinary tests that call the core's public API on the simulated clock. They are in `tests/sim/cases`, and
//! `tests/sim/README.md` has an example.
//!
//! Every message takes 1 ms, so a round trip takes 2 ms. A script's first use on a server takes a second round trip. Computing takes no time,
//! and all clocks are exact. Each fault takes its duration, which may be [`FOREVER`].

mod followers;
mod logs;
mod process;
mod server;
mod time;

pub use crate::database::Database;
pub use crate::plan::Servers::{self, Cluster, DnsName, Quorum, Sentinels, Single};
pub use followers::spread_name_over_replicas;
pub use logs::{logged, warnings};
pub use process::{Process, Task, client, client_with, copy, unconnected_client, unconnected_client_of};
pub use server::{Server, balance_name, server, servers, set_latency, set_lookup_time};
pub use time::{FOREVER, Millis, Stopwatch, advance, assert_every, assert_within, ms, now, secs, takes, until};

use crate::machine::run_in;
use crate::plan::Plan;
use crate::world::{self, with};
use futures_util::future::LocalBoxFuture;
use quorlock::ErrorKind;
use std::thread;
use std::time::Duration;

/// A case that has run for this much simulated time fails.
const HANG_LIMIT: Duration = secs(2 * 3600);

/// One deployment of each kind.
pub const TOPOLOGIES: [Servers; 4] = [Single, Quorum(3), Sentinels, Cluster];

/// Runs `script` against empty servers that have been up for hours. A failing case prints the clients' log.
pub fn case(servers: Servers, script: impl AsyncFn() + Sync) {
    cases([servers], script);
}

/// Runs `script` as a separate [`case`] on each topology.
pub fn cases(topologies: impl IntoIterator<Item = Servers>, script: impl AsyncFn() + Sync) {
    for servers in topologies {
        run(Plan::scripted(servers), &format!("{servers:?}"), &|| Box::pin(script()));
    }
}

/// Like [`cases`], on databases. An acquire takes two round trips there, and a command has the name of its request, such as `login`.
pub fn database_cases(databases: impl IntoIterator<Item = Database>, script: impl AsyncFn() + Sync) {
    for database in databases {
        run(Plan::scripted(Single).on(database), &format!("{database:?}"), &|| Box::pin(script()));
    }
}

/// Not generic, so that each case adds little to compile.
fn run<'a>(plan: Plan, name: &str, script: &(dyn Fn() -> LocalBoxFuture<'a, ()> + Sync)) {
    println!("on {name}:");
    logs::capture();
    let simulate = || {
        world::run(plan, false, async {
            // The script has a process of its own, which no fault hits.
            let script = run_in(with(|world| world.start_process(0)), script());
            tokio::time::timeout(HANG_LIMIT, script).await.expect("the case ends within two simulated hours");
            time::assert_none_overdue();
        });
    };
    // The world and its clock are thread-local. Unoptimized futures need a large stack.
    let thread = thread::Builder::new().name(name.to_owned()).stack_size(16 << 20);
    let ended = thread::scope(|scope| thread.spawn_scoped(scope, simulate).expect("a thread").join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

/// Asserts that a call has failed with this kind of error, and returns the error.
#[track_caller]
pub fn assert_fails<T>(kind: ErrorKind, result: quorlock::Result<T>) -> quorlock::Error {
    let Err(error) = result else { panic!("expected {kind:?}, but the call succeeded") };
    assert_eq!(error.kind(), kind, "{error}");
    error
}
