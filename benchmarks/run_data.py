"""Run data at real size, in turns with rclone and tar. Each figure is one JSON line.

    s3          a node stores and restores a checkpoint of --checkpoint-mib in SeaweedFS, beside `rclone copy`
    disk        the same on one server's disk, beside the same turn of rclone
    messages    as `disk`, but the chunk port is taken, so that the bytes travel in Ray messages
    dataset     the first and the second run with an unchanged upload of --dataset-mib
    inputs      an input of --input-mib from SeaweedFS: cold, beside `rclone copy`; then warm, and for eight readers
    files       --files files of 1 KiB go up and come back, beside `tar -c` and `tar -x` for each direction
    many        the same with --many-files, beside orch's time for each file in `files`

Each row has a new cluster and an empty store. A time runs from the start of `orch run` to the start of the program, or
from the end of the program to the end of `orch run`. A ratio compares the medians of all rounds. `sent` counts all
loopback traffic, including the hop inside SeaweedFS, so keep the machine idle. rclone has its default settings.

The default sizes need 16 GiB of memory and 25 GiB in $TMPDIR. `scripts/setup.sh --extended` installs the peers.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import signal
import socket
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from benchmarks.clusters import poll
from benchmarks.run_data_cluster import MeasuredCluster, loopback_bytes, measured_cluster
from benchmarks.run_data_task import MIB, verify_shards, write_shards
from benchmarks.support import add_only, argument_parser, report, seconds_of
from orch import Cluster, run_script
from orch.node.fs.disk_space import used_bytes
from tests.support.programs import program
from tests.support.seaweedfs import BUCKET, KEY_ID, S3, seaweedfs

FILES_PER_DIRECTORY: Final = 100
PEERS: Final = {"s3": "rclone", "disk": "rclone", "files": "tar"}
RCLONE_REMOTE: Final = f":s3:{BUCKET}/rclone"
INPUT: Final = "shards:data"
INPUT_TURNS: Final = 3
READERS: Final = 8


def _seconds_of_command(*command: str | Path, **settings: Any) -> float:
    os.sync()
    return seconds_of(lambda: subprocess.run(command, check=True, **settings))


def _rclone_copy(server: S3, source: str | Path, target: str | Path) -> float:
    environment = {
        "RCLONE_CONFIG": os.devnull,
        "RCLONE_S3_PROVIDER": "SeaweedFS",
        "RCLONE_S3_ENDPOINT": server.endpoint,
        "RCLONE_S3_ACCESS_KEY_ID": KEY_ID,
        "RCLONE_S3_SECRET_ACCESS_KEY": server.secret,
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(server.key_file.parent),
    }
    return _seconds_of_command(program("rclone"), "copy", source, target, env=environment)


def copy_with_rclone(scratch: Path, mib: int) -> dict[str, float]:
    """Copy a checkpoint into a bucket and back."""
    local = scratch / "rclone"
    with seaweedfs(scratch / "s3") as server:
        write_shards(local, mib)
        bytes_before = loopback_bytes()
        store = _rclone_copy(server, local, RCLONE_REMOTE)
        report("rclone.store.sent", (loopback_bytes() - bytes_before) / MIB, "MiB", mib=mib)
        shutil.rmtree(local)
        restore = _rclone_copy(server, RCLONE_REMOTE, local)
    verify_shards(local, mib)
    shutil.rmtree(local)
    return {"store": store, "restore": restore, "total": store + restore}


def store_and_restore(row: str, scratch: Path, mib: int, *flags: str) -> dict[str, float]:
    """A run leaves a checkpoint, and a second run resumes after the node has deleted the first run's files."""
    with measured_cluster(scratch, *flags) as cluster:
        saving = cluster.run("-checkpoint=checkpoint", "task.py", "save", str(mib))
        cluster.report_costs(f"{row}.store", saving, mib=mib)
        (save,) = scratch.glob("*/data/**/code/checkpoint/save")
        node_id = cluster.client.get("/v1/nodes").data[0]["ID"]
        poll(lambda: cluster.client.put("/v1/client/gc", node_id=node_id) and not save.exists(), "the node's GC")
        resuming = cluster.run(f"-resume={cluster.newest_job()}", "task.py", "verify", "checkpoint/save", str(mib))
        cluster.report_costs(f"{row}.restore", resuming, mib=mib)
    store = saving.seconds_after
    restore = resuming.seconds_before
    return {"store": store, "restore": restore, "total": store + restore}


