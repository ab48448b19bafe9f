"""A `nomad` binary as the peer of a benchmark: the configuration of its agents, and fake nodes for its servers.

The nodes have the resources and attributes of orch's fake nodes. They register and send heartbeats over Nomad's RPC
port, but neither fetch their allocations nor report on them, so Nomad has less work than orch.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Sequence
from heapq import heappop, heappush
from itertools import cycle, islice
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import msgpack

from orch.core.lifecycle.fake_nodes import fake_node
from orch.model.nodes.node import Node
from orch.model.values import SECOND
from tests.support.ports import refusing_address

HOST: Final = "127.0.0.1"
CONNECTIONS: Final = 50
RPC_PROTOCOL: Final = b"\x01"
"""The first byte of a connection selects plain RPC, without multiplexing or TLS."""
LOCAL_FINGERPRINTS: Final = ("arch", "cgroup", "cpu", "host", "memory", "network", "nomad", "signal", "storage")
REMOTE_FINGERPRINTS: Final = ("env_aws", "env_gce", "env_azure", "env_digitalocean", "env_hetzner", "consul", "vault")
NO_CONSUL: Final = dict.fromkeys(("auto_advertise", "server_auto_join", "client_auto_join"), False)


class Ports(NamedTuple):
    """The ports of one server."""

    http: int
    rpc: int
    serf: int


def server_command(binary: str, directory: Path, ports: Ports, group: list[Ports], **blocks: object) -> list[str]:
    """Write the configuration of a server on loopback, with further `blocks`, and return the command that starts it."""
    config = {
        "name": f"server-{ports.http}",
        "data_dir": str(directory / str(ports.http)),
        "bind_addr": HOST,
        "advertise": dict.fromkeys(("http", "rpc", "serf"), HOST),
        "ports": ports._asdict(),
        "disable_update_check": True,
        "log_level": "error",
        "limits": {"http_max_conns_per_client": 0, "rpc_max_conns_per_client": 0},
        "server": {
            "enabled": True,
            "bootstrap_expect": len(group),
            "client_introduction": {"enforcement": "none"},
            "server_join": {"retry_join": [f"{HOST}:{group[0].serf}"], "retry_interval": "1s"},
        },
        "consul": {"address": refusing_address(), **NO_CONSUL},
        **blocks,
    }
    path = directory / f"{ports.http}.json"
    path.write_text(json.dumps(config))
    return [binary, "agent", "-config", str(path)]


def dev_command(binary: str, directory: Path, ports: Ports, closed_port: int) -> list[str]:
    """Write the configuration of a development agent that contacts nothing, and return the command that starts it.

    The agent has only the driver raw_exec, and looks for neither a cloud nor Consul or Vault.
    """
    options = {"fingerprint.allowlist": ",".join(LOCAL_FINGERPRINTS), "driver.allowlist": "raw_exec"}
    config = {
        "bind_addr": HOST,
        "advertise": dict.fromkeys(("http", "rpc", "serf"), HOST),
        "ports": ports._asdict(),
        "disable_update_check": True,
        "log_level": "error",
        "consul": {"address": f"{HOST}:{closed_port}", **NO_CONSUL},
        "client": {"options": {**options, "fingerprint.denylist": ",".join(REMOTE_FINGERPRINTS)}},
    }
    path = directory / "dev.json"
    path.write_text(json.dumps(config))
    return [binary, "agent", "-dev", "-config", str(path)]


@final
class _Connection:
    """One RPC connection. A request and a response are each a MessagePack header followed by a body."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._values = msgpack.Unpacker(raw=True, strict_map_key=False)
        writer.write(RPC_PROTOCOL)

    async def call(self, method: str, body: dict[str, Any]) -> dict[bytes, Any]:
        self._writer.write(msgpack.packb({"ServiceMethod": method}) + msgpack.packb({"Region": "global", **body}))
        header, response = await self._read(), await self._read()
        if b"keyring has not been initialized" in header.get(b"Error", b""):  # just after the first election
            await asyncio.sleep(0.2)
            return await self.call(method, body)
        if header.get(b"Error"):
            raise RuntimeError(f"{method}: {header[b'Error'].decode()}")
        return response

    async def _read(self) -> dict[bytes, Any]:
        while True:
            for value in self._values:
                return value  # type: ignore[no-any-return]  # msgpack has no type hints
            if not (data := await self._reader.read(1 << 16)):
                raise ConnectionError("Nomad closed an RPC connection")
            self._values.feed(data)


