"""Which artifacts a start downloads: at first, after a failure, and after a reboot."""

import os
from pathlib import Path

import pytest

from orch.core.lifecycle import events
from orch.node.artifacts.artifact import ArtifactFailed
from orch.node.state.context import SetupFailed
from orch.node.task_hooks import artifacts
from orch.node.task_hooks.artifacts import ArtifactsHook
from tests.support.cases import cases

PLACES = {"a": "local/code", "b": "local/code", "key": "secrets"}


class Source:
    """Stands in for the download, which takes a process. The artifact `NAME` is a file with the text `whole NAME`."""

    def __init__(self):
        self.asked, self.failing, self.owners = [], set(), []

    def download(self, artifact, environment, _config, owner, _note, _cancelled, admit):
        name = artifact.getter_source.rpartition("/")[2]
        self.asked.append(name)
        self.owners.append(owner)
        if name in self.failing:
            raise ArtifactFailed(events.artifact_failure(f"cannot download {name}"))
        directory = Path(environment.directories.task)
        staged, target = directory / "tmp" / name, directory / artifact.relative_dest / name
        staged.write_text(f"whole {name}")
        if admit(staged, target.relative_to(directory.parent).as_posix()):
            target.parent.mkdir(exist_ok=True)
            staged.replace(target)

    def take(self):
        asked, self.asked = self.asked, []
        return asked


@pytest.fixture
def source(monkeypatch):
    made = Source()
    monkeypatch.setattr(artifacts, "download", made.download)
    return made


@pytest.fixture
def task(runs, source):
    blocks = [
        {"GetterSource": f"http://127.0.0.1/{name}", "RelativeDest": place, "Chown": name == "b"}
        for name, place in PLACES.items()
    ]
    runs.submit(None, task={"Artifacts": blocks})
    return runs.place(ArtifactsHook)[0]


def cut_short(path):
    """As a power loss leaves a file: with its time, and without the end of its content."""
    status = path.stat()
    os.truncate(path, 2)
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


def forget_record(task):
    """As for an allocation of release 0.4.0."""
    (task.alloc.directories.root / ".main.artifacts").unlink()


def test_each_artifact_is_downloaded_once_and_a_retry_continues_at_the_failure(task, source):
    source.failing = {"b"}
    with pytest.raises(SetupFailed, match="cannot download b") as failure:
        task.start()
    assert (failure.value.recoverable, source.take()) == (True, ["a", "b"])
    source.failing = set()
    assert (task.start().files(), source.take()) == ({"a": "whole a", "b": "whole b"}, ["b", "key"])
    task.start()
    assert (source.take(), task.events) == ([], [events.downloading_artifacts()] * 2)


def test_a_download_that_a_stop_ends_is_no_failure(task, source):
    source.failing = {"a"}
    task.context.cancellation.set()
    with pytest.raises(SetupFailed) as failure:
        task.hook.prestart()
    assert failure.value.event is None


@cases("is_running, asked", adopted_task=(True, []), exited_task=(False, ["key"]))
def test_without_a_reboot_a_new_agent_downloads_at_most_the_secrets(task, source, is_running, asked):
    cut_short(task.start().code / "a")
    source.take()
    task.restart_agent(is_running=is_running)
    task.start()
    assert source.take() == asked


@cases("has_record, asked", with_a_record=(True, ["a", "key"]), without_a_record=(False, ["a", "b", "key"]))
def test_a_reboot_repairs_damaged_files_and_keeps_the_changes_of_the_task(task, source, has_record, asked):
    cut_short(task.start().code / "a")
    task.write({"b": "edited"})
    if not has_record:
        forget_record(task)
    source.take()
    task.restart_agent(has_rebooted=True)
    assert (task.start().files(), source.take()) == ({"a": "whole a", "b": "edited"}, asked)
    assert (task.alloc.directories.root / ".main.artifacts").exists() == has_record
    task.start()
    assert source.take() == []


@cases(
    "job_type, has_record, starts",
    batch_job=("batch", False, False),
    service_with_known_damage=("service", True, False),
    service_with_possible_damage=("service", False, True),
    system_job_with_known_damage=("system", True, False),
    system_job_with_possible_damage=("system", False, True),
)
def test_whether_a_task_starts_without_its_repair(task, source, job_type, has_record, starts):
    cut_short(task.start().code / "a")
    if not has_record:
        forget_record(task)
    task.alloc.job = task.alloc.job.model_copy(update={"type": job_type})
    task.restart_agent(has_rebooted=True)
    source.failing = {"a"}
    if starts:
        assert "The task starts with the files on the node: cannot download a" in task.start().messages()
    else:
        with pytest.raises(SetupFailed, match="cannot download a"):
            task.start()
    source.failing = set()
    assert task.start().files()["a"] == "whole a"


@cases("user, owners", named_user=("web", ["", "web", ""]), nobody=("nobody", ["nobody"] * 3))
def test_the_owner_of_the_files(task, source, monkeypatch, user, owners):
    monkeypatch.setattr(artifacts, "owner_of", lambda name: name)
    task.context.task = task.context.task.model_copy(update={"user": user})
    task.start()
    assert source.owners == owners


def test_a_stop_during_a_repair_ends_even_the_start_of_a_system_job(task, source):
    cut_short(task.start().code / "a")
    task.alloc.job = task.alloc.job.model_copy(update={"type": "system"})
    task.restart_agent(has_rebooted=True)
    source.failing = {"a"}
    task.context.cancellation.set()
    with pytest.raises(SetupFailed) as failure:
        task.hook.prestart()
    assert failure.value.event is None


def test_a_directory_whose_name_only_starts_like_the_secrets_keeps_its_artifact(runs, source):
    block = {"GetterSource": "http://127.0.0.1/a", "RelativeDest": "secrets-old"}
    task = runs.start(None, task={"Artifacts": [block]}, hook=ArtifactsHook)
    task.restart_agent()
    task.start()
    assert source.take() == ["a"]
