//! Memory use must not grow with the number of lock names or with time, in the client or on the server.

use crate::support::WORKER;
use quorlock::blocking::Client;
use quorlock_tests::{PipedProcess, Server, eventually, leftover_keys, ms, options_for_ttl, queue_length};

const MIB: i64 = 1 << 20;

/// Lets a worker in the mode `names` continue up to this number. Returns how many acquires succeeded and failed.
fn up_to(worker: &mut PipedProcess, number: usize) -> (usize, usize) {
    worker.send_line(&number.to_string());
    let line = worker.read_line().expect("the worker is running");
    let words: Vec<_> = line.split(' ').collect();
    assert_eq!(words[0], "done", "{line}");
    (words[2].parse().unwrap(), words[3].parse().unwrap())
}

/// Returns the server's memory use in bytes.
fn used_memory(server: &Server) -> i64 {
    server.info_number("memory", "used_memory")
}

mod slow {
    use super::*;

    /// Returns by how many bytes each further name grows a worker with these arguments.
    fn growth_per_name(arguments: &[&str], warm_up: usize, names: usize) -> i64 {
        let server = Server::start();
        let mut worker = PipedProcess::start(WORKER, &[&[&server.url(), "names", "a"], arguments].concat());
        assert_eq!(up_to(&mut worker, warm_up), (warm_up, 0));
        let before = worker.process.resident();
        assert_eq!(up_to(&mut worker, warm_up + names), (names, 0));
        let growth = (worker.process.resident() - before) / names as i64;
        assert!(worker.finish());
        println!("{growth} bytes for each name");
        growth
    }

    #[test]
    fn the_client_keeps_no_memory_per_name() {
        assert!(growth_per_name(&[], 4_000, 40_000) < 52);
    }

    #[test]
    fn a_released_drop_in_lock_keeps_no_memory() {
        assert!(growth_per_name(&["as=drop-in", "ttl=30000"], 4_000, 20_000) < 52);
    }

    #[test]
    fn a_held_lease_is_small() {
        assert!(growth_per_name(&["as=held", "ttl=600000"], 1_000, 10_000) < 2_000);
    }

    #[test]
    fn the_client_keeps_no_memory_per_busy_name() {
        let server = Server::start();
        let hold =
            "for i = ARGV[1], ARGV[2] - 1 do redis.call('SET', 'lock:{b' .. i .. '}', 'another', 'PX', 600000) end";
        server.cmd(&["EVAL", hold, "0", "0", "31000"]);
        // With a wait, each acquire enters the queue briefly.
        let mut worker = PipedProcess::start(WORKER, &[&server.url(), "names", "b", "wait=30"]);
        assert_eq!(up_to(&mut worker, 1_000), (0, 1_000));
        // A leak per name shows in every batch of 10,000. A one-time step of the allocator does not.
        let growths = [11_000, 21_000, 31_000].map(|number| {
            let before = worker.process.resident();
            assert_eq!(up_to(&mut worker, number), (0, 10_000));
            worker.process.resident() - before
        });
        assert!(growths.iter().any(|&growth| growth < MIB), "{growths:?} bytes");
        eventually("no queue is left", || server.keys("*:queue").is_empty());
        assert!(worker.finish());
    }

    #[test]
    fn a_long_wait_does_not_grow_the_client() {
        // The short TTL makes each waiter check the lock many times.
        std::thread::scope(|scope| {
            for count in [1, 3] {
                scope.spawn(move || {
                    let servers: Vec<Server> = (0..count).map(|_| Server::start()).collect();
                    let urls: Vec<String> = servers.iter().map(Server::url).collect();
                    let holder = Client::with_options(&urls[..], options_for_ttl(ms(1000))).unwrap();
                    let held = holder.lock("a").ttl(ms(1000)).acquire().unwrap();
                    let crowd = [&urls.join(","), "crowd", "a", "51", "ttl=1000", "wait=60000"];
                    let mut worker = PipedProcess::start(WORKER, &crowd);
                    assert!(worker.read_line().unwrap().starts_with("ready "));
                    worker.send_line("go");
                    if count == 1 {
                        eventually("all are queued", || queue_length(&servers[0], "a") == 51);
                    }
                    std::thread::sleep(ms(1000));
                    let before = worker.process.resident();
                    std::thread::sleep(ms(4000));
                    let growth = worker.process.resident() - before;
                    assert!(growth < MIB / 2, "{count} servers: {growth} bytes");
                    assert!(held.release().unwrap());
                    assert!((0..51).all(|_| worker.read_line().unwrap().starts_with("served ")));
                });
            }
        });
    }

    #[test]
    fn the_server_keeps_only_the_fence_and_only_for_an_hour() {
        const NAMES: i64 = 10_000;
        let server = Server::start();
        let mut worker = PipedProcess::start(WORKER, &[&server.url(), "names", "a"]);
        assert_eq!(up_to(&mut worker, 100), (100, 0));
        server.cmd(&["FLUSHALL"]);
        let before = used_memory(&server);
        assert_eq!(up_to(&mut worker, 100 + NAMES as usize), (NAMES as usize, 0));
        assert_eq!(leftover_keys(&server), [""; 0]);
        let fences = server.keys("lock:*:fence");
        assert_eq!(fences.len(), NAMES as usize);
        let hour = 3600 * 1000;
        for fence in fences.iter().step_by(100) {
            let pttl = server.pttl(fence);
            assert!(pttl > hour - 60_000 && pttl < hour + 60_000, "{fence} lives for {pttl} ms");
        }
        let each = (used_memory(&server) - before) / NAMES;
        assert!(each < 250, "{each} bytes a fence");
        // This simulates the end of the hour.
        let expire = "for _, key in ipairs(redis.call('KEYS', 'lock:*:fence')) do redis.call('PEXPIRE', key, 1) end";
        server.cmd(&["EVAL", expire, "0"]);
        eventually("the fences are gone", || server.keys("lock:*:fence").is_empty());
        // The server shrinks its hash table in the background.
        eventually("the memory is freed", || used_memory(&server) - before < 2 * MIB / 10);
        assert!(worker.finish());
    }
}
