//! A scripted TCP server, for replies that no real server or proxy can be made to send.

use crate::Port;
use std::net::TcpStream;
use std::sync::Arc;

/// Starts a server that runs `serve` on a new thread for each connection, until the process ends. Returns its Redis URL.
pub fn fake_server(serve: impl Fn(TcpStream) + Send + Sync + 'static) -> String {
    let (port, serve) = (Port::reserve(), Arc::new(serve));
    let (url, listener) = (format!("redis://{}", port.address), port.listen());
    std::thread::spawn(move || {
        let _reserved = port;
        for stream in listener.incoming().map_while(Result::ok) {
            let serve = serve.clone();
            std::thread::spawn(move || serve(stream));
        }
    });
    url
}
