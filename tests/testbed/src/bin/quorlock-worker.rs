//! A client in its own process, for tests that freeze, kill or fork it: `quorlock-worker URL[,URL…] MODE NAME …`
//!
//! - `hold NAME [ttl=MS] [wait=MS] [renew=off] [max_hold=MS] [server_timeout=MS] [as=KIND]` acquires, and then runs
//!   the commands `remaining`, `release` and `extend MS` from stdin. KIND is `reader`, `writer`, `permits:N` (one of N),
//!   or `all` (NAME and `b`).
//! - `loop NAME [ttl=MS]` acquires and releases forever, and prints each fence.
//! - `fork NAME CHILDREN TIMES` acquires, and forks one child after another. Each child uses the inherited client TIMES
//!   times on its own names, and tries to release the inherited lease. Then the parent releases.
//! - `crowd NAME COUNT [body=MS] […]` connects and prints `ready`. After a line on stdin, it starts COUNT concurrent
//!   acquires of NAME, with `#` replaced by 0, 1, …. Each holds the lock for `body`, and prints when it did.
//! - `end NAME HOW` acquires and exits. `drop` drops the lease first, `exit` calls `exit`, `forget` leaks the lease,
//!   and `by signal` waits to be killed.
//! - `names NAME […]` acquires and releases NAME0, NAME1, …, 100 at a time, up to each number that it reads.
//!   With `as=held` it keeps the leases, and with `as=drop-in` it locks as the drop-ins do.
//!
//! Each output line has the event, the time since boot in ms, and details: `acquired T FENCE`, `failed T KIND`,
//! `lost T REASON`, `remaining T MS`, `released T true`, `extended T MS`, `child T held=… release=… times=…`,
//! `served T FENCE FROM_US TO_US` and `done T ACQUIRED FAILED`.

use quorlock::blocking::{Client, Lease, Lock};
use quorlock::{LockOptions, Wait, bridge::PlainLock};
use quorlock_tests::boot_time;
use std::io::BufRead;
use std::time::Duration;
use tokio::task::JoinSet;

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let [urls, mode, name, ref rest @ ..] = args[..] else { panic!("too few arguments: {args:?}") };
    let ttl = rest.iter().find_map(|word| word.strip_prefix("ttl=")).map_or(ms("2000"), ms);
    let urls: Vec<_> = urls.split(',').collect();
    let mut client_options = quorlock_tests::options_for_ttl(ttl);
    if let Some(timeout) = rest.iter().find_map(|word| word.strip_prefix("server_timeout=")) {
        client_options.server_timeout = Some(ms(timeout));
    }
    if let "crowd" | "names" = mode {
        let client = quorlock::Client::with_options(urls, client_options).expect("make the client");
        return if mode == "crowd" { crowd(&client, name, rest) } else { names(&client, name, rest) };
    }
    let client = Client::with_options(urls, client_options).expect("make the client");
    match mode {
        "hold" => hold(&client, name, rest),
        "loop" => {
            let lock = client.lock_with(name, options(rest)).expect("options");
            loop {
                let lease = lock.acquire().expect("acquire");
                report("acquired", lease.as_async().fence());
                lease.release().expect("release");
            }
        }
        "fork" => fork(&client, name, rest),
        "end" => {
            let lease = client.lock(name).acquire().expect("acquire");
            match rest {
                ["exit"] => std::process::exit(0),
                ["forget"] => std::mem::forget((lease, client)),
                ["by signal", busy_with] => {
                    report("acquired", lease.fence());
                    match *busy_with {
                        "a wait" => drop(client.lock(name).acquire()),
                        "short calls" => while client.inspect(name).is_ok() {},
                        "work" => loop {
                            std::hint::black_box(vec![1; 1000]);
                        },
                        _ => loop {
                            std::thread::park();
                        },
                    }
                }
                _ => drop((lease, client)),
            }
        }
        other => panic!("no such mode: {other}"),
    }
}

fn report(event: &str, details: impl std::fmt::Display) {
    println!("{event} {} {details}", boot_time().as_millis());
}

fn hold(client: &Client, name: &str, rest: &[&str]) {
    let lease = match lock(client, name, rest).acquire() {
        Ok(lease) => lease,
        Err(error) => return report("failed", error.kind().name()),
    };
    report("acquired", lease.as_async().fence());
    lease.as_async().on_lost(Some(Box::new(|reason| report("lost", reason.name()))));
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        match line.split_once(' ').unwrap_or((&line, "")) {
            ("remaining", _) => report("remaining", lease.as_async().remaining().as_millis()),
            ("release", _) => report("released", outcome(lease.release())),
            ("extend", ttl) => report("extended", outcome(lease.extend(Some(ms(ttl))).map(|left| left.as_millis()))),
            other => panic!("no such command: {other:?}"),
        }
    }
}

fn lock(client: &Client, name: &str, rest: &[&str]) -> Lock {
    let (kinds, rest): (Vec<_>, Vec<_>) = rest.iter().copied().partition(|word: &&str| word.starts_with("as="));
    let options = options(&rest);
    let lock = match kinds.first().map(|kind| kind.split_once(':').unwrap_or((kind, ""))) {
        None => return client.lock_with(name, options).expect("options"),
        Some(("as=all", _)) => return client.lock_all([name, "b"], options).expect("options"),
        Some(("as=reader", _)) => client.rw_lock(name).expect("a name").read(),
        Some(("as=writer", _)) => client.rw_lock(name).expect("a name").write(),
        Some(("as=permits", n)) => client.semaphore(name, n.parse().expect("a number")).expect("a name").permit(),
        other => panic!("no such kind: {other:?}"),
    };
    lock.ttl(options.ttl.expect("this kind needs a ttl"))
}

