"""Which sockets listen on a port, from the kernel's two interfaces."""

import os
import socket
import struct

import pytest

from orch.common.platform import tcp_listeners
from orch.node.networking import listeners
from orch.node.processes.task_processes import TaskProcesses


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0", "::1"])
@pytest.mark.parametrize("has_sock_diag", [True, False])
def test_only_the_listener_of_a_port_is_found(monkeypatch, address, has_sock_diag):
    if ":" in address and not socket.has_dualstack_ipv6():
        pytest.skip("this host lacks IPv6")
    if has_sock_diag:
        monkeypatch.delattr(tcp_listeners, "_read_tables")
    else:
        monkeypatch.setattr(tcp_listeners, "REQUEST", struct.Struct("=BBI2s"))  # the kernel rejects this size
    reached = address.replace("0.0.0.0", "127.0.0.1")
    with (
        socket.create_server((address, 0), family=socket.AF_INET6 if ":" in address else socket.AF_INET) as server,
        socket.create_server(("127.0.0.1", 0)),
        socket.create_connection((reached, server.getsockname()[1])),
    ):
        port = server.getsockname()[1]
        assert tcp_listeners.listeners_on(port) == [
            (address, os.geteuid(), f"socket:[{os.fstat(server.fileno()).st_ino}]")
        ]
        assert listeners.owns_listener([TaskProcesses("t", os.getpid())], reached, port, into=set())
        assert not listeners.owns_listener([], reached, port, into=set())
    assert tcp_listeners.listeners_on(port) == []


def test_a_second_check_knows_the_socket_but_not_its_successor():
    owned = set()
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        assert listeners.owns_listener([TaskProcesses("t", os.getpid())], *address, into=owned)
        assert listeners.owns_listener([], *address, into=owned)
    with socket.create_server(address):
        assert not listeners.owns_listener([], *address, into=owned)
