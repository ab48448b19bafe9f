"""A node still serves, drops and releases the blobs that release 0.3.0 moved to its spool."""

import hashlib

import pytest

from orch.formats.node import spooled_blobs
from orch.model.encoding.codec import pack
from orch.model.errors import NotFound
from orch.model.jobs.job_history import SpoolEntry
from orch.node.fs.spool import Spool

ENTRY = SpoolEntry(key=("default", "run", 7), time=1)


@pytest.fixture
def directory(tmp_path):
    directory = tmp_path / "spool" / f"job-{hashlib.sha256(pack(ENTRY.key)).hexdigest()[:32]}"
    (directory / "blobs").mkdir(parents=True)
    (directory / "entry").write_bytes(pack(ENTRY))
    (directory / "blobs/output-1").write_bytes(b"weights")
    return directory


def test_the_blobs_are_read_until_history_releases_them(directory, tmp_path):
    assert spooled_blobs.names(tmp_path, ENTRY.key) == ["output-1"]
    assert spooled_blobs.read(tmp_path, ENTRY.key, "output-1") == b"weights"
    Spool(tmp_path).release(Spool(tmp_path).entries())
    assert not directory.exists()
    with pytest.raises(NotFound, match="no blob output-1"):
        spooled_blobs.read(tmp_path, ENTRY.key, "output-1")


def test_a_full_disk_costs_the_blobs_and_keeps_the_entry(directory, tmp_path):
    Spool(tmp_path).free_space(lambda: True)
    assert spooled_blobs.names(tmp_path, ENTRY.key) == []
    assert [entry.is_dropped for entry in Spool(tmp_path).entries()] == [True]
