"""The MySQL login against a scripted server that sends unusual, truncated and corrupted packets."""

import base64
import contextlib
import struct

import pytest
import quorlock
from databases import HOST
from protocol_proxy import TcpServer

pytestmark = pytest.mark.slow

FLAGS = 0x002FF7DF  # without TLS
NONCE = b"12345678123456789012"
OK, FULL_LOGIN, DENIED = b"\0\0\0\2\0\0\0", b"\1\4", b"\xff\x15\x04#28000Access denied"


def greeting(plugin=b"caching_sha2_password", flags=FLAGS):
    fixed = struct.pack("<HBHHB", flags & 0xFFFF, 255, 2, flags >> 16, 21) + bytes(10)
    return b"\x0a8.4.0\0\1\0\0\0" + NONCE[:8] + b"\0" + fixed + NONCE[8:] + b"\0" + plugin + b"\0"


def switch(plugin, nonce=NONCE + b"\0"):
    return b"\xfe" + plugin + b"\0" + nonce


def der(tag, content):
    length = len(content).to_bytes(1 if len(content) < 256 else 2)
    return bytes([tag]) + (length if len(content) < 128 else bytes([0x80 + len(length)]) + length) + content


def key_der(modulus=2**1024 - 105, exponent=65537):
    numbers = b"".join(der(2, number.to_bytes(number.bit_length() // 8 + 1)) for number in (modulus, exponent))
    return der(0x30, der(0x30, bytes.fromhex("06092a864886f70d0101010500")) + der(3, b"\0" + der(0x30, numbers)))


def key_packet(key):
    return b"\1-----BEGIN PUBLIC KEY-----\n" + base64.encodebytes(key) + b"-----END PUBLIC KEY-----\n"


KEY = key_packet(key_der())
# The server's packets in each kind of login.
LOGINS = {
    "full login": [greeting(), FULL_LOGIN, KEY, OK],
    "sha256_password": [greeting(), switch(b"sha256_password"), KEY, OK],
    "native password": [greeting(), switch(b"mysql_native_password"), OK],
    "ed25519": [greeting(), switch(b"client_ed25519", bytes(range(32))), OK],
    "parsec": [greeting(), switch(b"parsec", bytes(range(32))), b"\1P\0" + bytes(18), OK],
    "denied": [greeting(), DENIED],
}


class ScriptedServer(TcpServer):
    """Sends each packet of its script after one packet of the client. It answers all queries, and all further packets, with an error."""

    def __init__(self):
        self.script, self.received, self.failure = [], [], DENIED
        super().__init__()

    def serve(self, client):
        script, received = self.script, self.received
        with client.makefile("rb") as stream:
            sequence, packets = 0, iter(script)
            while True:
                packet = next(packets, self.failure)
                client.sendall(len(packet).to_bytes(3, "little") + bytes([sequence % 256]) + packet)
                if len(header := stream.read(4)) < 4:
                    return
                sequence = header[3] + 1
                if sequence == 1:
                    packets = iter(())
                received.append(stream.read(int.from_bytes(header[:3], "little")))

    def error(self, script, login="app:s3cret"):
        """Returns the error of a client that meets this script."""
        self.script, self.received = script, []
        with quorlock.Client(f"mysql://{login}@{HOST}:{self.port}/shop?sslmode=disable") as client:
            error = client.ping(30)[0].error
        # The first text is what a panic becomes. The second is what an endless computation becomes.
        assert error and not any(text in error for text in ("handshake is malformed", " within ", "s3cret")), (error, script)
        return error


@pytest.fixture
def fake(capfd):
    with contextlib.closing(ScriptedServer()) as fake:
        yield fake
    assert "panicked" not in capfd.readouterr().err


def damaged(data):
    for at, byte in enumerate(data):
        yield data[:at]
        for other in {0, 0x80, byte ^ 0xFF} - {byte}:
            yield data[:at] + bytes([other]) + data[at + 1 :]


# Each distinct packet, with a login that has it.
PACKETS = {packet: (login, at) for login, script in LOGINS.items() for at, packet in enumerate(script)}


@pytest.mark.parametrize(("login", "at"), PACKETS.values())
def test_a_damaged_packet_is_an_error(fake, login, at):
    script = LOGINS[login]
    assert "Access denied" in fake.error(script) and len(fake.received) >= len(script) - 1
    # The next test damages each byte of the key itself.
    for packet in list(damaged(script[at]))[:: 5 if script[at] == KEY else 1]:
        fake.error([*script[:at], packet, *script[at + 1 :]])


def test_a_damaged_public_key_is_an_error(fake):
    for key in damaged(key_der()):
        fake.error([greeting(), FULL_LOGIN, key_packet(key)])
    for modulus, exponent in (0, 3), (1, 3), (2**64 + 1, 3), (2**330 + 1, 3), (2**1023 + 1, 0), (2**200000 + 1, 2**200000 - 1):
        assert "public key" in fake.error([greeting(), FULL_LOGIN, key_packet(key_der(modulus, exponent))])


@pytest.mark.parametrize("login", LOGINS)
def test_a_password_of_any_length_is_sent_or_refused_as_too_long(fake, login):
    for length in 0, 1, 84, 85, 86, 87, 88, 255, 256, 60000:
        too_long = KEY in LOGINS[login] and length > 85
        assert ("too long" if too_long else "Access denied") in fake.error(LOGINS[login], "app:" + "p" * length)


def test_a_login_takes_bounded_work(fake):
    assert "not valid" in fake.error([greeting(), *[switch(b"mysql_native_password")] * 1000])
    assert "iterations" in fake.error([*LOGINS["parsec"][:2], b"\1P\x14" + bytes(18)])


def test_a_user_name_with_a_nul_is_refused(fake):
    assert "NUL" in fake.error([greeting()], "root%00x:s3cret") and not fake.received


@pytest.mark.parametrize("plugin", ["auth_gssapi_client", "mysql_old_password", "mysql_clear_password", None])
def test_an_unusable_plugin_may_mean_an_unknown_user(fake, plugin):
    assert "the user may not exist" in fake.error([greeting(), switch(plugin.encode()) if plugin else b"\xfe"])
    assert not any(b"s3cret" in packet for packet in fake.received)


def test_a_server_that_is_too_old_is_refused(fake):
    fake.failure = b"\xff\xa9\x04#HY000Unknown system variable 'innodb_read_only'"
    for script in [b"\x093.21.33\0\1\0\0\0" + NONCE[:8] + b"\0"], [greeting(flags=0x2C)[:38]], [greeting(), OK]:
        assert "needs MySQL 5.7" in fake.error(script)


def test_an_error_without_a_message_is_described(fake):
    assert "the server returned error 9999 without a message" in fake.error([greeting(), b"\xff\x0f\x27#HY000"])
