"""Which candidates a node commits, with a store in memory."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.run_data.manifest import Entry, Manifest
from orch.core.run_data.protocol import JobData
from orch.model.errors import BadRequest
from orch.model.run_data.stored import Part
from orch.node.run_data.tasks import publishing
from orch.node.state.context import TaskContext
from tests.support.cases import cases
from tests.support.memory_store import Memory
from tests.support.state_commands import make_alloc, make_job


class Store(Memory):
    def __init__(self):
        self.generations, self.commits = [], []

    def describe(self, with_incomplete):
        return JobData(generations=tuple(self.generations))

    def commit(self, *records, alloc_id):
        self.commits.append((alloc_id, records))


class Task:
    """Rank 0 of a task that publishes `local/out` as `model`."""

    def __init__(self, directory, ranks=1, **options):
        options = {"Checkpoint": "local/c", "Publish": ["model:local/out"], **options}
        group = {"Name": "api", "Count": ranks, "Tasks": [{"Name": "main", "Driver": "exec", "Orch": options}]}
        job = make_job(kind="batch", TaskGroups=[group])
        self.directory, self.store, self.events = directory / "main", Store(), []
        self.directory.mkdir()
        self.context = TaskContext.__new__(TaskContext)
        directories = SimpleNamespace(root=directory, task=directory.joinpath)
        alloc = make_alloc("a", gang=SimpleNamespace() if ranks > 1 else None)
        self.context.alloc = SimpleNamespace(alloc=alloc, job=job, group=job.task_groups[0], directories=directories)
        vars(self.context).update(task=job.task_groups[0].tasks[0], name="main", note=self.events.append)

    def store_exit(self, *manifests, **fields):
        own = publishing.part_of(self.context)
        fields = {"slot": own.slot, "attempt": own.attempt, "is_final": True, **fields}
        with Sender(self.store) as sender:
            records = [
                sender.finish(manifest, "generation", "g", Part(rank=rank, **fields))
                for rank, manifest in enumerate(manifests)
            ]
        self.store.generations.append(tuple(records))

    def publish(self, own):
        """Returns the writer, the paths, the size and the warning of each committed record."""
        transfer = nullcontext(SimpleNamespace(remote=self.store))
        publishing.commit_candidates(self.context, lambda _: transfer, own)
        ((alloc_id, records),) = self.store.commits
        assert alloc_id == "a"
        return [
            (
                record.name.split("/")[1],
                [entry.path for entry in read_manifest(self.store, record).entries],
                record.file_bytes,
                record.warning,
            )
            for record in records
        ]


def files(*names, content=b"a"):
    return Manifest.plain(Entry(b"local/" + name, size=4, digest=content * 32, chunks=bytes(32)) for name in names)


def test_candidate_of_one_task_has_the_published_files(tmp_path):
    assert Task(tmp_path).publish(files(b"out/a", b"out/b", b"c/w")) == [("a", [b"a", b"b"], 8, "")]


def test_task_without_data_commits_nothing(tmp_path):
    task = Task(tmp_path)
    with pytest.raises(BadRequest, match="wrote no data to local/out"):
        task.publish(files(b"c/w"))
    assert not task.store.commits


@cases(
    "other_rank, fields, total",
    distinct_files=(files(b"out/b"), {}, 8),
    same_file=(files(b"out/a"), {}, 4),
    ranks_that_still_run=(files(b"out/b"), {"is_final": False}, None),
    exit_of_another_task=(files(b"out/b"), {"slot": "other"}, None),
    exit_of_an_earlier_attempt=(files(b"out/b"), {"attempt": 99}, None),
)
def test_last_rank_states_the_size_of_a_gang_with(tmp_path, other_rank, fields, total):
    task, own = Task(tmp_path, ranks=2), files(b"out/a")
    task.store_exit(own, other_rank, **fields)
    stated = [("size-a", [], total, "")] if total else []
    assert task.publish(own) == [("a", [b"a"], 4, ""), *stated]


def test_ranks_that_differ_commit_nothing(tmp_path):
    task, own = Task(tmp_path, ranks=2), files(b"out/a")
    task.store_exit(own, files(b"out/a", content=b"b"))
    with pytest.raises(BadRequest, match="different contents to local/out/a"):
        task.publish(own)
    assert not task.store.commits
