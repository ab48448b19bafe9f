"""After a reboot, a node tells an artifact's damaged file from a file that the task has changed."""

import os

import pytest

from orch.node.artifacts import artifact_record
from orch.node.artifacts.artifact_record import ArtifactRecord
from tests.support.cases import cases

NAME = "main/local/model"


@pytest.fixture
def staged(tmp_path):
    (tmp_path / NAME).parent.mkdir(parents=True)
    (tmp_path / "staged").write_text("weights")
    os.utime(tmp_path / "staged", ns=(5, 5))
    return tmp_path / "staged"


def fetch(root, staged):
    """Put the file in its place as artifact 1, and return that place."""
    record = ArtifactRecord(root, "main")
    assert record.admit(1, staged, NAME, is_repair=False)
    staged.rename(root / NAME)
    record.store()
    staged.write_text("weights")
    return root / NAME


def lose_writes(path):
    path.write_bytes(bytes(7))
    os.utime(path, ns=(5, 5))


@cases(
    "change, damaged, is_replaced",
    intact=(lambda path: None, set(), True),
    lost_writes=(lose_writes, {1}, True),
    edited_by_the_task=(lambda path: path.write_text("tuned"), set(), False),
    deleted_by_the_task=(lambda path: path.unlink(), set(), False),
    replaced_by_a_directory=(lambda path: (path.unlink(), path.mkdir(), os.utime(path, ns=(5, 5))), set(), False),
)
def test_a_recorded_file(tmp_path, staged, change, damaged, is_replaced):
    change(fetch(tmp_path, staged))
    record = ArtifactRecord(tmp_path, "main")
    assert record.damaged() == damaged
    assert record.admit(1, staged, NAME, is_repair=True) == is_replaced


def test_a_repair_leaves_the_file_of_another_artifact_and_each_task_has_its_own_record(tmp_path, staged):
    lose_writes(fetch(tmp_path, staged))
    assert not ArtifactRecord(tmp_path, "main").admit(0, staged, NAME, is_repair=True)
    other = ArtifactRecord(tmp_path, "other")
    assert (other.is_known, other.damaged()) == (False, set())


@cases(
    "has_record, present, is_replaced",
    new_file_of_the_source=(True, None, True),
    tasks_own_file=(True, "wei", False),
    start_of_the_download_without_a_record=(False, "wei", True),
    empty_file_without_a_record=(False, "", True),
    whole_file_without_a_record=(False, "weights", False),
    edited_file_without_a_record=(False, "new", False),
    deleted_file_without_a_record=(False, None, False),
)
def test_a_repair_of_an_unrecorded_file(tmp_path, staged, has_record, present, is_replaced):
    if has_record:
        ArtifactRecord(tmp_path, "main").store()
    if present is not None:
        (tmp_path / NAME).write_text(present)
    assert ArtifactRecord(tmp_path, "main").admit(0, staged, NAME, is_repair=True) == is_replaced


@pytest.mark.parametrize("is_repair", [False, True])
def test_only_the_first_download_creates_a_link(tmp_path, is_repair):
    (tmp_path / "link").symlink_to("missing")
    ArtifactRecord(tmp_path, "main").store()
    assert ArtifactRecord(tmp_path, "main").admit(0, tmp_path / "link", NAME, is_repair=is_repair) != is_repair


@cases("replace", directory=lambda path: path.mkdir(), link_out_of_the_allocation=lambda path: path.symlink_to("/"))
def test_a_repair_leaves_what_the_task_has_put_in_the_place_of_an_unrecorded_file(tmp_path, staged, replace):
    ArtifactRecord(tmp_path, "main").store()
    replace(tmp_path / NAME)
    assert not ArtifactRecord(tmp_path, "main").admit(0, staged, NAME, is_repair=True)


def test_a_record_is_synced_before_it_counts_and_its_name_afterwards(tmp_path, monkeypatch):
    steps = []

    def note(step):
        steps.append((step, ArtifactRecord(tmp_path, "main").is_known))

    monkeypatch.setattr(artifact_record.disk, "sync", lambda descriptor: note(os.fstat(descriptor).st_size > 0))
    monkeypatch.setattr(artifact_record.disk, "sync_directory", note)
    ArtifactRecord(tmp_path, "main").store()
    assert steps == [(True, False), (tmp_path, True)]
