"""Gangs that save, fail and resume, a finished gang whose checkpoint must last, and a client that downloads both."""

from __future__ import annotations

import random
import shutil
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Final

from benchmarks.campaign import trainer
from benchmarks.campaign.generations import Reading, attempts_of, generation_violations
from benchmarks.campaign.hosts import HOSTS, Hosts, until
from benchmarks.campaign.workload import RECORDS, Json, task_group
from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import read_generation
from orch.core.run_data import chunks
from orch.model.errors import DataLost, OrchError
from orch.model.run_data.generations import by_preference
from orch.model.run_data.stored import JobKey
from orch.model.values import SECOND
from orch.sdk.client.run_data import open_remote
from orch.sdk.client.sync_client import Client
from tests.support.owner import OWNER

FINISHED: Final = ("finished", "finished")
"""Has its own namespace, and so its own directory of chunks."""
SAVES: Final = {("training", "short"): 3, ("training", "long"): 5}
"""The running gangs, and the number of saves after which each attempt fails."""
WAIT_SECONDS: Final = 240.0


class Checkpoints:
    """Only one thread downloads each job."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self._clients = [Client(hosts.url(host), OWNER, tls=hosts.tls, timeout=5) for host in HOSTS]
        self._downloads: defaultdict[JobKey, list[Reading]] = defaultdict(list)
        self._digests: dict[JobKey, list[bytes]] = {job: [] for job in (FINISHED, *SAVES)}
        """The chunks of the generation that was downloaded last."""
        self._losses: set[str] = set()

    def _log(self, job: JobKey) -> Path:
        return self._hosts.records / f"{job[1]}.log"

    def _document(self, job: JobKey) -> Json:
        arguments = f"{SAVES[job]} 1" if job in SAVES else "1 0"
        group = task_group(
            "g",
            "",
            trainer.RANKS,
            RestartPolicy={"Attempts": 0, "Mode": "fail"},
            ReschedulePolicy={"Unlimited": True, "Attempts": 0, "Delay": 5 * SECOND, "DelayFunction": "constant"},
            Spreads=[{"Attribute": "${node.unique.id}", "Weight": 100}],
        )
        group["Tasks"][0] |= {
            "Driver": "python",
            "Config": {
                "args": ["-IS", f"{RECORDS}/trainer.py", f"{RECORDS}/{self._log(job).name}", *arguments.split()]
            },
            "Resources": {"CPU": 20, "MemoryMB": 128},
            "Orch": {"Checkpoint": f"local/{trainer.CHECKPOINT}"},
        }
        return {"ID": job[1], "Namespace": job[0], "Type": "batch", "Orch": {"Gang": True}, "TaskGroups": [group]}

    def register(self) -> None:
        """Create the gangs. Raises: TimeoutError."""
        shutil.copy(trainer.__file__, self._hosts.records)
        for job in self._digests:
            self._log(job).touch()
            self._log(job).chmod(0o666)
            self._hosts.write(f"namespace/{job[0]}", {"Name": job[0]})
            self._hosts.write("jobs", {"Job": self._document(job)})

    def _download(self, job: JobKey) -> tuple[int, ...]:
        """The stamps of the generation that a new attempt would get; empty if the download fails."""
        files = {}
        try:
            with open_remote(random.choice(self._clients), job, lambda step: step()) as remote:
                if generation := next(iter(by_preference(remote.describe().generations)), ()):
                    for entry, parts in unpack(remote, read_generation(remote, generation).entries):
                        files[Path(entry.path.decode()).name] = b"".join(parts)
        except DataLost as error:
            self._losses.add(f"gang {job[1]}: {error}")
            return ()
        except OrchError:
            return ()
        stamps = trainer.stamps_of(files)
        self._downloads[job].append(Reading(time.monotonic_ns(), stamps))
        self._digests[job] = [digest for record in generation for digest in record.row_digests]
        return stamps

    def download(self) -> None:
        """Download the default generation of each running gang."""
        for job in SAVES:
            self._download(job)

    def problem(self) -> str:
        """Empty if the checkpoint of the finished gang can be downloaded."""
        return "" if any(self._download(FINISHED)) else "the finished gang's checkpoint cannot be downloaded"

    def copy_problem(self) -> str:
        """Empty if every server's disk has an intact copy of the newest generations."""
        for host in HOSTS:
            for job, digests in self._digests.items():
                if not all(self._has_copy(host, digest) for digest in digests):
                    return f"host {host} lacks an intact copy of the checkpoint of gang {job[1]}"
        return ""

    def _has_copy(self, host: str, digest: bytes) -> bool:
        with suppress(FileNotFoundError):
            paths = self._hosts.chunks(host).glob(f"*/{digest.hex()[:2]}/{digest.hex()}-*")
            return any(chunks.decode(digest, path.read_bytes()) for path in paths)
        return False

    def _unsettled(self, since: int) -> str:
        for job in SAVES:
            if max(self._download(job), default=0) < since:
                return f"gang {job[1]} stores no new generation"
        return self.problem() or self.copy_problem()

    def audit(self) -> tuple[Counter[str], list[str]]:
        """The counts and the violations. Stops the gangs, which must still be storing generations."""
        since = time.monotonic_ns() - 60 * SECOND
        violations = [] if until(lambda: not self._unsettled(since), WAIT_SECONDS) else [self._unsettled(since)]
        counts: Counter[str] = Counter()
        for job, downloads in self._downloads.items():
            self._hosts.write(f"job/{job[1]}?namespace={job[0]}", None, method="DELETE")
            attempts = attempts_of([line.split() for line in self._log(job).read_text().splitlines()])
            violations += [f"gang {job[1]}: {text}" for text in generation_violations(attempts, downloads)]
            self._log(job).with_suffix(".downloads").write_text("".join(f"{reading}\n" for reading in downloads))
            stored = [reading.stamps for reading in downloads if any(reading.stamps)]
            counts["generations"] += len(set(stored))
            counts["downloads"] += len(stored)
            counts["resumed attempts"] += sum(any(attempt.starts[0].stamps) for attempt in attempts)
        return counts, [*sorted(self._losses), *violations]
