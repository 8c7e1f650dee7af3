"""Pgpool-II, which sends the statements that it takes for reads to a standby."""

import contextlib
import shutil

import quorlock
import sql_deployments
from databases import HOST, PASSWORD, USER, free_port, unprivileged
from stores import PROGRAMS


def test_every_new_client_gets_a_free_lock_although_reads_are_balanced(stack, start):
    pair = stack.enter_context(contextlib.closing(sql_deployments.PostgreSQL()))
    folder, port = pair.members[0].folder, free_port()
    settings = {"listen_addresses": HOST, "port": port, "pcp_listen_addresses": "", "pcp_port": free_port(), "pid_file_name": folder / "pgpool.pid"}
    settings |= dict.fromkeys(["socket_dir", "pcp_socket_dir", "logdir"], folder)
    settings |= {"sr_check_user": USER, "sr_check_password": PASSWORD, "pool_passwd": "", "allow_clear_text_frontend_auth": "on"}
    # By default, the comment before each of our statements keeps it on the primary.
    settings |= {"backend_clustering_mode": "streaming_replication", "allow_sql_comments": "on", "num_init_children": 8}
    for member, weight in enumerate([0, 1]):
        settings |= {f"backend_hostname{member}": HOST, f"backend_port{member}": pair.ports[member], f"backend_weight{member}": weight}
    (folder / "pgpool.conf").write_text("".join(f"{name} = '{value}'\n" for name, value in settings.items()))
    (folder / "pcp.conf").touch()
    libraries = shutil.copytree(next(PROGRAMS.glob("lib/*-linux-gnu")), folder / "lib")
    command = [shutil.copy(PROGRAMS / "sbin/pgpool", folder), "-n", "-f", folder / "pgpool.conf", "-F", folder / "pcp.conf"]
    start(*unprivileged(), *command, LD_LIBRARY_PATH=str(libraries)).expect("successfully started")
    for _ in range(3):
        with quorlock.Client(pair.url([f"{HOST}:{port}"]), password=PASSWORD) as client:
            assert client.try_acquire("job").release()