@final
class NomadNodes:
    """Fake nodes of one Nomad server, or spread over that server and the servers at `other_ports`."""

    def __init__(self, port: int, size: int, other_ports: Sequence[int] = (), pool: str = "default") -> None:
        self._pool = pool
        self._ports = (port, *other_ports)
        self._numbers = iter(range(1, size + 1))
        self.absent = size
        """The number of nodes that are not ready yet."""

    async def run(self) -> None:
        """Register all nodes, and send their heartbeats until cancelled."""
        async with asyncio.TaskGroup() as group:
            for port in islice(cycle(self._ports), CONNECTIONS):
                group.create_task(self._serve(port))

    async def _serve(self, port: int) -> None:
        """Serve a share of the nodes over one connection. Heartbeats that are due precede registrations."""
        reader, writer = await asyncio.open_connection(HOST, port)
        connection = _Connection(reader, writer)
        due: list[tuple[float, str, str]] = []
        try:
            while True:
                if due and due[0][0] <= time.monotonic():
                    heappush(due, await _heartbeat(connection, *heappop(due)[1:]))
                elif (number := next(self._numbers, None)) is not None:
                    node = fake_node(number)
                    registration = _registration(node) | {"NodePool": self._pool}
                    response = await connection.call("Node.Register", {"Node": registration})
                    heappush(due, await _heartbeat(connection, node.id, _token(response, node.secret_id)))
                    self.absent -= 1
                elif due:
                    await asyncio.sleep(due[0][0] - time.monotonic())
                else:
                    return
        finally:
            writer.close()


async def _heartbeat(connection: _Connection, node_id: str, token: str) -> tuple[float, str, str]:
    """Report a node as ready. Returns the time of the next heartbeat, the node's ID and its current token."""
    request = {"NodeID": node_id, "Status": "ready", "AuthToken": token}
    try:
        response = await connection.call("Node.UpdateStatus", request)
    except RuntimeError:  # as during an election
        return time.monotonic() + 1.0, node_id, token
    return time.monotonic() + response[b"HeartbeatTTL"] / SECOND, node_id, _token(response, token)


def _token(response: dict[bytes, Any], previous: str) -> str:
    """The node identity that the server has issued. Without that identity, each heartbeat would cost a signature."""
    return (response.get(b"SignedIdentity") or b"").decode() or previous


def _registration(node: Node) -> dict[str, Any]:
    resources = node.node_resources
    address = resources.node_networks[0].addresses[0].address
    interface = {"Mode": "host", "Device": "eth0"}
    return {
        "ID": node.id,
        "SecretID": node.secret_id,
        "Name": node.name,
        "Datacenter": node.datacenter,
        "NodeClass": node.node_class,
        "HTTPAddr": f"{HOST}:1",
        "Status": "initializing",
        "Attributes": dict(node.attributes),
        "Drivers": {name: {"Detected": True, "Healthy": True} for name in node.drivers},
        "ReservedResources": {},
        "NodeResources": {
            "Cpu": {
                "CpuShares": resources.cpu.cpu_shares,
                "TotalCpuCores": resources.cpu.total_cpu_cores,
                "ReservableCpuCores": list(range(resources.cpu.total_cpu_cores)),
            },
            "Memory": {"MemoryMB": resources.memory.memory_mb},
            "Disk": {"DiskMB": resources.disk.disk_mb},
            "Networks": [{**interface, "IP": address, "CIDR": f"{address}/32", "MBits": 1000}],
            "NodeNetworks": [{**interface, "Addresses": [{"Alias": "default", "Family": "ipv4", "Address": address}]}],
            "MinDynamicPort": 20_000,
            "MaxDynamicPort": 32_000,
        },
    }
