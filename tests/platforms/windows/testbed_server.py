"""Serves `quorlock-testbed` to Windows programs, which reach it through relay.rs. It runs on Linux: beside Wine, or in WSL.

It prints its port, and runs until its stdin is closed. Usage: testbed_server.py PATH_OF_THE_TESTBED
"""

import socketserver
import subprocess
import sys
import threading


class Handler(socketserver.StreamRequestHandler):
    """Runs one testbed, whose arguments are the first line of the connection."""

    rbufsize = 0  # The rest of the input is for the testbed.
    disable_nagle_algorithm = True

    def handle(self) -> None:
        arguments = self.rfile.readline().decode().split()
        subprocess.run([sys.argv[1], *arguments], stdin=self.connection, stdout=self.connection, check=False)


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64


server = Server(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print(server.server_address[1], flush=True)
sys.stdin.read()
