"""Named data: deletions that race with puts, submissions and publications, and faults that hit a fetch from peers.

Each version has a `label` of its own. All versions of a name have the same `weights`, so a deletion drops the last
reference to chunks that the next version is about to commit. A put also has one of a few `extra` files, whose chunk has
been unused for a random time, so that with a short deletion delay the servers may be deleting that chunk.
"""

from __future__ import annotations

import hashlib
import itertools
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Final

import orch
from benchmarks.campaign.hosts import HOSTS, PEER_PORT, Hosts, until
from benchmarks.campaign.workload import FINISH_SECONDS, RECORDS, Json, task_group
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import PACKED_BYTES
from orch.model.errors import DataLost
from orch.model.run_data.data_refs import DataRef, cache_key
from orch.model.util.sizes import MIB
from orch.model.values import SECOND
from orch.node.run_data.tasks.transfers import SHARED_FROM_BYTES
from orch.sdk.data.named_data import NamedData
from tests.support.network import run
from tests.support.owner import OWNER

NAMESPACE: Final = "names"
RACE_SECONDS: Final = 0.3
"""The requests of a race start within this time."""
FETCH_START_SECONDS: Final = 20.0
EXTRAS: Final = 12
LOG: Final = "names.log"
READ: Final = f'echo "$NOMAD_JOB_ID $(cat local/in/label local/in/weights | md5sum)" >>{RECORDS}/{LOG}'
PUBLISH: Final = "mkdir -p local/out; cd local; printf %s $NOMAD_JOB_ID >out/label; tail -c +2 in/weights >out/weights"


@dataclass
class History:
    """What the clients saw. A *sum* is the MD5 of a version's label and weights."""

    puts: list[tuple[str, str]] = field(default_factory=list)
    """The version and the sum of each acknowledged put."""
    downloads: dict[str, str] = field(default_factory=dict)
    """The sum of each version. Every version is downloaded before its deletion, or at the end."""
    deletions: dict[str, bool] = field(default_factory=dict)
    """Whether the deletion of a version was acknowledged. A rejected deletion is not listed."""
    inputs: dict[str, str] = field(default_factory=dict)
    """The sum that each acknowledged job must read."""
    publications: dict[str, str] = field(default_factory=dict)
    """The sum that each acknowledged job must publish."""

    def violations(self, remaining: Collection[str], reads: Collection[tuple[str, str]]) -> Iterator[str]:
        """`remaining` are the versions at the end, and `reads` the jobs and sums that the tasks have logged."""
        for ref, wanted in self.puts:
            if self.downloads.get(ref) != wanted:
                yield f"{ref} does not have the files of its acknowledged put"
        for ref in self.downloads:
            if ref not in remaining and ref not in self.deletions:
                yield f"{ref} is gone, although nobody has deleted it"
            if ref in remaining and self.deletions.get(ref):
                yield f"{ref} exists after its acknowledged deletion"
        versions = Counter(self.downloads.values())
        for job, wanted in self.publications.items():
            if versions[wanted] != 1:
                yield f"job {job} has published its files {versions[wanted]} times"
        for job, wanted in self.inputs.items():
            if (sums := {found for reader, found in reads if reader == job}) != {wanted}:
                yield f"job {job} has read other files than its input" if sums else f"job {job} never got its input"


def _sum(label: str, weights: bytes) -> str:
    return hashlib.md5(label.encode() + weights, usedforsecurity=False).hexdigest()


