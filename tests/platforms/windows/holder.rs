//! Acquires the lock `main` on the main thread and `busy` on a thread that never ends, and then exits. Usage: windows-holder URL HOW

use quorlock::blocking::Client;
use std::sync::mpsc::channel;
use std::time::Duration;

fn main() -> quorlock::Result<()> {
    let [_, url, how] = &std::env::args().collect::<Vec<_>>()[..] else { panic!("usage: windows-holder URL HOW") };
    let options = quorlock::ClientOptions { server_timeout: Some(Duration::from_secs(5)), ..Default::default() };
    let client = Client::with_options([url.as_str()], options)?;
    let (busy, (acquired, wait)) = (client.lock("busy"), channel());
    std::thread::spawn(move || {
        let _lease = busy.acquire().expect("the lock is free");
        acquired.send(()).expect("the main thread is waiting");
        loop {
            std::thread::park();
        }
    });
    wait.recv().expect("the thread has its lock");
    let lease = client.lock("main").acquire()?;
    match how.as_str() {
        "exit" => std::process::exit(3),
        "forget" => std::mem::forget(lease),
        _ => drop(lease),
    }
    Ok(())
}