def run_twice(scratch: Path, mib: int) -> dict[str, float]:
    """Two runs have the same data set and different code."""
    with measured_cluster(scratch) as cluster:
        write_shards(cluster.project / "data", mib)
        first = cluster.run("task.py")
        cluster.report_costs("dataset.first", first, mib=mib)
        (cluster.project / "settings.py").write_text("RATE = 0.1\n")
        second = cluster.run("task.py", "verify", "data", str(mib))
        cluster.report_costs("dataset.second", second, mib=mib)
        report("dataset.second.sent_share", 100 * second.loopback_bytes / (mib * MIB), "%", mib=mib)
    return {"first": first.seconds_before, "second": second.seconds_before}


def read_input(scratch: Path, mib: int) -> Iterator[tuple[str, dict[str, float]]]:
    """orch and rclone read from one server in turns. Each copy is deleted just before the next copy is made."""
    with seaweedfs(scratch / "s3") as server, measured_cluster(scratch, *server.flags) as cluster:
        (data_dir,) = scratch.glob("*/data")
        local = cluster.project.with_name("local")
        write_shards(local, mib)
        Cluster(cluster.client).data.put("shards", local)
        _rclone_copy(server, local, RCLONE_REMOTE)
        report("inputs.stored", mib, "MiB")
        for _ in range(INPUT_TURNS):
            shutil.rmtree(next(data_dir.glob("node-*/inputs/*/*/"), local))  # a tree, and not its listing
            yield "rclone_input", {"cold": _rclone_copy(server, RCLONE_REMOTE, local)}
            shutil.rmtree(local)
            cold = cluster.run(f"-input={INPUT}", "task.py", sample_seconds=0.5)  # samples take CPU time
            cluster.report_costs("inputs.cold", cold, mib=mib)
            yield "inputs", {"cold": cold.seconds_before}
        cluster.run(f"-input={INPUT}", "task.py", "verify", "data", str(mib))
        for _ in range(INPUT_TURNS):
            yield "inputs", {"without": cluster.run("task.py").seconds_before}
            yield "inputs", {"warm": cluster.run(f"-input={INPUT}", "task.py").seconds_before}
            with _readers(cluster) as seconds:
                yield "inputs", {"together_without": seconds}
            with _readers(cluster, INPUT) as seconds:
                yield "inputs", {"together": seconds}
                used = sum(used_bytes(str(node)) for node in data_dir.glob("node-*"))
                report("inputs.copies_on_disk", used / (mib * MIB), "x", mib=mib, readers=READERS)


@contextmanager
def _readers(cluster: MeasuredCluster, *inputs: str) -> Iterator[float]:
    """Runs that last as long as the block, and the seconds from the first submission until all have started."""
    settings: Any = {"cluster": Cluster(cluster.client), "working_dir": cluster.project, "cpu": 50, "memory": 128}
    submitted = time.time()
    jobs = [run_script(cluster.project / "task.py", "wait", inputs=inputs, **settings) for _ in range(READERS)]
    yield max(float(next(iter(job.wait().logs(follow=True)))) for job in jobs) - submitted
    for job in jobs:
        job.stop()
    poll(lambda: all(one["ClientStatus"] != "running" for job in jobs for one in job.allocations()), "the readers' end")


def _write_small_files(root: Path, count: int) -> None:
    generator = random.Random(0)
    for first in range(0, count, FILES_PER_DIRECTORY):
        directory = root / f"{first:08}"
        directory.mkdir(parents=True)
        for number in range(first, min(first + FILES_PER_DIRECTORY, count)):
            (directory / f"{number}.bin").write_bytes(generator.randbytes(1024))


