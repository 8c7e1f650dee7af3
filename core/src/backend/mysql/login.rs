//! The handshake with MySQL or MariaDB: the greeting, TLS and the login request.

use super::authentication::{Authentication, Plugin, split_at_nul};
use super::errors::{ACCESS_DENIED, TOO_OLD};
use super::wire::{Error, MAX_PACKET, Wire, malformed};
use crate::backend::database::{Database, DbResult, Node, TRY_OTHER_TRANSPORT, no_tls_on_server};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::url::{Location, TlsMode};
use crate::runtime::events;
use mysql_common::constants::CapabilityFlags as Flags;
use mysql_common::packets::{AuthPlugin, HandshakeResponse, SslRequest};
use mysql_common::proto::MySerialize;
use std::sync::atomic::Ordering;

const BATCHES: Flags = Flags::CLIENT_MULTI_STATEMENTS.union(Flags::CLIENT_MULTI_RESULTS);
const CAPABILITIES: Flags = Flags::CLIENT_PROTOCOL_41
    .union(Flags::CLIENT_LONG_PASSWORD)
    .union(Flags::CLIENT_SECURE_CONNECTION)
    .union(Flags::CLIENT_TRANSACTIONS)
    .union(Flags::CLIENT_FOUND_ROWS)
    .union(BATCHES)
    .union(Flags::CLIENT_CONNECT_WITH_DB)
    .union(Flags::CLIENT_PLUGIN_AUTH)
    .union(Flags::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA);
const UTF8MB4_GENERAL_CI: u8 = 45;
/// The oldest version with utf8mb4. `HandshakeResponse` uses the version only to choose the character set.
const SERVER_VERSION: (u16, u16, u16) = (5, 5, 3);

/// The server's first packet. It is parsed here, because the parser of `mysql_common` can panic.
struct Greeting {
    session_id: u32,
    /// Oracle's builds of MySQL 5.7 offer only ciphers that rustls lacks.
    has_old_tls: bool,
    capabilities: Flags,
    nonce: Vec<u8>,
    default_plugin: Option<Plugin>,
}

impl Greeting {
    fn parse(packet: &[u8]) -> Option<Greeting> {
        let [9 | 10, rest @ ..] = packet else { return None };
        let (version, rest) = split_at_nul(rest)?;
        let (session_id, rest) = rest.split_first_chunk()?;
        let (nonce, rest) = rest.split_at_checked(8)?;
        let session_id = u32::from_le_bytes(*session_id);
        let mut greeting = Greeting {
            session_id,
            has_old_tls: version.starts_with(b"5.7."),
            capabilities: Flags::empty(),
            nonce: nonce.into(),
            default_plugin: None,
        };
        // The greeting of a very old server ends early.
        if let Some((fields, rest)) = rest.split_first_chunk::<19>() {
            greeting.capabilities =
                Flags::from_bits_truncate(u32::from_le_bytes([fields[1], fields[2], fields[6], fields[7]]));
            let (nonce, plugin) =
                rest.split_at_checked(fields[8].saturating_sub(8).max(13).into()).unwrap_or((rest, &[]));
            greeting.nonce.extend(nonce);
            greeting.default_plugin = Plugin::from_name(plugin.trim_suffix(&[0]));
        }
        Some(greeting)
    }
}

fn serialized(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

/// Returns the logged-in connection and the ID that the server gave it.
pub(super) async fn login(database: &Database, node: Node, user: &Login, ask_for_tls: bool) -> DbResult<(Wire, u64)> {
    let username = user.username.as_deref();
    if username.is_some_and(|name| name.contains('\0')) || database.url.database.contains('\0') {
        return Err(BackendError::refused("the name of the user or the database contains a NUL character"));
    }
    let mut wire = Wire::new(database.open_stream(node).await?);
    let greeting = Greeting::parse(&wire.receive().await?).ok_or_else(malformed)?;
    database.backoff(node).mark_answering();
    if !greeting.capabilities.contains(Flags::CLIENT_PROTOCOL_41 | Flags::CLIENT_SECURE_CONNECTION) {
        return Err(BackendError::refused(format!("the server's protocol is too old: {TOO_OLD}")));
    }
    let mut capabilities = CAPABILITIES & greeting.capabilities;
    let offers_tls = greeting.capabilities.contains(Flags::CLIENT_SSL);
    let (uses_tls, requires_tls) = (ask_for_tls && offers_tls, database.tls_mode(node) >= TlsMode::Require);
    if uses_tls {
        capabilities |= Flags::CLIENT_SSL;
        wire.send(&serialized(&SslRequest::new(capabilities, MAX_PACKET, UTF8MB4_GENERAL_CI))).await?;
        match wire.upgrade(|stream| database.encrypt(node, stream, None)).await {
            Err(error) if greeting.has_old_tls && !requires_tls => {
                if !database.warned_of_plain_text.swap(true, Ordering::Relaxed) {
                    let server = database.node_name(node);
                    events::warn!(
                        server,
                        "the TLS handshake with MySQL 5.7 failed, so the connection is not encrypted"
                    );
                }
                return Err(BackendError { code: TRY_OTHER_TRANSPORT.into(), ..error });
            }
            outcome => outcome?,
        }
    } else if requires_tls {
        return Err(no_tls_on_server());
    }
    // The server switches to the account's plugin if that is another one.
    let (plugin, plugin_name) = match greeting.default_plugin {
        Some(Plugin::CachingSha2) => (Plugin::CachingSha2, AuthPlugin::CachingSha2Password),
        _ => (Plugin::Native, AuthPlugin::MysqlNativePassword),
    };
    let password = user.password.as_deref().unwrap_or_default().as_bytes();
    let is_socket = matches!(database.host(node).location, Location::Unix(_));
    let may_request_key = database.url.may_request_key;
    let mut authentication =
        Authentication { password, plugin, nonce: greeting.nonce, uses_tls, requires_tls, is_socket, may_request_key };
    let response = HandshakeResponse::new(
        Some(authentication.start()?),
        SERVER_VERSION,
        username.map(str::as_bytes),
        Some(database.url.database.as_bytes()),
        Some(plugin_name),
        capabilities,
        None,
        MAX_PACKET,
    );
    wire.send(&serialized(&response)).await?;
    match authentication.finish(&mut wire).await {
        Ok(()) => (wire.ready, wire.supports_batches) = (true, capabilities.contains(BATCHES)),
        Err(Error::Io(error)) => {
            return Err(database.tls_refusal(node, &error).unwrap_or_else(|| Error::Io(error).into()));
        }
        // The server reports an account with REQUIRE SSL like a wrong password.
        Err(Error::Server(mut error)) if error.number == ACCESS_DENIED && offers_tls && !uses_tls && !is_socket => {
            error.message += "; if the account requires TLS, write sslmode=require";
            return Err(error.into());
        }
        Err(error) => return Err(error.into()),
    }
    Ok((wire, greeting.session_id.into()))
}