fn fork(client: &Client, name: &str, rest: &[&str]) {
    let [children, times] = rest[..] else { panic!("fork needs two numbers") };
    let lease = client.lock(name).acquire().expect("acquire in the parent");
    report("acquired", lease.as_async().fence());
    for child in 0..children.parse().expect("a number of children") {
        #[allow(unsafe_code)]
        // SAFETY: the purpose of this mode is to test that the child of a multi-threaded process can use the client.
        let pid = unsafe { libc::fork() };
        if pid == 0 {
            use_in_child(client, lease, child, times.parse().expect("a number of times"));
            // Returning from `main` drops the inherited objects.
            return;
        }
        let pid = rustix::process::Pid::from_raw(pid).expect("fork");
        let end =
            rustix::process::waitpid(Some(pid), rustix::process::WaitOptions::empty()).expect("wait for the child");
        assert_eq!(end.and_then(|(_, status)| status.exit_status()), Some(0), "the child exits successfully");
    }
    report("released", outcome(lease.release()));
}

fn use_in_child(client: &Client, lease: Lease, child: u32, times: u32) {
    let mut acquired = 0;
    for time in 0..times {
        let own = client.lock(format!("child-{child}-{time}")).try_acquire().expect("try in the child");
        acquired += u32::from(own.expect("nobody else wants it").release().expect("release in the child"));
    }
    let held = lease.as_async().held();
    report("child", format_args!("held={held} release={} times={acquired}", outcome(lease.release())));
}

#[tokio::main(flavor = "current_thread")]
async fn crowd(client: &quorlock::Client, name: &str, rest: &[&str]) {
    let (count, rest) = rest.split_first().expect("crowd needs a number");
    let (body, rest) = match rest.split_first().and_then(|(first, rest)| Some((first.strip_prefix("body=")?, rest))) {
        Some((body, rest)) => (ms(body), rest),
        None => (Duration::ZERO, rest),
    };
    client.ping(Duration::from_secs(5)).await.expect("ping");
    report("ready", "");
    std::io::stdin().lock().lines().next();
    let mut tasks = JoinSet::new();
    for number in 0..count.parse::<usize>().expect("a number of waiters") {
        let name = name.replace('#', &number.to_string());
        let lock = client.lock_with(name, options(rest)).expect("options");
        tasks.spawn(async move {
            match lock.acquire().await {
                Ok(lease) => {
                    let from = boot_time().as_micros();
                    tokio::time::sleep(body).await;
                    let to = boot_time().as_micros();
                    lease.release().await.expect("release");
                    report("served", format_args!("{} {from} {to}", lease.fence()));
                }
                Err(error) => report("failed", error.kind().name()),
            }
        });
    }
    tasks.join_all().await;
    std::io::stdin().lock().lines().for_each(drop);
}

#[tokio::main(flavor = "current_thread")]
async fn names(client: &quorlock::Client, name: &str, rest: &[&str]) {
    // Transparent huge pages would add 2 MiB steps to the memory that tests measure.
    #[cfg(target_os = "linux")]
    #[allow(unsafe_code)]
    // SAFETY: the call only changes that setting.
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0)
    };
    let mut from = 0;
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let to: usize = line.parse().expect("a number of names");
        let mut tasks = JoinSet::new();
        for first in from..to.min(from + 100) {
            let locks: Vec<_> = (first..to).step_by(100).collect();
            let (client, name, options) = (client.clone(), name.to_owned(), options(rest));
            let (is_held, is_drop_in) = (rest.contains(&"as=held"), rest.contains(&"as=drop-in"));
            tasks.spawn(async move {
                let mut taken = 0;
                for number in &locks {
                    let lock = client.lock_with(format!("{name}{number}"), options.clone()).expect("options");
                    if is_drop_in {
                        let lock = PlainLock::new(&client, vec![lock.name()], None, ms("100")).expect("options");
                        let grant = lock.acquire(None, options.ttl).await.expect("acquire");
                        grant.keep();
                        taken += usize::from(lock.release(grant.token.clone()).await.is_ok());
                    } else if is_held {
                        taken += usize::from(lock.acquire().await.map(std::mem::forget).is_ok());
                    } else if let Ok(lease) = lock.acquire().await {
                        taken += usize::from(lease.release().await.expect("release"));
                    }
                }
                (taken, locks.len() - taken)
            });
        }
        let (taken, failed) = tasks.join_all().await.into_iter().fold((0, 0), |(a, b), (c, d)| (a + c, b + d));
        report("done", format_args!("{taken} {failed}"));
        from = to;
    }
}

fn outcome<T: std::fmt::Display>(result: quorlock::Result<T>) -> String {
    result.map_or_else(|error| error.kind().name().to_owned(), |value| value.to_string())
}

fn options(words: &[&str]) -> LockOptions {
    let mut options = LockOptions::default();
    for word in words {
        match word.split_once('=') {
            Some(("ttl", value)) => options.ttl = Some(ms(value)),
            Some(("wait", value)) => options.wait = Some(Wait::For(ms(value))),
            Some(("max_hold", value)) => options.max_hold = Some(ms(value)),
            Some(("renew", value)) => options.renew = Some(value != "off"),
            Some(("server_timeout" | "as", _)) => {}
            _ => panic!("no such option: {word}"),
        }
    }
    options
}

fn ms(text: &str) -> Duration {
    Duration::from_millis(text.parse().expect("milliseconds"))
}
