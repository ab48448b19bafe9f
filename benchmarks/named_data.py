"""What a small change of a data set costs, and data sets of many small files. Each figure is one JSON line.

    added       a node that has a version of --shard-mib gets the version with 1 MiB more
    edits       5 % of --images files of 110 kB are removed, and then 10 % are moved
    shared      the owner and another team download --shared-files small files, in turns
    listing     another team lists --listed-files small files
    many        --many-files small files: put, a cold input, and another team's download

Each row has a new cluster of one host, whose server stores the data on its disk. Small files have 600 random bytes, in
1,000 directories. `fetched` is what the server has read from files meanwhile. Memory is the kernel's peak of a
process's resident size. The default sizes need Linux, and 4 million inodes and 20 GiB in $TMPDIR.
"""

from __future__ import annotations

import argparse
import os
import random
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.clusters import ORCH
from benchmarks.run_data_cluster import MeasuredCluster, measured_cluster
from benchmarks.run_data_task import MIB
from benchmarks.support import add_only, argument_parser, note, report
from orch.node.fs.disk_space import used_bytes

DIRECTORIES: Final = 1000
SMALL_BYTES: Final = 600
IMAGE_BYTES: Final = 110_000
"""The mean size of ImageNet's files."""
SHARDS: Final = 4
TURNS: Final = 3
OTHER_TEAM: Final = "-namespace=other"


class Cost(NamedTuple):
    """Of one command. Memory is in MiB, by process."""

    seconds: float
    output: str
    peaks: Mapping[str, float]
    server_growth: float
    server_read_mib: float


def _memory_mib(pid: int, field: str) -> float:
    (kib,) = re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kib) / 1024


def orch(cluster: MeasuredCluster, *arguments: str | Path) -> Cost:
    """Run a command, which must succeed."""
    server = cluster.actors["OrchServer"]
    for actor in cluster.actors.values():
        Path(f"/proc/{actor.pid}/clear_refs").write_text("5")  # resets the peak
    resident = _memory_mib(server.pid, "VmRSS")
    read_before = server.io_counters().read_chars
    began = time.monotonic()
    with subprocess.Popen(
        [ORCH, *arguments], cwd=cluster.project, env=cluster.environment, stdout=subprocess.PIPE, text=True
    ) as cli:
        assert cli.stdout is not None
        output = cli.stdout.read()
        _, status, usage = os.wait4(cli.pid, 0)
    seconds = time.monotonic() - began
    assert status == 0, f"orch {arguments} failed"
    peaks = {name: _memory_mib(actor.pid, "VmHWM") for name, actor in cluster.actors.items()}
    read_bytes = server.io_counters().read_chars - read_before
    return Cost(
        seconds, output, {**peaks, "cli": usage.ru_maxrss / 1024}, peaks["OrchServer"] - resident, read_bytes / MIB
    )


def run_with_input(cluster: MeasuredCluster, name: str, script: str) -> Cost:
    return orch(cluster, "run", "-cpus=0.5", "-memory=4GiB", f"-input={name}:in", "--", "sh", "-c", script)


def write_files(root: Path, count: int, size: int) -> None:
    """Files with the names and the layout of ImageNet."""
    for number in range(count):
        label = f"n{number * DIRECTORIES // count:08}"
        path = root / "train" / label / f"{label}_{number}.JPEG"
        if not path.parent.exists():
            path.parent.mkdir(parents=True)
        path.write_bytes(os.urandom(size))


def put_and_share(cluster: MeasuredCluster, root: Path, count: int) -> Cost:
    """Put small files as `small`, which the namespace `other` may read. Returns the cost of the put."""
    write_files(root / "small", count, SMALL_BYTES)
    cost = orch(cluster, "data", "put", "small", root / "small")
    orch(cluster, "namespace", "apply", "other")
    orch(cluster, "data", "share", "small", "other")
    return cost


def download(cluster: MeasuredCluster, target: Path, count: int, *flags: str) -> Cost:
    cost = orch(cluster, "data", "get", *flags, "default/small", target)
    assert sum(len(files) for _, _, files in os.walk(target)) == count
    return cost


