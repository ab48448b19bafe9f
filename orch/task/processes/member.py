"""One node of a run on several nodes: a process for each GPU, with the variables by which frameworks find peers."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from .. import environment
from .children import run_all
from .gang_shell import await_shell, release_members

SIOCGIFADDR = 0x8915
WARN_SECONDS = 300.0
CHECK_SECONDS = 1.0
LAST_READS = 3
"""Before the warning. A read of /proc/net/tcp can miss a row while other sockets open and close."""
CONNECTED = ("01", "04", "05", "06", "08")
"""The states in /proc/net/tcp of a connection that is or was established."""
ALONE = (
    "warning: no process on this node has connected to rank 0 at {}, so each node may be working alone. "
    "Lightning needs Trainer(num_nodes={}), and torch needs init_process_group()"
)


def run_member(python: str, command: Sequence[str], *, is_launcher: bool, is_shell: bool = False) -> int:
    """A launcher such as `torchrun` starts the node's processes itself, so it runs once."""
    if is_shell and os.environ["NODE_RANK"] != "0":
        return await_shell()
    count = 1 if is_launcher else max(environment.gpus(), 1)
    environments = [process_variables(os.environ, index, count) for index in range(count)]
    if _has_jax(python):
        cards = ",".join(map(str, range(environment.gpus()))) if is_launcher else ""
        environments = [{**jax_variables(one, cards), **one} for one in environments]
    watch = _Rendezvous()
    code = run_all(command, environments, watch.check, is_shell=is_shell)
    watch.check(is_over=code == 0)
    if is_shell and code == 0:
        release_members()
    return code


def choose_interface() -> None:
    """gloo would use the address of the host's name, which is often 127.0.1.1."""
    if interface := _interface(os.environ.get("NOMAD_IP_" + environment.PORT_LABEL, "")):
        os.environ.setdefault("GLOO_SOCKET_IFNAME", interface)


def process_variables(member: Mapping[str, str], index: int, count: int) -> dict[str, str]:
    """The environment of one of a member's processes, as `torchrun` would set it."""
    if count == 1:
        return dict(member)
    return {
        **member,
        "RANK": str(int(member["NODE_RANK"]) * count + index),
        "WORLD_SIZE": str(int(member["WORLD_SIZE"]) * count),
        "LOCAL_RANK": str(index),
        "LOCAL_WORLD_SIZE": str(count),
    }


def jax_variables(process: Mapping[str, str], cards: str) -> dict[str, str]:
    """JAX has no variables of its own for the rank and the size, but reads those of Open MPI."""
    return {
        "OMPI_MCA_orte_hnp_uri": f"0.0;tcp://{process['MASTER_ADDR']}:{process['MASTER_PORT']}",
        "OMPI_COMM_WORLD_SIZE": process["WORLD_SIZE"],
        "OMPI_COMM_WORLD_RANK": process["RANK"],
        "OMPI_COMM_WORLD_LOCAL_RANK": process.get("LOCAL_RANK", "0"),
        **({"JAX_LOCAL_DEVICE_IDS": cards} if cards else {}),
    }


def _interface(address: str) -> str:
    """The network interface whose first IPv4 address this is; empty if there is none."""
    if sys.platform != "linux":
        return ""
    import fcntl

    with socket.socket() as probe:
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError):
                found = fcntl.ioctl(probe, SIOCGIFADDR, name.encode().ljust(40, b"\0"))
                if socket.inet_ntoa(found[20:24]) == address:
                    return name
    return ""


def _has_jax(python: str) -> bool:
    """Only then are Open MPI's variables set, because they mislead a real MPI program."""
    own = list(Path(python).parents[1].glob("lib/python*/site-packages"))
    parents = [line.split("'")[1] for one in own for line in _lines(one / "zz_orch_parents.pth")]
    return any(Path(directory, "jax").is_dir() for directory in (*map(str, own), *parents, *sys.path) if directory)


def _lines(path: Path) -> list[str]:
    with contextlib.suppress(OSError):
        return path.read_text().splitlines()
    return []


class _Rendezvous:
    """Warns once if this member never connects to rank 0: a framework that misses its peers trains without an error."""

    def __init__(self) -> None:
        self._port = f":{int(os.environ['MASTER_PORT']):04X}"
        self._is_settled = os.environ["NODE_RANK"] == "0" or not Path("/proc/net/tcp").exists()
        self._earlier = self._connections()  # an earlier job may have had the same port
        self._begun = self._checked = time.monotonic()

    def _connections(self) -> set[str]:
        """The local addresses of the connections to rank 0's port."""
        rows = (line.split() for name in ("tcp", "tcp6") for line in _lines(Path("/proc/net", name))[1:])
        return {row[1] for row in rows if row[2].endswith(self._port) and row[3] in CONNECTED}

    def check(self, *, is_over: bool = False) -> str:
        now = time.monotonic()
        if self._is_settled or (now - self._checked < CHECK_SECONDS and not is_over):
            return ""
        self._checked = now
        is_due = is_over or now - self._begun > WARN_SECONDS
        reads = LAST_READS if is_due else 1
        self._is_settled = any(self._connections() - self._earlier for _ in range(reads))
        if is_due and not self._is_settled:
            address = f"{os.environ['MASTER_ADDR']}:{os.environ['MASTER_PORT']}"
            print(ALONE.format(address, os.environ["WORLD_SIZE"]), file=sys.stderr, flush=True)
            self._is_settled = True
        return ""
