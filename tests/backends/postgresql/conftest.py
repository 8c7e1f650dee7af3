import shutil

import pytest
from databases import HOST, PASSWORD, free_port, unprivileged
from stores import PROGRAMS


@pytest.fixture
def pgbouncer(server, start):
    """Starts PgBouncer with this pool mode and size, and returns its URL."""

    def pgbouncer(mode, size):
        port, folder = free_port(), server.folder
        (folder / "ini").write_text(
            f"[databases]\n* = host={HOST} port={server.port} user=app password={PASSWORD}\n[pgbouncer]\nlisten_addr = {HOST}\n"
            f"listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = {mode}\ndefault_pool_size = {size}\n"
        )
        start(*unprivileged(), shutil.copy(PROGRAMS / "sbin/pgbouncer", folder), folder / "ini").expect("process up")
        return server.url.replace(f":{server.port}/", f":{port}/")

    return pgbouncer
