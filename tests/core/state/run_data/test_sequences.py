"""Random sequences of puts, tags, runs, retries, moves, resumes, purges, deletions and restores, against a plain model.

The model says which files each version has, and which version each run reads. For new seeds:

    python -m tests.core.state.run_data.test_sequences 2000
"""

import copy
import dataclasses
import sys
from collections import Counter
from dataclasses import dataclass, field
from random import Random

import pytest
from msgspec.structs import replace

from orch.core.run_data import manifest as manifests
from orch.core.run_data import restore_plan
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import Manifest
from orch.core.state.run_data import named_data, stored
from orch.core.state.snapshots import archive
from orch.core.state.store import StateStore
from orch.model.allocs.alloc import TaskState
from orch.model.command import AllocClientUpdate, ClusterMetadata, RestorePartUpload, StateRestore
from orch.model.errors import BadRequest, Conflict
from orch.model.levels import FORMAT_VERSION
from orch.model.run_data.generations import by_preference, resume_records
from orch.model.run_data.named_data import DataVersionCreate, candidate_name
from orch.model.run_data.stored import INPUT_NAME, RESUME_AFTER, Content, DataCommit, DataRecord, Part
from orch.server.api.backup import pack_parts
from tests.core.state.run_data.name_log import Log
from tests.core.state.run_data.pure_node import Disk, file_entry
from tests.support.state_commands import make_alloc

NAMES = ("corpus", "model")
STEPS = 30
DELETED = "deleted"


@dataclass
class Version:
    files: set
    inputs: set = field(default_factory=set)


@dataclass
class Run:
    reference: str
    publishes: str
    after: str
    saves: bool
    has_upload: bool
    """Whether `-include` names a file of the published directory."""
    pin: str = ""
    resumed: str = ""
    """The run whose pins this run keeps."""
    resumes: str = ""
    """The run whose files this run has yet to get."""
    files: set = field(default_factory=set)
    first_files: frozenset = frozenset()
    """What the run has got from the resumed run."""
    has_checkpoint: bool = False
    earlier_inputs: tuple = ()
    """Latest run first."""
    status: str = "new"
    published: str = ""
    is_purged: bool = False

    @property
    def is_finished(self):
        return self.status in ("complete", "failed")


@dataclass
class Model:
    """A purge only hides a run from the users."""

    versions: dict = field(default_factory=dict)
    numbers: Counter = field(default_factory=Counter)
    tags: dict = field(default_factory=dict)
    runs: dict = field(default_factory=dict)

    def add(self, name, version):
        self.numbers[name] += 1
        self.versions[ref := f"{name}@{self.numbers[name]}"] = version
        return ref

    def resolve(self, run):
        """The version that the run reads; empty while a dependency has yet to publish."""
        name, _, tag = run.reference.partition("@")
        earlier = self.runs.get(run.resumed)
        while earlier is not None:
            if earlier.reference.startswith(name):
                return earlier.pin if not earlier.pin or earlier.pin in self.versions else DELETED
            earlier = self.runs.get(earlier.resumed)
        found = self.tags.get(name, DELETED) if tag else None
        ancestor = self.runs.get(run.after)
        while found is None and ancestor is not None:
            found = ancestor.published if ancestor.publishes == name else None
            ancestor = self.runs.get(ancestor.after)
        if found is None:
            found = next((ref for ref in reversed(self.versions) if ref.startswith(name)), DELETED)
        return found if not found or found in self.versions else DELETED

    def continue_from(self, run, earlier):
        run.resumes, run.files, run.has_checkpoint = "", set(earlier.files), earlier.has_checkpoint
        run.first_files = frozenset(earlier.files)
        run.earlier_inputs = (earlier.pin, *earlier.earlier_inputs)


