//! One program, since each would compile and link the library anew.

mod atomic;
mod atomic_chaos;
mod atomic_faults;
mod busy_process;
mod cases_clock;
mod cases_crowds;
mod cases_entry;
mod cases_growth;
mod cases_handover;
mod cases_ownership;
mod cases_quorum;
mod cases_rights;
mod cases_server;
mod cases_time;
mod cases_tls;
mod cases_urls;
mod cases_waiting;
mod clock_ahead;
mod closing;
mod cluster;
mod cluster_addresses;
mod conformance;
mod credentials;
mod earlier_versions;
mod election;
mod ending;
mod event_loops;
mod exact_keys;
mod expiry_causes;
mod export;
mod failovers;
mod far_servers;
mod fences;
mod fuzz;
mod input_limits;
mod inspect;
mod lock_all;
mod long_ttl;
mod memory;
mod messages;
mod moved_addresses;
mod nesting;
mod proxies;
mod rate_limit;
mod rate_limit_shared;
mod reentrant;
mod replicas;
mod restart_guard;
mod restarts;
mod restores;
mod run_once;
mod scale;
mod scarce;
mod semaphore;
mod sentinel;
mod spans;
mod split_votes;
mod stalls;
mod testbed;
mod transactions;
mod two_engines;
mod undone_releases;
mod user_code;
mod uses_faults;
mod write_pauses;

const TESTBED: &str = env!("CARGO_BIN_EXE_quorlock-testbed");

#[test]
fn no_file_is_missed() {
    let named = include_str!("main.rs");
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        let name = file.strip_suffix(".rs").filter(|name| *name != "main");
        assert!(name.is_none_or(|name| named.contains(&format!("mod {name};\n"))), "main.rs does not name {file}");
    }
}
