//! Compares what TLS's first message offers with recorded values. rustls decides that, and has changed it in a patch release.

use super::TlsConfig;
use crate::net::url::Location;
use crate::options::ClientOptions;

const X25519: u16 = 0x1d;
const P256: u16 = 0x17;
const P384: u16 = 0x18;
const X25519_MLKEM768: u16 = 0x11ec;

/// Removes a field that begins with its length in `width` bytes, and returns its content.
fn field<'a>(rest: &mut &'a [u8], width: usize) -> &'a [u8] {
    let length = rest.split_off(..width).unwrap().iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    rest.split_off(..length).unwrap()
}

fn numbers(bytes: &[u8]) -> Vec<u16> {
    bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect()
}

/// Splits a list of extensions or key shares, each of which is a number and a field.
fn entries(mut list: &[u8]) -> Vec<(u16, &[u8])> {
    std::iter::from_fn(|| Some((numbers(list.split_off(..2)?)[0], field(&mut list, 2)))).collect()
}

#[test]
fn the_first_message_offers_the_recorded_algorithms() {
    let settings = ClientOptions::default().resolve().unwrap();
    let location = Location::Tcp { host: "localhost".to_owned(), port: 6379, tls: true };
    let config = TlsConfig::new(&settings, &location, true).unwrap().connector.config().clone();
    let mut message = Vec::new();
    rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap().write_tls(&mut message).unwrap();

    // The headers, the version and the random value come first.
    let mut rest = &message[43..];
    let [_session_id, ciphers, _compression, extensions] = [1, 2, 1, 2].map(|width| field(&mut rest, width));
    let extension = |kind, width| field(&mut entries(extensions).into_iter().find(|it| it.0 == kind).unwrap().1, width);
    let keys: Vec<_> = entries(extension(51, 2)).iter().map(|share| share.0).collect();

    assert_eq!(numbers(extension(43, 1)), [0x0304, 0x0303], "versions");
    assert_eq!(
        numbers(ciphers),
        [0x1302, 0x1301, 0x1303, 0xc02c, 0xc02b, 0xcca9, 0xc030, 0xc02f, 0xcca8, 0x00ff],
        "ciphers"
    );
    if cfg!(feature = "tls-ring") {
        assert_eq!(numbers(extension(10, 2)), [X25519, P256, P384], "groups");
        assert_eq!(keys, [X25519], "key shares");
        let signatures = [0x0503, 0x0403, 0x0807, 0x0806, 0x0805, 0x0804, 0x0601, 0x0501, 0x0401];
        assert_eq!(numbers(extension(13, 2)), signatures, "signature schemes");
    } else {
        assert_eq!(numbers(extension(10, 2)), [X25519_MLKEM768, X25519, P256, P384], "groups");
        assert_eq!(keys, [X25519_MLKEM768, X25519], "key shares");
    }
}
