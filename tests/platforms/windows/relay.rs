//! Stands in for `quorlock-testbed` on Windows. It sends its arguments as one line to `testbed_server.py`, which starts the real testbed on
//! Linux, and then relays stdin and stdout.

use std::io::{self, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};

fn main() -> io::Result<()> {
    let port = std::env::var("QUORLOCK_TESTBED_PORT").ok().and_then(|port| port.parse().ok());
    let mut answers = TcpStream::connect((Ipv4Addr::LOCALHOST, port.expect("QUORLOCK_TESTBED_PORT is a port")))?;
    answers.set_nodelay(true)?;
    let mut commands = answers.try_clone()?;
    writeln!(commands, "{}", std::env::args().skip(1).collect::<Vec<_>>().join(" "))?;
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut commands);
        commands.shutdown(Shutdown::Write)
    });
    io::copy(&mut answers, &mut io::stdout()).map(drop)
}
