//! The options of a client.

use crate::credentials::{self, quorlock_credentials_fn, quorlock_credentials_free_fn};
use crate::error::{quorlock_status, status};
use crate::ffi::{optional_text, optional_text_up_to, required};
use crate::options::{QUORLOCK_DEFAULT, duration, flag, read, wait};
use core_::{ClientOptions, MAX_LABEL_BYTES, MAX_NAME_BYTES, Result, bridge};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;

/// Options of a client. Initialize with QUORLOCK_CLIENT_OPTIONS_INIT or quorlock_client_options_init.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_client_options {
    /// sizeof(quorlock_client_options), so that the library knows which fields your program has.
    pub size: usize,
    /// The default TTL of this client's locks. Default: 30000.
    pub ttl_ms: u32,
    /// The default timeout for acquiring. Default: QUORLOCK_FOREVER.
    pub wait_ms: u32,
    /// A hard timeout for one request to one server, including connecting. Default: 1000 with one URL and 50 on a quorum.
    /// On Redis, the default is extended for distant or slow servers.
    pub server_timeout_ms: u32,
    /// 1 uses a lock's name as its Redis key, to share locks with other libraries. Default: 0.
    pub exact_keys: u32,
    /// How long a waiter has to claim a lock that is handed to it. Default: 1000.
    pub claim_window_ms: u32,
    /// The fraction of the TTL reserved for clock drift, from 0 to 0.5. Default: 0.01.
    pub drift: f64,
    /// The default label of this client's locks, or NULL for none.
    pub label: *const c_char,
    /// The prefix of every key, without braces. NULL selects "lock:".
    pub prefix: *const c_char,
    /// The certificates to trust for TLS, as a path or PEM content. NULL selects the system's CAs.
    pub ca_file: *const c_char,
    /// The client certificate, as a path or PEM content, or NULL. It may include the key.
    pub client_cert: *const c_char,
    /// The client certificate's private key, as a path or PEM content, or NULL.
    pub client_key: *const c_char,
    /// How long the restart guard lasts. On a quorum, a lease is lost if no majority confirms it for this long, whatever its
    /// TTL. Elsewhere, longer TTLs are rejected if it is set. Default: 60000.
    pub max_ttl_ms: u32,
    /// With 1, a restarted server does not vote until any lock that it forgot has expired. With 0, it votes immediately. By
    /// default, a quorum is guarded against a minority restarting, and a single server is not guarded. 0 also accepts servers
    /// that evict held locks, finished jobs or counters, and ignores flushes.
    pub restart_guard: u32,
    /// How many replicas must confirm a grant or an update. Not available on a quorum. 0 waits for none. Default: those that the primary
    /// has, without one that is lost.
    pub confirm_replicas: u32,
    /// How long a fencing token is retained beyond the TTL, and so how far a server's clock may be set back.
    /// Default: 1 h, or `max_ttl_ms` if that is longer.
    pub keep_fence_ms: u32,
    /// The user to log in as, or NULL for the URL's. It needs no escaping.
    pub username: *const c_char,
    /// The password, or NULL for the URL's. It needs no escaping. Set only one of password, password_file and credentials.
    pub password: *const c_char,
    /// The path of a file that contains the password, or NULL. It is read again for new connections.
    pub password_file: *const c_char,
    /// A function that supplies the current password or token, or NULL.
    pub credentials: quorlock_credentials_fn,
    /// The argument of credentials and credentials_free.
    pub credentials_user: *mut c_void,
    /// Frees credentials_user, or NULL if that stays valid until the process exits.
    pub credentials_free: quorlock_credentials_free_fn,
    /// 1 turns off verification of the server's TLS certificate, which lets anybody on the network path impersonate the server,
    /// and logs a warning. Default: 0. This is the other languages' tls_verify, inverted. With 0, certificates are
    /// verified, except on PostgreSQL and MySQL. There, add `sslmode=require` to the URL.
    pub tls_skip_verify: u32,
    /// The language that others see for this client's locks, such as "go": up to 32 ASCII letters, digits or characters of
    /// "+#._-". NULL selects "c".
    pub language: *const c_char,
}

