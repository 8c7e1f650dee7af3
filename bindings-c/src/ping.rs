//! Health checks of a client's servers.

use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status};
use crate::ffi::{User, c_string, required};
use crate::options::{QUORLOCK_DEFAULT, duration_or_max};
use core_::{Result, ServerStatus};
use std::ffi::{c_char, c_void};
use std::time::Duration;

/// Receives one server's result from quorlock_client_ping. `address` is a host:port or socket path. `cause` is NULL if the
/// server replied, and otherwise the error. The strings are valid only during the call.
pub type quorlock_ping_fn =
    Option<unsafe extern "C" fn(user: *mut c_void, address: *const c_char, round_trip_us: u64, cause: *const c_char)>;

/// Checks every server in parallel for up to `timeout_ms`. It then calls `each` for every
/// server, on this thread, in the order of the URLs. QUORLOCK_DEFAULT selects 1 s. Returns QUORLOCK_OK even if no server replied.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_ping(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_ping_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (each, user) = (required("each", each)?, User::new(user));
        // SAFETY: the caller guarantees the function's type; the strings outlive the call.
        ping(client, timeout_ms, move |it| unsafe { each(user.pointer(), it.address, it.round_trip_us, it.cause) })
    })
}

/// Checks every server, and calls `visit` with the state of each.
fn ping(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    visit: impl Fn(&quorlock_server_state) + Send + 'static,
) -> Result<quorlock_status> {
    let (client, request) = required("client", client)?.parts();
    let timeout = match timeout_ms {
        QUORLOCK_DEFAULT => core_::bridge::PING_TIMEOUT,
        ms => duration_or_max("timeout_ms", ms)?,
    };
    request.perform(async move { client.ping(timeout).await }, move |servers| {
        servers.into_iter().for_each(|server| with_c_state(server, &visit));
        Ok(())
    })
}

/// Calls `visit` with the server's state as a C struct, which is valid only during that call.
fn with_c_state(server: ServerStatus, visit: impl FnOnce(&quorlock_server_state)) {
    let (round_trip, cause) = match server.answer {
        Ok(time) => (time, None),
        Err(cause) => (Duration::ZERO, Some(cause)),
    };
    let (address, texts) = (c_string(server.address), [cause, server.role.map(str::to_owned)]);
    let texts = texts.map(|text| text.map(c_string));
    let [cause, role] = texts.each_ref().map(|text| text.as_ref().map_or(std::ptr::null(), |text| text.as_ptr()));
    visit(&quorlock_server_state {
        address: address.as_ptr(),
        cause,
        round_trip_us: u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX),
        role,
        guarded_ms: server.guarded.map_or(0, |time| time.as_millis() as u64),
    });
}

/// One server's state. The strings are valid only during the callback.
#[repr(C)]
pub struct quorlock_server_state {
    /// The server's host:port or socket path, without credentials.
    pub address: *const c_char,
    /// The error, or NULL if the server replied.
    pub cause: *const c_char,
    /// The round-trip time, if the server replied.
    pub round_trip_us: u64,
    /// "primary", "replica" (which cannot grant locks) or "loading". NULL if the server does not report it.
    pub role: *const c_char,
    /// The time left in the restart guard, during which a restarted server's vote is restricted. 0 if it is not guarded.
    pub guarded_ms: u64,
}

/// Receives one server's state from quorlock_client_servers.
pub type quorlock_server_fn = Option<unsafe extern "C" fn(user: *mut c_void, state: *const quorlock_server_state)>;

/// Checks every server like quorlock_client_ping, and also reports its role and restart guard.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_servers(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_server_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (each, user) = (required("each", each)?, User::new(user));
        // SAFETY: the caller guarantees the function's type; the struct and its strings outlive the call.
        ping(client, timeout_ms, move |state| unsafe { each(user.pointer(), state) })
    })
}
