//! The handshake with MySQL or MariaDB: TLS and the authentication plugins.

use super::wire::{Error, MAX_PACKET, Wire, malformed};
use crate::backend::database::{Database, DbResult, Node, TRY_OTHER_TRANSPORT, no_tls_on_server};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::url::{Location, TlsMode};
use mysql_common::constants::CapabilityFlags as Flags;
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, AuthSwitchRequest, HandshakePacket, HandshakeResponse, SslRequest};
use mysql_common::proto::MySerialize;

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
/// Packets of `caching_sha2_password`.
const FAST_AUTH_SUCCEEDED: &[u8] = &[1, 3];
const FULL_AUTH_NEEDED: &[u8] = &[1, 4];
const REQUEST_PUBLIC_KEY: [u8; 1] = [2];

fn serialized(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

/// Returns the logged-in connection and the ID that the server gave it.
pub(super) async fn login(database: &Database, node: Node, user: &Login, ask_for_tls: bool) -> DbResult<(Wire, u64)> {
    let mut wire = Wire::new(database.open_stream(node).await?);
    let greeting = wire.receive().await?;
    let greeting = ParseBuf(&greeting).parse::<HandshakePacket<'_>>(()).map_err(|_| malformed())?;
    let mut capabilities = CAPABILITIES & greeting.capabilities();
    let is_verified = database.tls_mode(node) >= TlsMode::Require;
    let encrypted = ask_for_tls && greeting.capabilities().contains(Flags::CLIENT_SSL);
    if encrypted {
        capabilities |= Flags::CLIENT_SSL;
        wire.send(&serialized(&SslRequest::new(capabilities, MAX_PACKET, UTF8MB4_GENERAL_CI))).await?;
        wire.upgrade(|stream| database.encrypt(node, stream, None)).await?;
    } else if is_verified {
        return Err(no_tls_on_server());
    }
    let is_socket = matches!(database.host(node).location, Location::Unix(_));
    let mut authentication = Authentication {
        password: user.password.as_deref().unwrap_or_default(),
        plugin: match greeting.auth_plugin() {
            Some(AuthPlugin::CachingSha2Password) => AuthPlugin::CachingSha2Password,
            _ => AuthPlugin::MysqlNativePassword,
        },
        nonce: greeting.nonce(),
        is_private: encrypted || is_socket,
        is_trusted: is_verified || is_socket,
    };
    let response = HandshakeResponse::new(
        Some(authentication.proof()),
        SERVER_VERSION,
        user.username.as_deref().map(str::as_bytes),
        Some(database.url.database.as_bytes()),
        Some(authentication.plugin.clone()),
        capabilities,
        None,
        MAX_PACKET,
    );
    wire.send(&serialized(&response)).await?;
    match authentication.finish(&mut wire).await {
        Ok(None) => (wire.ready, wire.supports_batches) = (true, capabilities.contains(BATCHES)),
        Ok(Some(refusal)) => return Err(BackendError::refused(refusal)),
        Err(Error::Io(error)) => {
            let Some(refusal) = database.tls_refusal(node, &error) else { return Err(Error::Io(error).into()) };
            return Err(BackendError { code: TRY_OTHER_TRANSPORT.into(), ..refusal });
        }
        Err(error) => return Err(error.into()),
    }
    Ok((wire, greeting.connection_id().into()))
}

struct Authentication<'a> {
    password: &'a str,
    plugin: AuthPlugin<'static>,
    nonce: Vec<u8>,
    /// Whether the connection is safe from eavesdropping.
    is_private: bool,
    /// Whether the server's identity is verified.
    is_trusted: bool,
}

impl Authentication<'_> {
    fn proof(&self) -> Vec<u8> {
        self.plugin.gen_data(Some(self.password), &self.nonce).map(|data| serialized(&data)).unwrap_or_default()
    }

    /// Responds to the server until it accepts the login. Returns the reason if it asks for an unsupported or unsafe method.
    async fn finish(&mut self, wire: &mut Wire) -> Result<Option<String>, Error> {
        loop {
            let packet = wire.receive().await?;
            let response = match (&packet[..], &self.plugin) {
                ([0, ..], _) => return Ok(None),
                ([0xfe, ..], _) => {
                    let request = ParseBuf(&packet).parse::<AuthSwitchRequest<'_>>(()).map_err(|_| malformed())?;
                    (self.plugin, self.nonce) = (request.auth_plugin().into_owned(), request.plugin_data().to_vec());
                    match &self.plugin {
                        AuthPlugin::MysqlClearPassword if !self.is_trusted => {
                            let cause = "the server asks for the password in clear text: write sslmode=require";
                            return Ok(Some(cause.into()));
                        }
                        AuthPlugin::MysqlOldPassword | AuthPlugin::Other(_) => {
                            let name = String::from_utf8_lossy(self.plugin.as_bytes());
                            let known = "caching_sha2_password, mysql_native_password, ed25519 or parsec";
                            let cause = format!("the authentication plugin {name:?} is not supported: use {known}");
                            return Ok(Some(cause));
                        }
                        // An empty packet asks for the salt.
                        AuthPlugin::MariadbParsec { .. } => Vec::new(),
                        AuthPlugin::Ed25519 => {
                            // The nonce has 32 bytes, and its parser drops a trailing zero.
                            self.nonce.resize(32, 0);
                            self.proof()
                        }
                        _ => self.proof(),
                    }
                }
                ([1, salt @ ..] | salt, AuthPlugin::MariadbParsec { .. }) => {
                    self.nonce.resize(32, 0);
                    self.plugin.read_add_data(salt).ok_or_else(malformed)?;
                    self.proof()
                }
                (FAST_AUTH_SUCCEEDED, AuthPlugin::CachingSha2Password) => continue,
                (FULL_AUTH_NEEDED, AuthPlugin::CachingSha2Password) if self.is_private => {
                    self.terminated_password().collect()
                }
                (FULL_AUTH_NEEDED, AuthPlugin::CachingSha2Password) => REQUEST_PUBLIC_KEY.to_vec(),
                ([1, public_key @ ..], AuthPlugin::CachingSha2Password) => {
                    let masked =
                        self.terminated_password().zip(self.nonce.iter().cycle()).map(|(byte, mask)| byte ^ mask);
                    mysql_common::crypto::encrypt(&masked.collect::<Vec<_>>(), public_key)
                }
                _ => return Err(malformed()),
            };
            wire.send(&response).await?;
        }
    }

    fn terminated_password(&self) -> impl Iterator<Item = u8> {
        self.password.bytes().chain([0])
    }
}
