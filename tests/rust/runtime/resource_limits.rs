//! A process that temporarily runs out of file descriptors or threads.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{in_subprocess, ms, options_for_ttl};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn running_out_of_descriptors_is_reported_and_recoverable() {
    in_subprocess(|url| {
        let all = getrlimit(Resource::Nofile);
        let client = Client::with_options(url, options_for_ttl(ms(2000))).unwrap();
        let open = std::fs::read_dir("/proc/self/fd").unwrap().count() as u64 - 1;
        for more in 0..12 {
            // The limit allows some or all of the descriptors that the client needs.
            setrlimit(Resource::Nofile, Rlimit { current: Some(open + more), ..all }).unwrap();
            let tried = client.lock("a").wait(ms(0)).acquire();
            setrlimit(Resource::Nofile, all).unwrap();
            match tried {
                Ok(lease) => assert!(lease.release().unwrap()),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{more}: {error}");
                    assert!(error.to_string().contains("open files"), "{more}: {error}");
                }
            }
        }
        assert!(client.lock("a").wait(ms(5000)).acquire().unwrap().release().unwrap());
    });
}

#[test]
fn running_out_of_threads_is_reported_and_recoverable() {
    in_subprocess(|url| {
        #[allow(unsafe_code)]
        // SAFETY: the calls only change this process's user, because root is exempt from the limit.
        unsafe {
            assert!(libc::geteuid() != 0 || libc::setgid(65534) == 0 && libc::setuid(65534) == 0);
        }
        let all = getrlimit(Resource::Nproc);
        let port = url.rsplit(':').next().unwrap();
        for url in [url.to_owned(), format!("redis://localhost:{port}")] {
            let client = Client::with_options(url, options_for_ttl(ms(1000))).unwrap();
            setrlimit(Resource::Nproc, Rlimit { current: Some(0), ..all }).unwrap();
            for _ in 0..2 {
                let error = client.lock("a").wait(ms(0)).acquire().unwrap_err();
                assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                assert!(error.to_string().contains("ulimit -u"), "{error}");
            }
            setrlimit(Resource::Nproc, all).unwrap();
            let lease = client.lock("a").ttl(ms(1000)).wait(ms(5000)).acquire().unwrap();
            std::thread::sleep(ms(2000));
            assert!(lease.held(), "it is renewed");
            assert!(lease.release().unwrap());
        }
    });
}
