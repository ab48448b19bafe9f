"""Random sequences of named data, runs of every kind, limits, time, garbage collection and `keep`, against a model.

`run_model.py` is the model, and `run_steps.py` has the steps of runs. For new seeds, or from a given first seed:

    python -m tests.core.state.run_data.test_sequences 2000 [SEED]
"""

import asyncio
import copy
import os
import sys
from collections import Counter
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest
from msgspec.structs import replace

from orch.core.operations.jobs import DeregisterJob
from orch.core.operations.results import KeepResult
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import Manifest
from orch.core.state.run_data import named_data, stored
from orch.core.state.snapshots import archive
from orch.core.state.store import StateStore
from orch.core.state.workloads.job_history import histories, history_of_job
from orch.core.watchers import gc
from orch.core.watchers.results import expiry_in
from orch.model.command import ClusterMetadata, RestorePartUpload, StateRestore
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.levels import FORMAT_VERSION
from orch.model.run_data.named_data import DataVersionCreate
from orch.model.run_data.stored import INPUT_NAME
from orch.model.values import DAY, HOUR
from orch.server.api.backup import pack_parts
from tests.core.state.run_data.log_leader import Leader
from tests.core.state.run_data.pure_node import file_entry
from tests.core.state.run_data.run_model import KINDS, PARTS, Model, Version
from tests.core.state.run_data.run_reader import Reader
from tests.core.state.run_data.run_steps import NAMES, RunSteps

STEPS = 60
SEEDS = (6, 13, 27, 31, 52, 64, 73, 74, 77)
"""Chosen so that few sequences reach each kind of step. Choose again after a change to the steps."""


