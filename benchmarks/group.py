"""Write throughput of 1 and 3 servers, and the pause after a leader failure. Prints JSON lines.

    python -m benchmarks.group [--kills 100] [DIRECTORY]

Writes are measured with all servers in one process and one event loop, with real logs and without Ray, so the figure
excludes the cost of Ray calls. Failover is measured with real Ray actors on three raylets.
"""

from __future__ import annotations

import asyncio
import gc
import tempfile
import time
from pathlib import Path

import psutil

from benchmarks.support import argument_parser, note, report, spread
from orch.model.command import NamespaceUpsert
from orch.model.errors import OrchError
from orch.model.tenants.security import Namespace
from tests.support.cluster import local_cluster, until
from tests.support.group import Group, three_servers
from tests.support.wait import wait_until
from tests.support.writes import Writers

SECONDS = 3.0


async def measure_writes(folder: Path, servers: int, at_once: int) -> None:
    """Measure writes from concurrent proposers, each with one write in flight."""
    async with local_cluster(folder, servers=servers, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.state().autopilot_config())
        leader, taken = cluster.server, list[float]()
        end = time.monotonic() + SECONDS

        async def propose(number: int) -> None:
            count = 0
            while (begun := time.monotonic()) < end:
                count += 1
                await leader.replica.propose(NamespaceUpsert(namespaces=(Namespace(name=f"{number}-{count}"),)))
                taken.append(time.monotonic() - begun)

        cpu = time.process_time()
        await asyncio.gather(*(propose(number) for number in range(at_once)))
        cpu = time.process_time() - cpu
    config = {"servers": servers, "at_once": at_once}
    report("writes.rate", len(taken) / SECONDS, "1/s", **config)
    spread("writes.latency", taken, **config)
    report("writes.cpu", cpu / len(taken) * 1e6, "us/write", **config)


def is_serving(group: Group, place: int) -> bool:
    """Whether a server is up to date and serves its API itself; while the server is down, its host's node does."""
    time.sleep(0.1)  # each check starts `ss`
    try:
        is_server = "OrchServer" in psutil.Process(group.pid(place)).cmdline()[0]
        return is_server and bool(group.clients[place - 1].get("/v1/namespace/default").data)
    except OrchError, psutil.Error, IndexError:
        return False


def measure_failover(folder: Path, kills: int) -> None:
    """Time from kill -9 of the leader of three servers under load until a later write is accepted.

    Each kill waits until the previous victim is back. With two servers down, the pause is the time of a restart.
    """
    with three_servers(folder) as group:
        writers, pauses = Writers(group.addresses), list[float]()
        for kill in range(kills):
            wait_until(lambda: all(is_serving(group, place) for place in (1, 2, 3)), "all three servers")
            goal = len(writers.acks) + 100
            wait_until(lambda goal=goal: len(writers.acks) > goal, "writes to resume")
            pauses.append(group.kill_leader(writers))
            note(f"kill {kill + 1}: {pauses[-1]:.2f} s")
        writers.stop()
        group.check(writers)
    spread("failover", pauses, kills=kills, writes=len(writers.acks))
    report("failover.max", max(pauses) * 1e3, "ms", kills=kills)


async def measure_all_writes(folder: Path) -> None:
    """Both cluster sizes, by the number of concurrent writers."""
    for servers in (1, 3):
        for at_once in (1, 10, 100):
            await measure_writes(folder / f"{servers}-{at_once}", servers, at_once)


def main() -> None:
    """Run all measurements."""
    parser = argument_parser(__doc__, kills=100)
    parser.add_argument("directory", nargs="?", help="where the logs are written")
    wanted = parser.parse_args()
    gc.freeze()
    with tempfile.TemporaryDirectory(dir=wanted.directory) as directory:
        asyncio.run(measure_all_writes(Path(directory)))
        measure_failover(Path(directory, "failover"), wanted.kills)


if __name__ == "__main__":
    main()
