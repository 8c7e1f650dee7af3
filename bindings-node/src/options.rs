//! Converts the caller's options for the core, which fills in defaults and validates them. All durations are in milliseconds.

use napi_derive::napi;
use quorlock::{Error, LockOptions, Result, Unit, Wait, duration};
use std::time::Duration;

/// The caller's options for a client.
#[napi(object)]
pub struct ClientOptions {
    pub ttl: Option<f64>,
    pub wait: Option<f64>,
    pub label: Option<String>,
    pub server_timeout: Option<f64>,
    pub drift: Option<f64>,
    pub prefix: Option<String>,
    pub exact_keys: Option<bool>,
    pub claim_window: Option<f64>,
    pub max_ttl: Option<f64>,
    pub keep_fence: Option<f64>,
    pub restart_guard: Option<bool>,
    pub confirm_replicas: Option<f64>,
    pub ca_file: Option<String>,
    pub client_cert: Option<String>,
    pub client_key: Option<String>,
    pub tls_verify: Option<bool>,
    pub username: Option<String>,
    pub password: Option<String>,
    pub password_file: Option<String>,
}

impl TryFrom<ClientOptions> for quorlock::ClientOptions {
    type Error = Error;

    fn try_from(o: ClientOptions) -> Result<quorlock::ClientOptions> {
        Ok(quorlock::ClientOptions {
            ttl: millis("ttl", o.ttl)?,
            wait: wait(o.wait)?,
            label: o.label,
            server_timeout: millis("serverTimeout", o.server_timeout)?,
            drift: o.drift,
            prefix: o.prefix,
            exact_keys: o.exact_keys,
            claim_window: millis("claimWindow", o.claim_window)?,
            max_ttl: millis("maxTtl", o.max_ttl)?,
            keep_fence: millis("keepFence", o.keep_fence)?,
            restart_guard: o.restart_guard,
            confirm_replicas: o.confirm_replicas.map(|n| count("confirmReplicas", n)).transpose()?,
            ca_file: o.ca_file,
            client_cert: o.client_cert,
            client_key: o.client_key,
            tls_verify: o.tls_verify,
            username: o.username,
            password: o.password,
            password_file: o.password_file.map(Into::into),
            credentials: None,
            language: Some("node"),
        })
    }
}

/// Converts the caller's options for a lock.
pub fn lock(
    ttl: Option<f64>,
    timeout: Option<f64>,
    renew: Option<bool>,
    max_hold: Option<f64>,
    label: Option<String>,
) -> Result<LockOptions> {
    Ok(LockOptions {
        ttl: millis("ttl", ttl)?,
        wait: wait(timeout)?,
        renew,
        max_hold: millis("maxHold", max_hold)?,
        label,
    })
}

/// Converts an optional duration.
pub fn millis(parameter: &str, value: Option<f64>) -> Result<Option<Duration>> {
    value.map(|value| duration(parameter, value, Unit::Milliseconds)).transpose()
}

/// Converts a count to 32 bits. JavaScript has already checked that it is a non-negative integer.
pub fn count(parameter: &str, value: f64) -> Result<u32> {
    if value > f64::from(u32::MAX) {
        return Err(Error::invalid(parameter, value, "must be below 2^32"));
    }
    Ok(value as u32)
}

/// Converts a timeout. `Infinity` means no timeout.
pub fn wait(timeout: Option<f64>) -> Result<Option<Wait>> {
    Ok(match timeout {
        Some(f64::INFINITY) => Some(Wait::Forever),
        timeout => millis("wait", timeout)?.map(Wait::For),
    })
}
