"""From a client of redis-py to one of ours for the same server."""

import functools
import weakref
from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import quote, urlencode

from .._errors import InvalidArgumentError
from .._sync import Client

PATIENCE = 5.0
"""The longest that one call to a server may take, whatever `socket_timeout` is."""

_client: Callable[..., Client] = functools.lru_cache(maxsize=32)(Client)
_first_hosts: "weakref.WeakKeyDictionary[object, str]" = weakref.WeakKeyDictionary()


def client_of(redis: Any) -> Client:
    """The same for all that have the same settings: some programs make a `Redis` for each request."""
    if not hasattr(redis, "get_connection_kwargs"):
        raise InvalidArgumentError(f"redis = (not shown: {type(redis).__name__}): must be a client of redis-py")
    given = redis.get_connection_kwargs()
    pool: Any = getattr(redis, "connection_pool", None)
    kind = getattr(pool, "connection_class", None) or given.get("connection_class", object)
    scheme = "rediss" if given.get("ssl") or any("SSL" in base.__name__ for base in kind.__mro__) else "redis"
    query = {"db": given.get("db") or 0, **_login(given, "username", "password")}
    if pool is None:
        # Both kinds of lists change as their clients learn more.
        nodes = _first_hosts.setdefault(redis, _hosts({"host": node.host, "port": node.port} for node in redis.nodes_manager.startup_nodes.values()))
        where = f"{scheme}://{nodes}"
    elif manager := getattr(pool, "sentinel_manager", None):
        sentinels = _first_hosts.setdefault(manager, _hosts(each.get_connection_kwargs() for each in manager.sentinels))
        where = f"{scheme}+sentinel://{sentinels}/{quote(pool.service_name, safe='')}"
        query |= _login(manager.sentinel_kwargs, "sentinel_user", "sentinel_pass")
    elif "path" in given:
        where = f"unix://{quote(str(given['path']))}"
    else:
        where = f"{scheme}://{_hosts([given])}"
    return _client(
        f"{where}?{urlencode(query, quote_via=quote)}",
        exact_keys=True,
        server_timeout=min(given.get("socket_timeout") or PATIENCE, PATIENCE),
        ca_file=given.get("ssl_ca_certs") or given.get("ssl_ca_data"),
        client_cert=given.get("ssl_certfile"),
        client_key=given.get("ssl_keyfile"),
    )


def _login(given: Mapping[str, Any], *names: str) -> dict[str, str]:
    provider = given.get("credential_provider")
    both = (None, *provider.get_credentials())[-2:] if provider else (given.get("username"), given.get("password"))
    return {name: value for name, value in zip(names, both, strict=True) if value}


def _hosts(servers: Iterable[Mapping[str, Any]]) -> str:
    places = ((server.get("host", "localhost"), server.get("port", 6379)) for server in servers)
    return ",".join(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in places)