class Sequence:
    def __init__(self, seed):
        self.rng, self.log, self.model = Random(seed), Log(), Model()
        self.disks, self.backup, self.count, self.seen = {}, None, 0, Counter()

    def play(self):
        steps = {self.put: 2, self.tag: 1, self.submit: 5, self.attempt: 10, self.submit_again: 1}
        steps |= {self.purge: 2, self.delete: 1, self.back_up: 0.5, self.restore: 0.7}
        for step in (self.put, *self.rng.choices(list(steps), list(steps.values()), k=STEPS)):
            self.count += 1
            step()
            self.check()
        return self.seen

    def choose(self, condition):
        found = [name for name, run in self.model.runs.items() if not run.is_purged and condition(run)]
        return self.rng.choice(found) if found else ""

    def has_waiting_dependant(self, run):
        return not run.is_finished and any(self.model.runs.get(one.after) is run for one in self.model.runs.values())

    def commit(self, job_id, *records):
        place = {"namespace": "default", "job_id": job_id, "job_index": 0}
        records = tuple(replace(one, space=stored.space_of(self.log.state, "default"), **place) for one in records)
        self.log.apply(DataCommit(records=records, checked_index=self.log.store.index))

    def put(self):
        name, file = self.rng.choice(NAMES), f"put-{self.count}"
        self.commit("upload 1", record(INPUT_NAME, "input", Manifest(entries=(file_entry(file.encode()),))))
        versions = [int(ref.partition("@")[2]) for ref in self.model.versions if ref.startswith(name)]
        follows = self.rng.choice((0, *versions))
        command = DataVersionCreate(namespace="default", name=name, upload="upload 1", follows=follows)
        if follows and follows != versions[-1]:
            with pytest.raises(Conflict):
                self.log.apply(command)
            self.seen["overtaken"] += 1
            command = replace(command, follows=versions[-1])
        self.log.apply(command)
        self.model.add(name, Version({file}))

    def tag(self):
        if self.model.versions:
            name, _, number = (ref := self.rng.choice(list(self.model.versions))).partition("@")
            self.log.tag(name, "best", int(number))
            self.model.tags[name] = ref

    def delete(self):
        if not self.model.versions:
            return
        name, _, number = (ref := self.rng.choice(list(self.model.versions))).partition("@")
        if any(run.pin == ref and not (run.is_finished or run.is_purged) for run in self.model.runs.values()):
            with pytest.raises(Conflict):
                self.log.delete(name, int(number))
            return
        self.log.delete(name, int(number))
        del self.model.versions[ref]

    def send(self, job_id, run):
        after, publish = filter(None, [run.after]), filter(None, [run.publishes])
        self.log.submit(job_id, inputs=[run.reference], publish=list(publish), after=list(after))

    def submit(self):
        rng, job_id = self.rng, f"job{self.count}"
        after = self.choose(lambda run: run.status != "failed") if rng.random() < 0.7 else ""
        reference = rng.choice(NAMES) + rng.choice(("", "", "", "@best"))
        run = Run(reference, rng.choice((*NAMES, "")), after, *(rng.random() < 0.5 for _ in range(2)))
        if rng.random() < 0.4 and (source := rng.choice((after, self.choose(lambda run: run.is_finished)))):
            request = DataRecord(name=RESUME_AFTER, content=Content(size=len(source), inline=source.encode()))
            self.commit(job_id, *resume_records(self.best_generation(source)), *[request] * bool(after))
            run.resumes = run.resumed = source
            if self.model.runs[source].is_finished:
                self.model.continue_from(run, self.model.runs[source])
            self.seen["resume after" if run.resumes else "resume"] += 1
        run.pin = self.model.resolve(run)
        if run.pin == DELETED:
            with pytest.raises(BadRequest):
                self.send(job_id, run)
            return
        self.seen["kept pin"] += run.pin != self.model.resolve(dataclasses.replace(run, resumed=""))
        self.send(job_id, run)
        self.model.runs[job_id] = run

    def submit_again(self):
        """An unchanged job file changes nothing for a job that has started."""
        if job_id := self.choose(lambda run: run.status == "running"):
            self.send(job_id, run := self.model.runs[job_id])
            self.seen["moved name"] += self.model.resolve(run) != run.pin

    def inherited(self, job_id):
        owner = stored.owner_of(self.log.state, ("default", job_id))
        return next(iter(stored.generations(self.log.state, owner, "resume")), ())

    def best_generation(self, job_id):
        own = stored.generations(self.log.state, stored.owner_of(self.log.state, ("default", job_id)))
        return next(iter(by_preference(own, self.inherited(job_id))), ())

    def may_start(self, run):
        return not run.is_finished and (not run.after or self.model.runs[run.after].status == "complete")

    def attempt(self):
        if not (job_id := self.choose(self.may_start)):
            return
        run = self.model.runs[job_id]
        assert self.log.state.job_hold("default", job_id) is None
        if run.status == "new":
            self.log.start(job_id)
            run.status = "running"
        disk = self.run_program(job_id, run)
        if not run.has_checkpoint:
            self.seen["start over"] += run.files != run.first_files
            run.files = set(run.first_files)
        run.files.add(f"part-{self.count}")
        files = {*run.files, *["uploaded"] * run.has_upload}
        run.has_checkpoint |= run.saves
        ending = self.rng.choice(("retry", "move", "complete", "complete", "failed"))
        self.seen[ending] += 1
        if ending == "move":
            del self.disks[job_id]
        elif ending == "complete" or (ending == "failed" and not self.has_waiting_dependant(run)):
            self.finish(job_id, ending, disk, Version(files, {run.pin, *run.earlier_inputs}))

    def run_program(self, job_id, run):
        generation = manifests.merge(decoded(self.best_generation(job_id)) or [Manifest()])
        if not restore_plan.has_checkpoint(generation):
            self.disks.pop(job_id, None)
            generation = manifests.merge(decoded(self.inherited(job_id)) or [Manifest()])
        if job_id not in self.disks:
            uploads = [file_entry(b"local/out/uploaded")] * run.has_upload
            self.disks[job_id] = Disk(Manifest(entries=tuple(uploads)), generation)
        disk = self.disks[job_id]
        disk.write(b"local/out/part-%d" % self.count)
        if run.saves:
            disk.write(b"local/ckpt/step")
        part = Part(slot="main", attempt=1, number=self.count, origin="exit")
        inputs = named_data.lineage_of(self.log.state, self.log.state.job("default", job_id))
        self.commit(job_id, record(part.name, "generation", disk.generation(), part=part, inputs=inputs))
        return disk

    def finish(self, job_id, status, disk, version):
        run, (alloc,) = self.model.runs[job_id], self.log.state.allocs_by_job("default", job_id)
        run.status = status
        if status == "complete" and run.publishes:
            self.commit(job_id, record(candidate_name(run.publishes, alloc.id, 1), "input", disk.published()))
            run.published = self.model.add(run.publishes, version)
        states = {"main": TaskState(state="dead", failed=status == "failed")}
        self.log.apply(
            AllocClientUpdate(alloc=(make_alloc(alloc.id, job_id, client_status=status, task_states=states),))
        )
        for other in self.model.runs.values():
            other.pin = other.pin or self.model.resolve(other)
            if other.resumes == job_id:
                self.model.continue_from(other, run)

    def purge(self):
        if job_id := self.choose(lambda run: run.is_finished):
            self.log.purge(job_id)
            self.model.runs[job_id].is_purged = True
            self.seen["purge"] += 1

    def back_up(self):
        with pack_parts(archive.dump(self.log.store)(), index=self.log.store.index, term=9).file as file:
            self.backup = file.read(), copy.deepcopy(self.model)

    def restore(self):
        """Into a new cluster, whose nodes have no files."""
        if self.backup is None:
            return
        store = StateStore()
        store.apply(1, ClusterMetadata(cluster_id="new", level=FORMAT_VERSION))
        store.apply(2, RestorePartUpload(upload_id="u", number=0, data=self.backup[0]))
        self.log.store = store.after_restore(3, StateRestore(upload_id="u", parts=1))
        self.model, self.disks = copy.deepcopy(self.backup[1]), {}
        self.seen["restore"] += 1

    def check(self):
        state, found = self.log.state, {}
        for version in named_data.versions(state).values():
            (files,) = decoded(named_data.records_of(state, version))
            listing = {entry.path.decode() for entry in tree_entries([files])}
            found[version.label] = Version(listing, set(version.inputs))
        assert found == self.model.versions
        for job_id, run in self.model.runs.items():
            assert run.is_purged or self.log.inputs(job_id) == [run.pin or run.reference], job_id


def record(name, kind, manifest, **fields):
    data = manifests.encode(manifest)
    content = Content(size=len(data), inline=data)
    return DataRecord(name=name, kind=kind, content=content, file_bytes=manifest.file_bytes, **fields)


def decoded(records):
    return [manifests.decode(one.content.inline) for one in records]


def play(seeds):
    seen = Counter()
    for seed in seeds:
        try:
            seen += Sequence(seed).play()
        except BaseException as error:
            error.add_note(f"in Sequence({seed})")
            raise
    return seen


def test_versions_and_pins_agree_with_the_model():
    attempts = {"retry", "move", "start over", "resume", "resume after"}
    assert play(range(100)).keys() >= {*attempts, "kept pin", "overtaken", "moved name", "purge", "restore"}


if __name__ == "__main__":
    first = Random().randrange(1 << 40)
    print(f"from seed {first}:", dict(play(range(first, first + int(sys.argv[1])))))
