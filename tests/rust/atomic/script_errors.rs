//! The error of a caller's script has a true outcome, also in a transaction, and names the script's line.

mod every_version {
    use crate::atomic::support::assert_error;
    use crate::support::client_with_long_timeout;
    use quorlock::ErrorKind::Refused;
    use quorlock::Outcome::{NotApplied, Partly, Unknown};
    use quorlock::atomic::TransactionOptions;
    use quorlock::{Error, Outcome, blocking::Atomic};
    use quorlock_tests::Server;

    const WRITE: &str = "redis.call('SET', KEYS[1], 'written')";
    const WRONG_TYPE: &[&str] = &["INCR", "hash"];
    /// Ways to fail. Some imitate an error with which the server would not have started the script.
    const FAILURES: [&str; 6] = [
        "redis.call('INCR', KEYS[2])",
        "local count = nil + 1",
        "return redis.error_reply('CLOSED the sale has ended')",
        "error({err = 'NOSCRIPT No matching script. Please use EVAL.'})",
        "error({err = 'ERR Error compiling script (new function)'})",
        "error({err = 'ERR Function not found'})",
    ];

    fn atomic_with_a_hash(url: &str) -> Atomic {
        let atomic = client_with_long_timeout(url).atomic();
        atomic.eval(&["hash"], "redis.call('HSET', KEYS[1], 1, 2)", &[]).unwrap();
        atomic
    }

    fn commit(atomic: &Atomic, commands: &[&[&str]]) -> Error {
        let transaction = atomic.transaction(["key"], TransactionOptions::default(), |tx| {
            commands.iter().try_for_each(|words| tx.queue(&words.iter().map(|it| it.as_bytes()).collect::<Vec<_>>()))
        });
        transaction.unwrap_err()
    }

    fn assert_outcome(atomic: &Atomic, commands: &[&[&str]], outcome: Outcome) {
        assert_error(&format!("{commands:?}"), &commit(atomic, commands), Refused, outcome, "command ");
        let has_written = atomic.compare_and_set("key", Some(b"written"), None, None).unwrap();
        assert_eq!(has_written, outcome != NotApplied, "{commands:?}");
    }

    #[test]
    fn a_queued_script_that_fails_after_its_start_has_an_unknown_outcome() {
        let server = Server::start();
        for url in [&server.url(), "memory://queued-scripts"] {
            let atomic = atomic_with_a_hash(url);
            for failure in FAILURES {
                let script: &[&str] = &["eval", &format!("{WRITE} {failure}"), "2", "key", "hash"];
                assert_outcome(&atomic, &[script], Unknown);
                assert_outcome(&atomic, &[WRONG_TYPE, script, WRONG_TYPE], Unknown);
                assert_outcome(&atomic, &[script, &["SET", "other", "1"]], Partly);
                assert_outcome(&atomic, &[script, &["NOSUCH"]], NotApplied);
            }
            let forged = format!("{WRITE} return {{err = 'NOSCRIPT No matching script. Please use EVAL.'}}");
            assert_outcome(&atomic, &[&["EVAL", WRITE, "2", "key"]], NotApplied);
            assert_outcome(&atomic, &[&["EVAL", &forged, "1", "key"]], Unknown);
            assert_outcome(&atomic, &[&["EVAL", &format!("{WRITE} end"), "1", "key"], WRONG_TYPE], NotApplied);
        }
    }

    #[test]
    fn a_queued_hash_or_function_is_not_applied_only_if_it_is_missing_or_read_only() {
        let server = Server::start();
        let atomic = atomic_with_a_hash(&server.url());
        let call =
            |command, name: &str, outcome| assert_outcome(&atomic, &[&[command, name, "2", "key", "hash"]], outcome);
        call("EVALSHA", &"0".repeat(40), NotApplied);
        for failure in FAILURES {
            let script = format!("{WRITE} {failure}");
            let hash = server.cmd(&["SCRIPT", "LOAD", &script]);
            call("EVALSHA", hash.as_str().unwrap(), Unknown);
            // Redis 6 has neither functions nor the read-only forms, so it aborts the transaction.
            if !Server::is_redis_6() {
                let library = format!("#!lua name=shop\nredis.register_function('sell', function(KEYS) {script} end)");
                server.cmd(&["FUNCTION", "LOAD", "REPLACE", &library]);
                call("FCALL", "sell", Unknown);
                let message = commit(&atomic, &[&["FCALL", "sell", "2", "other", "hash"]]).to_string();
                let has_line = message.contains("user_function:2") || message.contains("(line 2 of the script)");
                assert!(has_line || failure.starts_with("return"), "{message}");
            }
            call("FCALL", "missing", NotApplied);
            call("EVAL_RO", &script, NotApplied);
            call("EVALSHA_RO", hash.as_str().unwrap(), NotApplied);
            call("FCALL_RO", "sell", NotApplied);
        }
    }

    #[test]
    fn an_error_names_the_line_of_the_callers_script_once() {
        let server = Server::start();
        for url in [&server.url(), "memory://script-lines"] {
            let atomic = atomic_with_a_hash(url);
            for (failure, text) in [(FAILURES[0], "(line 37 of the script)"), (FAILURES[1], "user_script:37:")] {
                let script = format!("{}{failure}", "-- a comment\n".repeat(36));
                for error in [
                    atomic.eval(&["key", "hash"], &script, &[]).unwrap_err(),
                    atomic.fenced_update(&["key", "hash"], 1, &script, &[]).unwrap_err(),
                    commit(&atomic, &[&["EVAL", &script, "2", "key", "hash"]]),
                ] {
                    assert_error(url, &error, Refused, Unknown, text);
                    let message = error.to_string();
                    assert!(message.contains("line 37") != message.contains("user_script:37"), "{message}");
                }
            }
        }
    }

    #[test]
    fn a_read_in_a_transaction_names_the_line_too() {
        let server = Server::start();
        let read = atomic_with_a_hash(&server.url()).transaction(["key"], TransactionOptions::default(), |tx| {
            tx.read(&[b"EVAL_RO", b"\nreturn redis.call('GET', KEYS[1])", b"1", b"hash"])
        });
        let error = read.unwrap_err();
        assert!(Server::is_redis_6() || error.to_string().contains("(line 2 of the script)"), "{error}");
    }

    #[test]
    fn an_error_names_no_line_of_quorlocks_own_scripts() {
        let server = Server::start();
        server.cmd(&["ACL", "SETUSER", "default", "-time"]);
        let error = client_with_long_timeout(server.url()).lock("a").try_acquire().unwrap_err();
        assert!(error.kind() == Refused && !error.to_string().contains("(line "), "{error}");
    }
}
