"""The faults that destroy copies of run data. Each function returns the function that ends its fault."""

from __future__ import annotations

import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from benchmarks.campaign.checkpoints import FINISHED
from benchmarks.campaign.hosts import HOSTS, Hosts, until
from tests.support.owner import OWNER


def flip_bits(hosts: Hosts, host: str) -> Callable[[], object]:
    """Flip one bit in each of a server's chunks. The server must repair them by itself."""
    paths = list(hosts.chunks(host).glob("*/*/*-*"))
    if not paths:
        raise LookupError(f"host {host} has no chunk")
    for path in paths:
        with suppress(FileNotFoundError), path.open("r+b") as file:
            content = file.read()
            position = file.seek(random.randrange(len(content)))
            file.write(bytes([content[position] ^ (1 << random.randrange(8))]))
    return lambda: None


def replace_server(hosts: Hosts, host: str) -> Callable[[], object]:
    """Remove a host's server from the peer set, and later add a server with an empty directory."""
    other = next(name for name in HOSTS if name != host)

    def peer_ids() -> list[str]:
        """A new server has no address until it responds, and must not be added twice."""
        if not (configuration := until(lambda: hosts.api("operator/raft/configuration"), 60)):
            raise TimeoutError("no server lists the peers")
        others = tuple(f"{hosts.net.address(name)}:" for name in HOSTS if name != host)
        return [server["ID"] for server in configuration["Servers"] if not server["Address"].startswith(others)]

    if not (old := until(lambda: ids if len(ids := peer_ids()) == 1 else [], 60)):
        raise LookupError(f"cannot identify the server of host {host}")
    _operate(hosts, other, "raft", "remove-peer", f"-peer-id={old[0]}", is_done=lambda: old[0] not in peer_ids())
    until(lambda: not hosts.chunks(host).exists(), 60)
    return lambda: _operate(hosts, other, "raft", "add-peer", f"-host={host}", is_done=peer_ids)


def restore_backup(hosts: Hosts, host: str) -> Callable[[], object]:
    """Save a backup, purge the finished gang and delete all copies of its chunks, and later restore the backup."""
    backup = hosts.root / "backup"
    shutil.rmtree(backup, ignore_errors=True)
    _operate(hosts, host, "backup", "save", str(backup))
    namespace, job_id = FINISHED
    hosts.write(f"job/{job_id}?namespace={namespace}&purge=true", None, method="DELETE")
    for path in [path for name in HOSTS for path in hosts.chunks(name).glob(f"*-{namespace}/*/*-*")]:
        path.unlink(missing_ok=True)
    return lambda: _operate(hosts, host, "backup", "restore", str(backup))


def _operate(hosts: Hosts, host: str, *arguments: str, is_done: Callable[[], object] = lambda: False) -> None:
    """Repeat an `orch operator` command until it succeeds or `is_done`. Raises: TimeoutError."""
    command = [str(Path(sys.executable).with_name("orch")), "operator", *arguments]
    environment = {"HOME": str(hosts.root), "ORCH_ADDR": hosts.url(host), "ORCH_TOKEN": OWNER}
    if hosts.tls is not None:
        environment["NOMAD_CACERT"] = hosts.tls.ca
    log = hosts.root / "operator.log"

    def succeeds() -> bool:
        with log.open("a") as output:
            return not subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    if not until(lambda: succeeds() or is_done(), 120):
        raise TimeoutError(f"`orch operator {' '.join(arguments)}` fails: see {log}")
