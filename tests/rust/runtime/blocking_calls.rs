//! A thread in a blocking call polls the sockets for the whole process. It must do so even if its calls never wait, like those of a
//! retry loop during an outage.

use crate::support::locks::wait_until_connected;
use quorlock::blocking::Client;
use quorlock::bridge::block_on;
use quorlock_tests::{Server, eventually, in_subprocess, ms};

#[test]
fn a_client_reconnects_during_calls_that_never_wait() {
    in_subprocess(|_| {
        let server = Server::start();
        let client = Client::new(server.url()).unwrap();
        // quorlock's thread can poll the sockets between two calls, if it is scheduled in time. It does not win every round.
        for _ in 0..5 {
            wait_until_connected(&client);
            let old = server.clients();
            block_on(async {
                // The ticker also polls the sockets, for 100 ms after a request.
                std::thread::sleep(ms(200));
                server.kill_clients();
            });
            block_on(async {
                eventually("the client opens a new connection", || server.clients().iter().any(|id| !old.contains(id)));
            });
        }
    });
}
