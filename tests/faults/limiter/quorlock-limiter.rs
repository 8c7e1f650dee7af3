//! The Rust worker of the rate limit test: `quorlock-limiter URL take|acquire SECONDS LIMIT BURST`.
//! tests/faults/limiter/run.py describes its output.

use quorlock::blocking::Client;
use quorlock::{ClientOptions, Rate, Wait};
use std::time::{Duration, Instant};

fn main() -> quorlock::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [url, mode, seconds, limit, burst] = &args[..] else { panic!("URL take|acquire SECONDS LIMIT BURST") };
    let number = |text: &String| text.parse::<u64>().expect("a whole number");
    let options = ClientOptions { server_timeout: Some(Duration::from_secs(5)), ..Default::default() };
    let rate = Rate { limit: number(limit), per: Duration::from_secs(1), burst: Some(number(burst)), batch: None };
    let limiter = Client::with_options(url, options)?.rate_limit("api", rate)?;
    let _ = limiter.peek()?;
    println!("ready");
    std::io::stdin().read_line(&mut String::new()).expect("a line");
    let end = Instant::now() + Duration::from_secs(number(seconds));
    let (mut admitted, mut decisions) = (0, 0);
    while Instant::now() < end {
        if mode == "take" {
            admitted += u64::from(limiter.take(1)?.allowed);
            decisions += 1;
        } else {
            admitted += u64::from(limiter.acquire(1, Wait::Forever)?.allowed);
        }
    }
    println!("{admitted} {decisions}");
    Ok(())
}
