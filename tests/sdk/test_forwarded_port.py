"""A job's port on this machine's loopback. `test_forwarding.py` has the limits and the permissions."""

import socket
import sys

SERVER = """
import os, socket
listener = socket.create_server(("127.0.0.1", int(os.environ["NOMAD_PORT_web"])))
print("listening", flush=True)
while True:
    with listener.accept()[0] as connection, connection.makefile("rb") as request:
        connection.sendall(request.read().upper())
"""


def test_a_connection_reaches_the_task_only_during_the_block(node_space):
    task = {"Config": {"command": sys.executable, "args": ["-S", "-c", SERVER]}, "Resources": {"MemoryMB": 64}}
    job = node_space.register(task=task, group={"Networks": [{"DynamicPorts": [{"Label": "web"}]}]})
    assert next(job.wait("running", 60).logs(follow=True)) == "listening"
    with job.forward("web") as address:
        host, _, port = address.partition(":")
        with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as response:
            connection.sendall(b"hello")
            connection.shutdown(socket.SHUT_WR)
            assert (host, response.read()) == ("127.0.0.1", b"HELLO")
    socket.create_server((host, int(port))).close()  # the port is free again
    node_space.stop(job)
