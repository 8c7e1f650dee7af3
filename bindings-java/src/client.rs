//! Creates, checks and closes a client.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::{Value, list};
use crate::{credentials, handles, lease};
use quorlock::{Client, ClientOptions, Result, ServerStatus, bridge};
use std::time::Duration;

pub fn create(args: &mut Args) -> Result<Value> {
    bridge::trust_descriptors();
    let urls: Vec<String> = args.get("urls")?;
    let options = ClientOptions {
        ttl: args.get("ttl")?,
        wait: args.get("waitTime")?,
        label: args.get("label")?,
        server_timeout: args.get("serverTimeout")?,
        drift: args.get("drift")?,
        prefix: args.get("prefix")?,
        exact_keys: args.get("exactKeys")?,
        claim_window: args.get("claimWindow")?,
        max_ttl: args.get("maxTtl")?,
        keep_fence: args.get("keepFence")?,
        restart_guard: args.get("restartGuard")?,
        confirm_replicas: args.get("confirmReplicas")?,
        ca_file: args.get("caFile")?,
        client_cert: args.get("clientCert")?,
        client_key: args.get("clientKey")?,
        tls_verify: args.get("tlsVerify")?,
        username: args.get("username")?,
        password: args.get("password")?,
        password_file: args.get::<Option<String>>("passwordFile")?.map(Into::into),
        credentials: args.get::<Option<u64>>("credentials")?.map(credentials::provider),
        language: Some("java"),
    };
    let client = Client::with_options(urls, options)?;
    let addresses = client.addresses();
    Ok(list![handles::insert(client), addresses])
}

pub fn ping(args: &mut Args) -> Result<Work> {
    let (client, timeout) = (args.object::<Client>()?, args.get::<Option<_>>("timeout")?);
    work(async move { client.ping(timeout.unwrap_or(bridge::PING_TIMEOUT)).await })
}

impl From<ServerStatus> for Value {
    fn from(server: ServerStatus) -> Value {
        let cause = server.answer.as_ref().err().map(|cause| bridge::camel_case_options(cause));
        list![server.address, server.answer.ok(), cause, server.role, server.guarded]
    }
}

pub fn adopt(args: &mut Args) -> Result<Work> {
    let (client, export) = (args.object::<Client>()?, args.get::<String>("export")?);
    work(async move { client.adopt(&export).await.map(lease::register) })
}

pub fn wait_for_drain(args: &mut Args) -> Result<Work> {
    let client = args.object::<Client>()?;
    work(async move { bridge::wait_for_drain(&client, &[]).await })
}

pub fn close(args: &mut Args) -> Result<Work> {
    let (client, drain) = (args.object::<Client>()?, args.get::<Duration>("drain")?);
    work(async move { client.close(drain).await })
}
