//! The conformance scenarios of `tests/conformance`, on Redis, on a cluster and on the other backends.
//!
//! A new scenario needs its name in a list below. The tests at the end of this file fail until it is there.

mod runner;

use super::TESTBED;
use quorlock_tests::SCENARIOS as FOLDER;
use runner::run_all;
use std::sync::Mutex;

/// Defines one test for each scenario, which starts the testbed with these arguments, and the list `NAMES`.
macro_rules! scenarios {
    ($arguments:tt: $($name:ident)*) => {
        pub const NAMES: &[&str] = &[$(stringify!($name)),*];

        $(#[test] fn $name() { run_all([stringify!($name)], &$arguments); })*
    };
}

scenarios! {
    []:
    break_a_lock break_on_a_quorum break_readers_on_a_quorum break_shared_holders claim_window_invalid
    close_admits_holders close_drains close_ends_leases close_ends_waits
    close_keeps_an_export confirm connection_cut credentials_on_a_quorum
    credentials_options credentials_rotate database deleted_lock_is_lost election election_and_job_invalid
    election_break_delay election_break_delay_ends election_lock_delay election_on_a_quorum election_run
    error_lists_causes exact_keys expiry_without_renewal export_and_adopt export_needs_a_majority export_on_a_quorum
    export_that_is_too_late extend_after_expiry_is_lost extend_sets_and_never_adds extend_shorter fence_exhausted
    fence_gate fence_reaches_the_data fence_rises fence_rises_on_a_quorum fenced_values inspect inspect_foreign_keys
    inspect_on_a_quorum label late_release_is_lost late_write_is_undone lock_all lock_all_on_a_quorum locks_are_restored
    majority_frozen majority_killed max_hold minority_frozen minority_killed mutual_exclusion names names_invalid
    not_reentrant options_invalid options_invalid_on_a_quorum out_of_memory ping plain_keys planned_failover prefix
    prefix_of_the_fence rate_limit rate_limit_batch rate_limit_in_order rate_limit_invalid rate_limit_on_a_quorum
    rate_limit_outlasts_an_outage rate_limit_strict rate_limit_together rate_limit_two_periods
    rate_limit_zero read_only
    reconnect_keeps_the_lease reentrant reentrant_kinds reentrant_loss release_twice renewal_keeps
    renewal_restores_the_lock replicas restart_guard run_once run_once_after_a_failure run_once_attempts
    run_once_attempts_outlast run_once_finish_retries run_once_forget_ends_delay run_once_hangs
    run_once_result_not_stored run_once_on_a_quorum
    rw_lock rw_lock_invalid rw_lock_on_a_quorum scheduled scheduled_again scheduled_attempts scheduled_clock_ahead
    scheduled_invalid scheduled_on_a_quorum scheduled_overlap scheduled_takeover scheduled_ticks scripts_flushed semaphore
    semaphore_invalid semaphore_invalid_on_a_quorum semaphore_more_permits semaphore_several sentinel server_frozen
    server_killed slot_moves taken_lock_is_lost ttl_is_milliseconds two_servers wait_ends_with_deletion
    wait_ends_with_expiry wait_ends_with_release wait_is_bounded wait_that_ends_leaves_nothing wait_without_messages
    wait_zero_is_busy within within_shared wrong_type_is_refused
    get_or_run get_or_run_after_a_failure get_or_run_hit get_or_run_invalid get_or_run_shares_a_failure
    wanted wanted_after_a_waiter_left wanted_and_the_end_of_a_lease wanted_kinds wanted_shared wanted_without_messages
    wanted_after_a_failover wanted_on_a_quorum wanted_when_a_slot_moves
}

mod every_version {
    use super::run_all;

    scenarios! {
        []:
        atomic_binary_values atomic_closed atomic_cluster atomic_compare_and_set atomic_counters atomic_counters_start
        atomic_invalid atomic_no_permission atomic_out_of_memory atomic_read_only atomic_replace atomic_replace_large
        atomic_reply_lost atomic_scripts_flushed atomic_server_frozen atomic_server_gone atomic_transaction
        atomic_transaction_commands atomic_transaction_conflict atomic_transfer atomic_ttl atomic_wrong_type_is_refused
        atomic_eval fenced_reads mutual_exclusion_one_server password wait_in_order wait_in_order_on_a_quorum
    }
}

mod slow {
    /// The scenarios with one server, with a cluster in its place.
    pub mod on_a_cluster {
        use super::super::run_all;

        scenarios! {
                ["cluster"]:
                atomic_binary_values atomic_closed atomic_compare_and_set atomic_counters atomic_counters_start
                atomic_no_permission atomic_out_of_memory atomic_replace atomic_replace_large atomic_scripts_flushed
                atomic_server_frozen atomic_server_gone atomic_transaction atomic_transaction_commands
                atomic_transaction_conflict atomic_transfer atomic_ttl atomic_wrong_type_is_refused break_a_lock
                break_shared_holders claim_window_invalid close_admits_holders close_drains close_ends_waits
        close_keeps_an_export connection_cut
                credentials_options credentials_rotate election election_and_job_invalid election_break_delay
                election_break_delay_ends election_lock_delay election_run exact_keys export_and_adopt
                export_that_is_too_late extend_after_expiry_is_lost extend_sets_and_never_adds extend_shorter
                fence_exhausted fence_gate fence_reaches_the_data fence_rises fenced_values inspect inspect_foreign_keys
                label late_release_is_lost late_write_is_undone lock_all locks_are_restored max_hold names names_invalid
                not_reentrant out_of_memory plain_keys prefix prefix_of_the_fence rate_limit rate_limit_batch
                rate_limit_in_order rate_limit_invalid rate_limit_strict rate_limit_together rate_limit_two_periods
        rate_limit_zero
                reconnect_keeps_the_lease reentrant reentrant_kinds reentrant_loss restart_guard run_once
                run_once_after_a_failure run_once_attempts run_once_attempts_outlast run_once_forget_ends_delay
                run_once_hangs
        run_once_result_not_stored rw_lock rw_lock_invalid scheduled scheduled_again scheduled_attempts scheduled_clock_ahead
                scheduled_invalid scheduled_overlap scheduled_takeover scheduled_ticks scripts_flushed semaphore
                semaphore_invalid semaphore_more_permits semaphore_several server_frozen server_killed taken_lock_is_lost ttl_is_milliseconds
                wait_ends_with_deletion wait_ends_with_release wait_that_ends_leaves_nothing wait_without_messages
                wait_zero_is_busy within within_shared wrong_type_is_refused
                get_or_run get_or_run_after_a_failure get_or_run_hit get_or_run_invalid get_or_run_shares_a_failure
                wanted wanted_after_a_waiter_left wanted_and_the_end_of_a_lease wanted_kinds wanted_shared wanted_without_messages
            }

        pub mod every_version {
            use super::run_all;

            scenarios! {
                ["cluster"]:
                atomic_eval fenced_reads mutual_exclusion_one_server wait_in_order
            }
        }
    }
}

mod other_backends {
    use super::*;

    /// Runs every scenario that is not excluded for this backend.
    fn run_on(backend: &str) {
        let excludes = |backends: &str| backends.split(',').any(|name| name == "all" || name == backend);
        let (exclusions, names) = (list("not_on_stores.txt"), scenario_files());
        let runs = |name: &&str| !exclusions.iter().any(|words| words[0] == *name && excludes(&words[1]));
        // The scenarios mostly wait, so two databases share them.
        let queue = Mutex::new(names.iter().map(String::as_str).filter(runs));
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| run_all(std::iter::from_fn(|| queue.lock().unwrap().next()), &[backend]));
            }
        });
    }

    #[test]
    fn scenarios_pass_on_postgresql() {
        run_on("postgresql");
    }

    #[test]
    fn scenarios_pass_on_etcd() {
        run_on("etcd");
    }

    #[test]
    fn scenarios_pass_on_mysql() {
        run_on("mysql");
    }

    #[test]
    fn scenarios_pass_on_zookeeper() {
        run_on("zookeeper");
    }
}