class Names:
    """One thread calls `race`, and another thread calls `start_fetch`."""

    def __init__(self, hosts: Hosts, rng: Random) -> None:
        self._hosts = hosts
        self._rng = rng
        self._clients = [
            orch.Client(hosts.url(host), OWNER, tls=hosts.tls, namespace=NAMESPACE, timeout=10) for host in HOSTS
        ]
        self._data = NamedData(lambda: rng.choice(self._clients))
        self._weights = {"corpus": rng.randbytes(PACKED_BYTES + 1), "large": rng.randbytes(SHARED_FROM_BYTES)}
        self._extras = [rng.randbytes(PACKED_BYTES) for _ in range(EXTRAS)]
        self._extra_copies: set[str] = set()
        """The names that their chunks have had on the servers' disks."""
        self._serials = itertools.count(1)
        self._history = History()
        self._losses: set[str] = set()
        self._counts: Counter[str] = Counter()

    def register(self) -> None:
        """Create the namespace, and count what each host sends to its peers. Raises: TimeoutError."""
        self._hosts.write(f"namespace/{NAMESPACE}", {"Name": NAMESPACE})
        (self._hosts.records / LOG).touch()
        (self._hosts.records / LOG).chmod(0o666)
        for host in HOSTS:
            run(*self._hosts.net.inside(host), "iptables", "-A", "OUTPUT", "-p", "tcp", "--sport", str(PEER_PORT))

    def _sent_to_peers(self, host: str) -> int:
        rules = subprocess.check_output([*self._hosts.net.inside(host), "iptables", "-nvxL", "OUTPUT"], text=True)
        return sum(int(rule.split()[1]) for rule in rules.splitlines() if f"spt:{PEER_PORT}" in rule)

    # --- requests --------------------------------------------------------------------------------------------------

    def _put(self, name: str) -> tuple[str, str] | None:
        """The version and its sum; None without an acknowledgement."""
        label = f"put-{next(self._serials)}"
        with tempfile.TemporaryDirectory() as directory, suppress(orch.OrchError):
            Path(directory, "label").write_text(label)
            Path(directory, "weights").write_bytes(self._weights[name])
            Path(directory, "extra").write_bytes(extra := self._rng.choice(self._extras))
            put = self._data.put(name, directory).ref, _sum(label, self._weights[name])
            self._history.puts.append(put)
            self._note_copies(digest_of(extra).hex())
            return put
        return None

    def _note_copies(self, digest: str) -> None:
        for host in HOSTS:
            with suppress(KeyError, OSError):  # the host is off, or its disk has failed
                self._extra_copies.update(
                    path.name for path in self._hosts.chunks(host).glob(f"*/{digest[:2]}/{digest}-*")
                )

    def _download(self, ref: str) -> bool:
        with tempfile.TemporaryDirectory() as directory:
            try:
                self._data.get(ref, directory)
            except DataLost as error:
                self._losses.add(f"{ref}: {error}")
                return False
            except orch.OrchError:
                return False
            found = _sum(Path(directory, "label").read_text(), Path(directory, "weights").read_bytes())
        if self._history.downloads.setdefault(ref, found) != found:
            self._losses.add(f"{ref} has had other files before")
        return True

    def _delete(self, ref: str) -> None:
        path = f"data/name/{ref}?namespace={NAMESPACE}"
        status = self._hosts.request(self._rng.choice(HOSTS), path, method="DELETE").status
        if status == 409:
            self._counts["deletions of versions in use"] += 1
        else:
            self._history.deletions[ref] = status == 200 or self._history.deletions.get(ref, False)

    def _submit(self, job_id: str, ref: str, wanted: str, count: int = 1, publish: str = "", **fields: Any) -> bool:
        """Submit a job that must read the sum `wanted` in its input. Returns whether the job was acknowledged."""
        retries = {"Unlimited": True, "Attempts": 0, "Delay": 5 * SECOND, "DelayFunction": "constant"}
        group = task_group("g", f"set -e; {READ}; {PUBLISH if publish else ''}", count, ReschedulePolicy=retries)
        options = {"Inputs": [f"{ref}:local/in"], "Publish": [f"{publish}:local/out"] if publish else []}
        group["Tasks"][0]["Orch"] = options
        job = {"ID": job_id, "Namespace": NAMESPACE, "Type": "batch", "TaskGroups": [group], **fields}
        response = self._hosts.request(self._rng.choice(HOSTS), "jobs", {"Job": job})
        if response.status == 200:
            self._history.inputs[job_id] = wanted
        self._counts["submissions of deleted inputs"] += f"input {ref}: " in str(response.body)
        return response.status == 200

    def _submit_pipeline(self, ref: str) -> None:
        train = f"train-{next(self._serials)}"
        if self._submit(train, ref, self._history.downloads[ref], publish="model"):
            self._history.publications[train] = model = _sum(train, self._weights["corpus"][1:])
            self._submit(f"after-{train}", "model", model, Orch={"After": [train]})

    def _versions(self, name: str) -> list[str]:
        """Newest first; empty if no host responds."""
        found = self._hosts.api(f"data/name/{name}?namespace={NAMESPACE}") or {}
        return [version["Ref"] for version in found.get("Versions", ())]

    def _jobs(self) -> list[Json]:
        return self._hosts.api(f"jobs?namespace={NAMESPACE}") or []

    # --- clients ---------------------------------------------------------------------------------------------------

    def race(self) -> None:
        """Delete all small versions, while a put needs their chunks and a new job names one of these versions."""
        corpora, models = (list(filter(self._download, self._versions(name))) for name in ("corpus", "model"))
        requests: list[Callable[[], object]] = [partial(self._delete, ref) for ref in (*corpora, *models)]
        requests.append(partial(self._put, "corpus"))
        pipeline = [job for job in self._jobs() if "train-" in job["ID"]]
        if corpora and all(job["Status"] == "dead" for job in pipeline):
            requests.append(partial(self._submit_pipeline, corpora[0]))
            paths = (f"job/{job['ID']}?namespace={NAMESPACE}&purge=true" for job in pipeline)
            requests += [partial(self._hosts.api, path, method="DELETE") for path in paths]

        def send(request: Callable[[], object]) -> None:
            time.sleep(self._rng.uniform(0, RACE_SECONDS))
            request()

        with ThreadPoolExecutor(len(requests)) as threads:
            list(threads.map(send, requests))

    def start_fetch(self) -> None:
        """Let all hosts read a new large version, and return when two hosts have begun. Raises: TimeoutError."""
        if not (put := until(partial(self._put, "large"), 60)):
            raise TimeoutError("no host accepts a put")
        apart = [{"Operand": "distinct_hosts", "RTarget": "true"}]
        if not until(partial(self._submit, f"read-{next(self._serials)}", *put, len(HOSTS), Constraints=apart), 60):
            raise TimeoutError(f"no host accepts a job that reads {put[0]}")
        deadline = time.monotonic() + FETCH_START_SECONDS
        while len(trees := self._trees(put[0])) < 2 and time.monotonic() < deadline:
            time.sleep(0.02)
        self._counts["faults during a fetch"] += any(tree.suffix == ".draft" for tree in trees)

    def _trees(self, ref: str) -> list[Path]:
        """The nodes' copies of a version, complete or not."""
        pattern = f"node-*/inputs/*/{cache_key(NAMESPACE, DataRef.parse(ref))}-*"
        return [path for host in HOSTS for path in self._hosts.disk(host).glob(pattern)]

    def audit(self) -> tuple[Counter[str], list[str]]:
        """The counts and the violations, once the jobs have had time to finish."""
        history = self._history
        until(lambda: all(job["Status"] == "dead" for job in self._jobs()), FINISH_SECONDS)
        remaining = [ref for name in ("corpus", "model", "large") for ref in self._versions(name)]
        unreadable = [f"{ref} cannot be downloaded" for ref in remaining if not self._download(ref)]
        lines = map(str.split, (self._hosts.records / LOG).read_text().splitlines())
        reads = [(words[0], words[1]) for words in lines]
        needed = {
            "versions put": len(history.puts),
            "versions published": len(history.publications),
            "versions deleted": sum(history.deletions.values()),
            "inputs read": len(reads),
            "MiB from peers": sum(map(self._sent_to_peers, HOSTS)) // MIB,
        }
        digests = {name.partition("-")[0] for name in self._extra_copies}
        self._counts["deleted chunks stored again"] = len(self._extra_copies) - len(digests)
        idle = (f"the run had no {name}" for name, count in needed.items() if not count)
        violations = [*sorted(self._losses), *unreadable, *history.violations(remaining, reads), *idle]
        return Counter({**needed, **self._counts}), violations