/// Sets every field to its default, like QUORLOCK_CLIENT_OPTIONS_INIT. Call it as quorlock_client_options_init.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_options_init_language(
    options: Option<&mut MaybeUninit<quorlock_client_options>>,
) -> quorlock_status {
    status((), || {
        required("options", options)?.write(quorlock_client_options {
            size: size_of::<quorlock_client_options>(),
            ttl_ms: QUORLOCK_DEFAULT,
            wait_ms: QUORLOCK_DEFAULT,
            server_timeout_ms: QUORLOCK_DEFAULT,
            exact_keys: QUORLOCK_DEFAULT,
            claim_window_ms: QUORLOCK_DEFAULT,
            drift: f64::from(QUORLOCK_DEFAULT),
            label: std::ptr::null(),
            prefix: std::ptr::null(),
            ca_file: std::ptr::null(),
            client_cert: std::ptr::null(),
            client_key: std::ptr::null(),
            max_ttl_ms: QUORLOCK_DEFAULT,
            restart_guard: QUORLOCK_DEFAULT,
            keep_fence_ms: QUORLOCK_DEFAULT,
            confirm_replicas: QUORLOCK_DEFAULT,
            username: std::ptr::null(),
            password: std::ptr::null(),
            password_file: std::ptr::null(),
            credentials: None,
            credentials_user: std::ptr::null_mut(),
            credentials_free: None,
            tls_skip_verify: QUORLOCK_DEFAULT,
            language: std::ptr::null(),
        });
        Ok(())
    })
}

/// # Safety
/// As [`lock_options`](crate::options::lock_options).
pub(crate) unsafe fn client_options(options: *const quorlock_client_options) -> Result<ClientOptions> {
    let defaults = ClientOptions { language: Some("c"), ..ClientOptions::default() };
    // SAFETY: guaranteed by the caller.
    let Some(o) = (unsafe { read("options", options) })? else { return Ok(defaults) };
    // SAFETY: guaranteed by the caller, for each of the strings.
    let text = |parameter, text| unsafe { optional_text(parameter, text) };
    // SAFETY: as above.
    let short_text = |parameter, text, max_bytes| unsafe { optional_text_up_to(parameter, text, max_bytes) };
    Ok(ClientOptions {
        // First, so that an invalid option after it still frees the user's pointer.
        credentials: credentials::provider(o.credentials, o.credentials_user, o.credentials_free),
        ttl: duration("ttl_ms", o.ttl_ms)?,
        wait: wait(o.wait_ms)?,
        server_timeout: duration("server_timeout_ms", o.server_timeout_ms)?,
        exact_keys: flag("exact_keys", o.exact_keys)?,
        claim_window: duration("claim_window_ms", o.claim_window_ms)?,
        max_ttl: duration("max_ttl_ms", o.max_ttl_ms)?,
        restart_guard: flag("restart_guard", o.restart_guard)?,
        confirm_replicas: Some(o.confirm_replicas).filter(|count| *count != QUORLOCK_DEFAULT),
        keep_fence: duration("keep_fence_ms", o.keep_fence_ms)?,
        drift: Some(o.drift).filter(|drift| *drift != f64::from(QUORLOCK_DEFAULT)),
        label: short_text("label", o.label, MAX_LABEL_BYTES)?,
        prefix: short_text("prefix", o.prefix, MAX_NAME_BYTES)?,
        ca_file: text("ca_file", o.ca_file)?,
        client_cert: text("client_cert", o.client_cert)?,
        client_key: text("client_key", o.client_key)?,
        username: text("username", o.username)?,
        password: text("password", o.password)?,
        password_file: text("password_file", o.password_file)?.map(Into::into),
        tls_verify: (flag("tls_skip_verify", o.tls_skip_verify)? == Some(true)).then_some(false),
        language: text("language", o.language)?.as_deref().map(bridge::language).transpose()?.or(defaults.language),
    })
}