fn read(file: &str) -> String {
    std::fs::read_to_string(format!("{FOLDER}/{file}")).expect(file)
}

/// Returns the words of each line of an exclusion list.
fn list(file: &str) -> Vec<Vec<String>> {
    let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
    read(file).lines().filter(|line| !line.starts_with('#')).map(words).collect()
}

/// Returns the names of all scenario files, sorted.
fn scenario_files() -> Vec<String> {
    let files = std::fs::read_dir(FOLDER).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    sorted(files.filter_map(|file| file.strip_suffix(".scenario").map(str::to_owned)).collect())
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort();
    items
}

#[test]
fn every_scenario_has_a_test() {
    assert_eq!(sorted([NAMES, every_version::NAMES].concat()), scenario_files());
}

#[test]
fn every_scenario_with_one_server_has_a_cluster_test_or_is_excluded() {
    use slow::on_a_cluster;
    let exclusions = list("not_on_a_cluster.txt");
    let mut expected = scenario_files();
    expected.retain(|name| read(&format!("{name}.scenario")).lines().any(|line| line == "servers 1"));
    expected.retain(|name| !exclusions.iter().any(|words| words[0] == *name));
    assert_eq!(sorted([on_a_cluster::NAMES, on_a_cluster::every_version::NAMES].concat()), expected);
}

#[test]
fn each_exclusion_names_a_scenario_its_backends_and_a_reason() {
    let names = scenario_files();
    for words in list("not_on_stores.txt") {
        let is_backend = |name| ["all", "postgresql", "etcd", "mysql", "zookeeper"].contains(&name);
        assert!(words.len() > 2 && names.contains(&words[0]) && words[1].split(',').all(is_backend), "{words:?}");
    }
}