class Sequence(RunSteps):
    def __init__(self, seed, root):
        self.rng, self.root, self.model = Random(seed), root, Model()
        self.log = Leader(root / "server", self.rng.choice(({}, {"history.max_jobs": "1"})))
        self.contents, self.disks, self.read = {}, {}, {}
        self.reader = Reader(self.log, self.contents)
        self.backup, self.count, self.seen = None, 0, Counter()

    async def play(self):
        steps = {self.put: 1.5, self.tag: 1, self.delete: 0.7, self.submit: 5, self.submit_again: 1.5, self.attempt: 10}
        steps |= {self.change_limit: 2, self.wait: 3, self.log.history_round: 2, self.collect: 3, self.keep: 1.5}
        steps |= {self.purge: 0.5, self.back_up: 0.4, self.restore: 0.5}
        for step in (self.put, self.put, *self.rng.choices(list(steps), list(steps.values()), k=STEPS)):
            self.count += 1
            await step()
            await self.check()
        self.log.store.validate()
        return self.seen

    def choose(self, condition):
        found = [name for name, run in self.model.runs.items() if not run.is_purged and condition(run)]
        return self.rng.choice(found) if found else ""

    # --- limits and time ---------------------------------------------------------------------------------------------

    @property
    def limit(self):
        return self.log.state.namespace("default").policy.max_stored_bytes

    @property
    def usage(self):
        return stored.usage(self.log.state)["default"]

    async def change_limit(self):
        self.log.set_limit(self.rng.choice((0, self.usage // 2 + 1, self.usage + self.rng.randrange(1, 4000))))
        if self.limit:
            for run in self.model.runs.values():
                run.failures = {}

    async def fits(self, write):
        before = self.usage
        try:
            await write()
        except BadRequest as error:
            if not self.limit or "max_stored_bytes" not in str(error):
                raise
            return False
        assert not self.limit or self.usage <= max(self.limit, before)
        return True

    async def write(self, write):
        """A write that the limit rejects succeeds once there is room."""
        while not await self.fits(write):
            self.seen["rejected"] += 1
            self.log.set_limit(max(self.limit, self.usage) + 3000)

    async def wait(self):
        """For a while, or until just before a run's date."""
        dates = [run.until - 1 for run in self.model.runs.values() if run.until > self.log.time]
        self.log.time = self.rng.choice(
            (self.log.time + HOUR, self.log.time + 8 * DAY, min(dates, default=self.log.time))
        )

    async def collect(self):
        for _ in range(self.rng.choice((0, 1, 2, 2))):
            await self.log.history_round()
        for command in gc.collect(gc.FORCE, self.log.state, keep=gc.AT_ONCE, now=self.log.time, ids=self.log.new_id):
            self.log.apply(command)
        for job_id, run in self.model.runs.items():
            if not (run.is_purged or run.is_collected or self.log.state.job("default", job_id)):
                assert run.is_finished
                run.is_collected = True
                self.seen[f"{run.kind} collected"] += 1

    async def keep(self):
        if not (job_id := self.choose(lambda run: run.is_collected) or self.choose(bool)):
            return
        run = self.model.runs[job_id]
        is_undo = bool(run.kept)
        try:
            self.log.perform(KeepResult("default", job_id, is_kept=not is_undo))
        except BadRequest, NotFound:
            assert not run.promised(self.log.time)
            self.seen["too late to keep"] += 1
            return
        run.kept = frozenset() if is_undo else run.promised(self.log.time) | claimed(await self.expiry(run))
        self.seen["undo" if is_undo else "keep"] += 1

    async def purge(self):
        if job_id := self.choose(lambda run: run.is_finished):
            self.log.perform(DeregisterJob(job_id=job_id, purge=True))
            self.model.runs[job_id].is_purged = True
            self.seen["purge"] += 1

    # --- named data --------------------------------------------------------------------------------------------------

    async def put(self):
        name, file = self.rng.choice(NAMES), f"put-{self.count}"
        files = Manifest.plain([file_entry(file.encode(), b"data", self.contents)])
        await self.write(partial(self.log.commit_manifest, "upload 1", INPUT_NAME, files, self.contents))
        versions = [int(ref.partition("@")[2]) for ref in self.model.versions if ref.startswith(name)]
        follows = self.rng.choice((0, *versions))
        command = DataVersionCreate(namespace="default", name=name, upload="upload 1", follows=follows)
        if follows and follows != versions[-1]:
            with pytest.raises(Conflict):
                self.log.apply(command)
            self.seen["overtaken"] += 1
            command = replace(command, follows=versions[-1])
        self.log.apply(command)
        self.model.add(name, Version({file: b"data"}))

    async def tag(self):
        if self.model.versions:
            name, _, number = (ref := self.rng.choice(list(self.model.versions))).partition("@")
            self.log.tag(name, "best", int(number))
            self.model.tags[name] = ref

    async def delete(self):
        if not self.model.versions:
            return
        name, _, number = (ref := self.rng.choice(list(self.model.versions))).partition("@")
        if any(run.pin == ref and not (run.is_finished or run.is_purged) for run in self.model.runs.values()):
            with pytest.raises(Conflict):
                self.log.delete(name, int(number))
            return
        self.log.delete(name, int(number))
        del self.model.versions[ref]

    # --- backups -----------------------------------------------------------------------------------------------------

    async def back_up(self):
        with pack_parts(archive.dump(self.log.store)(), index=self.log.store.index, term=9).file as file:
            self.backup = file.read(), copy.deepcopy(self.model), dict(self.log.printed)

    async def restore(self):
        """Into a new cluster, whose nodes have only the logs."""
        if self.backup is None:
            return
        data, model, printed = self.backup
        store = StateStore()
        store.apply(1, ClusterMetadata(cluster_id="new", level=FORMAT_VERSION))
        store.apply(2, RestorePartUpload(upload_id="u", number=0, data=data))
        self.log.run_data.close()
        self.log.store = store.after_restore(3, StateRestore(upload_id="u", parts=1))
        self.log.elect()
        self.model, self.log.printed, self.disks, self.read = copy.deepcopy(model), dict(printed), {}, {}
        self.seen["restore"] += 1

    # --- checks ------------------------------------------------------------------------------------------------------

    async def check(self):
        state, found = self.log.state, {}
        for version in named_data.versions(state).values():
            entries = tree_entries(self.reader.manifests(named_data.records_of(state, version)))
            found[version.label] = Version(self.reader.files(entries), set(version.inputs))
        assert found == self.model.versions
        for job_id, run in self.model.runs.items():
            if run.is_purged:
                assert not state.data_records(run.key), job_id
                continue
            assert run.is_collected or self.log.inputs(job_id) == [run.pin or run.reference], job_id
            await self.check_parts(run)

    async def expiry(self, run):
        row = history_of_job(self.log.state, *run.key[:2])
        job = self.log.state.job(*run.key[:2])
        if job is None and row is not None and row.record is not None and row.record.is_readable:
            job = (await self.log.pieces.record(row)).versions[0]
        return expiry_in(self.log.state, job, row, self.log.pieces.policy, self.log.time)

    async def check_parts(self, run):
        state = self.log.state
        allocs = [alloc_id for alloc_id in run.logs if state.alloc(alloc_id)]
        sources = state.data_records(run.key), histories(state).get(run.key), allocs, run.is_collected, dict(run.logs)
        if run.key not in self.read or self.read[run.key][0] != sources:  # otherwise a read gives the same
            self.read[run.key] = sources, await self.reader.whole_parts(run)
        whole, expiry = self.read[run.key][1], await self.expiry(run)
        promised = run.promised(self.log.time)
        assert whole >= promised | claimed(expiry), (whole, run, expiry)
        if run.is_finished and promised == PARTS and expiry.stored:
            assert "files" in expiry.stored, (run, expiry)
            assert not expiry.gone, (run, expiry)
        if run.is_finished and self.log.time < run.until and not expiry.is_kept:
            assert expiry.time >= run.until, (run, expiry)
        run.until = max(run.until, expiry.time)
        self.seen["evicted"] += whole != PARTS
        self.seen["checkpoint evicted"] += whole == PARTS - {"checkpoint"}


def claimed(expiry):
    """The parts that `orch job keep` says it keeps."""
    parts = PARTS.intersection(expiry.stored)
    if "files" in parts and "checkpoint" not in expiry.gone:
        parts |= {"checkpoint"}
    if "logs" in parts and not any("the start of long logs" in part for part in expiry.gone):
        parts |= {"whole logs"}
    return parts


async def play(seeds):
    seen = Counter()
    for seed in seeds:
        with TemporaryDirectory() as directory:
            sequence = Sequence(seed, Path(directory))
            try:
                seen += await sequence.play()
            except BaseException as error:
                error.add_note(f"in step {sequence.count} of seed {seed}")
                raise
            finally:
                sequence.log.run_data.close()
    return seen


def test_versions_pins_and_what_runs_keep_agree_with_the_model(monkeypatch):
    for name in ("fsync", "fdatasync"):  # no step loses power, and the waits would double the test's time
        monkeypatch.setattr(os, name, lambda _: None, raising=False)
    events = ("retry", "drain", "stopped", "complete", "collected")
    runs = {f"{kind} {event}" for kind in KINDS for event in events}
    names = {"resume", "resume after", "kept pin", "overtaken", "moved name"}
    limits = {"rejected", "other files left", "evicted", "checkpoint evicted", "keep", "undo", "too late to keep"}
    assert {*runs, *names, *limits, "start over", "purge", "restore"} <= asyncio.run(play(SEEDS)).keys()


if __name__ == "__main__":
    first = int(sys.argv[2]) if sys.argv[2:] else Random().randrange(1 << 40)
    print(f"from seed {first}:", dict(sorted(asyncio.run(play(range(first, first + int(sys.argv[1])))).items())))
