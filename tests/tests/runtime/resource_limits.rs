//! A system that gives no thread or no descriptor, for a while.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{apart, ms, patient};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn without_descriptors_it_is_told_and_with_them_it_works() {
    apart(|url| {
        let all = getrlimit(Resource::Nofile);
        let client = Client::with_options(url, patient(ms(2000))).unwrap();
        let open = std::fs::read_dir("/proc/self/fd").unwrap().count() as u64 - 1;
        for more in 0..12 {
            // So many are there: for a part of what is needed, or all.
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
fn without_threads_it_is_told_and_with_them_it_works() {
    apart(|url| {
        #[allow(unsafe_code)]
        // SAFETY: changes who this process is; root has no limit.
        unsafe {
            assert!(libc::geteuid() != 0 || libc::setgid(65534) == 0 && libc::setuid(65534) == 0);
        }
        let all = getrlimit(Resource::Nproc);
        let port = url.rsplit(':').next().unwrap();
        for url in [url.to_owned(), format!("redis://localhost:{port}")] {
            let client = Client::with_options(url, patient(ms(1000))).unwrap();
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