def _copy_with_tar(source: Path, target: Path) -> float:
    archive = target.with_suffix(".tar")
    target.mkdir()
    create = _seconds_of_command("tar", "-cf", archive, ".", cwd=source)
    return create + _seconds_of_command("tar", "-xf", archive, cwd=target)


def round_trip(row: str, scratch: Path, count: int) -> Iterator[tuple[str, dict[str, float]]]:
    """Nothing is deleted between the turns of tar and orch, because ext4 creates files slowly after a deletion."""
    with measured_cluster(scratch) as cluster:
        project = cluster.project
        _write_small_files(project / "data", count)
        if row in PEERS:
            up = _copy_with_tar(project / "data", project.with_name("up"))
            back = _copy_with_tar(project.with_name("up"), project.with_name("back"))
            yield "tar", {"up": up, "back": back, "total": up + back}
        run = cluster.run("-output=out", "task.py", "return")
        assert sum(len(files) for _, _, files in os.walk(project / "out")) == count
        cluster.report_costs(row, run, files=count)
        up = run.seconds_before
        back = run.seconds_after
        yield row, {"up": up, "back": back, "total": up + back}


def turns(scratch: Path, options: argparse.Namespace) -> Iterator[tuple[str, dict[str, float]]]:
    """One round: the name of each row or peer, with the seconds of its phases."""
    mib = options.checkpoint_mib
    if "files" in options.only:
        yield from round_trip("files", scratch, options.files)
    if "s3" in options.only:
        with seaweedfs(scratch / "s3") as server:
            yield "s3", store_and_restore("s3", scratch, mib, *server.flags)
    if {"s3", "disk"}.intersection(options.only):
        yield "rclone", copy_with_rclone(scratch, mib)
    if "disk" in options.only:
        yield "disk", store_and_restore("disk", scratch, mib)
    if "messages" in options.only:
        with socket.socket() as taken:
            taken.bind(("", 0))
            flag = f"-server-option=run_data.port={taken.getsockname()[1]}"
            yield "messages", store_and_restore("messages", scratch, mib, flag)
    if "dataset" in options.only:
        yield "dataset", run_twice(scratch, options.dataset_mib)
    if "inputs" in options.only:
        yield from read_input(scratch, options.input_mib)
    if "many" in options.only:
        yield from round_trip("many", scratch, options.many_files)


def main() -> None:
    """Report each turn when it ends, and then the ratios."""
    sizes = {
        "checkpoint_mib": 8192,
        "dataset_mib": 5120,
        "input_mib": 4096,
        "files": 50_000,
        "many_files": 500_000,
        "rounds": 1,
    }
    parser = argument_parser(__doc__, **sizes)
    add_only(parser, ("s3", "disk", "messages", "dataset", "inputs", "files", "many"))
    options = parser.parse_args()
    if min(getattr(options, name) for name in sizes) < 1:
        parser.error("sizes and --rounds must be at least 1")
    if {"s3", "disk", "inputs"}.intersection(options.only):
        try:
            program("weed")
            program("rclone")
        except pytest.skip.Exception as error:
            parser.error(f"{error}: run scripts/setup.sh --extended, or pass --only dataset,files,many")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    samples: dict[tuple[str, str], list[float]] = defaultdict(list)
    with tempfile.TemporaryDirectory(prefix="orch-") as scratch:
        for number in range(options.rounds):
            for row, phases in turns(Path(scratch), options):
                for phase, seconds in phases.items():
                    report(f"{row}.{phase}", seconds, "s", round=number + 1)
                    samples[row, phase].append(seconds)
    medians = {key: statistics.median(values) for key, values in samples.items()}
    for (row, phase), seconds in medians.items():
        if row in PEERS:
            report(f"{row}.{phase}.ratio", seconds / medians[PEERS[row], phase], "x", peer=PEERS[row])
        elif (row, phase) == ("inputs", "cold"):
            report("inputs.cold.ratio", seconds / medians["rclone_input", phase], "x", peer="rclone")
        elif row == "many" and "files" in options.only:
            linear = medians["files", phase] * options.many_files / options.files
            report(f"many.{phase}.ratio", seconds / linear, "x", peer="files, scaled linearly")


if __name__ == "__main__":
    main()
