"""URL parsing for the backends other than Redis. These tests connect to no server."""

import pytest
import quorlock


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (" Postgres://u:s3cret@h/db\n", " postgresql://h:5432>"),
        ("postgresql+psycopg://u:s3cret@a,b:1/db?sslmode=require&connect_timeout=3", "a:5432, b:1"),
        ("jdbc:mysql://h/db?user=u&password=s3cret&useSSL=false", "mysql://h:3306"),
        ("postgresql://u@/db?host=/run/pg", "/run/pg/.s.PGSQL.5432"),
        ("etcds://a, [::1]:7", "etcd://a:2379, [::1]:7"),
        ("mysql://u:s3cret@h", "a user and a database"),
        ("postgresql://u:s3cret/x@h/db", "unescaped"),
        ("mysql://u@h/db?password=a&s3cret", "%26"),
        ("mysql://u@h/db?sslmod=require", '"sslmod"'),
        ("postgresql://u@h/db?sslmode=no-verify", "sslmode=require"),
        ("host=h user=u password='s3cret'", "postgresql://h:5432"),
        ("'u:s3cret@tcp(h:1)/db?parseTime=true'", "mysql://h:1"),
        ("https://u:s3cret@h:2379", "etcds://"),
        ("etcd://h/locks", "prefix"),
        ("consul://h", "etcd://"),
        ("ZooKeeper://u:s3cret@a:2181, b,[::1]:7/kafka/prod/ ", "zookeeper://a:2181, b:2181, [::1]:7"),
        ("zk://a,b/mesos", "zookeeper://a:2181, b:2181"),
        ("a:2181,b:2181/kafka", "zookeeper://"),
        ("zookeeper://a:2181/kafka,b:2181/kafka", "chroot only once"),
        ("zookeeper://a/kafka/../x", "not a valid ZooKeeper path"),
        ("zookeeper://:s3cret@a", "needs a username"),
        ("zookeeper://s3cret@a", "needs a password"),
        ("zookeeper://a?sessionTimeoutMs=6000", '"sessionTimeoutMs"'),
        ("zookeeper://a?sslmode=prefer", "zookeepers://"),
    ],
)
def test_a_url_is_parsed_or_refused_without_showing_the_password(given, expected):
    try:
        message = repr(quorlock.Client(given))
    except quorlock.InvalidArgumentError as error:
        message = str(error)
    assert expected in message and "s3cret" not in message


def test_the_first_client_of_a_process_warns_of_an_unreadable_password_file(start, tmp_path):
    """The client is never used, so it looks up no host."""
    (tmp_path / "pgpass").write_bytes(b"*:*:*:app:f\xfcr")
    program = f"import quorlock; client = quorlock.Client('postgresql://app@127.0.0.1:1/shop?passfile={tmp_path}/pgpass')"
    assert start("python", "-c", program).exits().err.count("an entry of the password file cannot be read") == 1


def test_an_invalid_url_leaves_no_thread(start):
    program = """import quorlock, threading
try:
    quorlock.Client("consul://")
except quorlock.InvalidArgumentError:
    for thread in threading.enumerate()[1:]:
        thread.join(30)
    print(threading.active_count())"""
    assert start("python", "-c", program).exits().out == "1\n"