def added(cluster: MeasuredCluster, root: Path, options: argparse.Namespace) -> None:
    mib = options.shard_mib
    (shards := root / "shards").mkdir()
    for number in range(SHARDS):
        (shards / f"{number}.tar").write_bytes(os.urandom(mib * MIB // SHARDS))
    orch(cluster, "data", "put", "shards", shards)
    report("added.first.fetched", run_with_input(cluster, "shards", "true").server_read_mib, "MiB", mib=mib)
    (shards / "more.tar").write_bytes(os.urandom(MIB))
    orch(cluster, "data", "put", "shards", shards)
    second = run_with_input(cluster, "shards", "cat in/* | wc -c")
    assert int(second.output) == (mib + 1) * MIB
    report("added.fetched", second.server_read_mib, "MiB", mib=mib)
    (inputs,) = root.glob("data/node-*/inputs")
    report("added.copies", used_bytes(str(inputs)) / ((mib + 1) * MIB), "x", mib=mib)


def edits(cluster: MeasuredCluster, root: Path, options: argparse.Namespace) -> None:
    images, count = root / "images", options.images

    def stored_bytes() -> int:
        chunks = root.glob(f"data/server-*/**/*-default/??/{'?' * 64}-*")
        return sum(path.stat().st_size for path in chunks)

    def put(name: str) -> None:
        before = stored_bytes()
        orch(cluster, "data", "put", "images", images)
        size = sum(path.stat().st_size for path in images.rglob("*.JPEG"))
        report(f"edits.{name}.stored", 100 * (stored_bytes() - before) / size, "%", images=count)

    write_files(images, count, IMAGE_BYTES)
    put("first")
    for path in random.Random(1).sample(sorted(images.rglob("*.JPEG")), count // 20):
        path.unlink()
    put("removed")
    (images / "val").mkdir()
    for path in random.Random(2).sample(sorted(images.rglob("*.JPEG")), count // 10):
        path.rename(images / "val" / path.name)
    put("moved")


def shared(cluster: MeasuredCluster, root: Path, options: argparse.Namespace) -> None:
    count = options.shared_files
    put_and_share(cluster, root, count)
    own, other = [], []
    for turn in range(TURNS):
        own.append(download(cluster, root / f"own-{turn}", count).seconds)
        other.append(download(cluster, root / f"other-{turn}", count, OTHER_TEAM).seconds)
    report("shared.owner", statistics.median(own), "s", files=count)
    report("shared.other_team", statistics.median(other), "s", files=count)
    report("shared.ratio", statistics.median(other) / statistics.median(own), "x", files=count)


def listing(cluster: MeasuredCluster, root: Path, options: argparse.Namespace) -> None:
    count = options.listed_files
    put_and_share(cluster, root, count)
    cost = orch(cluster, "data", "show", OTHER_TEAM, "-files", "default/small")
    assert cost.output.count(".JPEG") == count
    report("listing.server_growth", cost.server_growth, "MiB", files=count, seconds=round(cost.seconds, 1))


def many(cluster: MeasuredCluster, root: Path, options: argparse.Namespace) -> None:
    count = options.many_files

    def report_step(name: str, cost: Cost) -> None:
        report(f"many.{name}", cost.seconds, "s", files=count)
        peaks = {process: round(mib) for process, mib in cost.peaks.items()}
        report(f"many.{name}.memory", max(peaks.values()), "MiB", files=count, **peaks)

    report_step("put", put_and_share(cluster, root, count))
    cold = run_with_input(cluster, "small", "find in -type f | wc -l")
    assert int(cold.output) == count
    report_step("input", cold)
    report_step("get", download(cluster, root / "got", count, OTHER_TEAM))


ROWS: Final[Mapping[str, Callable[[MeasuredCluster, Path, argparse.Namespace], None]]] = {
    row.__name__: row for row in (added, edits, shared, listing, many)
}


def main() -> None:
    parser = argument_parser(
        __doc__, shard_mib=256, images=1500, shared_files=20_000, listed_files=500_000, many_files=1_300_000
    )
    add_only(parser, ROWS)
    options = parser.parse_args()
    for name in options.only:
        note(f"measuring {name}")
        with measured_cluster(Path(tempfile.gettempdir())) as cluster:
            ROWS[name](cluster, cluster.project.parent, options)


if __name__ == "__main__":
    main()
