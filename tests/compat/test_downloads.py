"""Outputs, checkpoints, logs, named data, history and the archive download as in the release that stored them."""

import json

import pytest

from tests.compat.opening import FOREVER, finalize, opened
from tests.compat.pin_downloads import downloads
from tests.support.pinned_data import PINNED, unpack

pytestmark = pytest.mark.slow

WITH_DOWNLOADS = [path for path in PINNED if (path / "downloads.json").exists()]


@pytest.mark.parametrize("is_finalized", [False, True], ids=["before finalize", "after finalize"])
@pytest.mark.parametrize("fixtures", WITH_DOWNLOADS, ids=lambda path: path.name)
def test_all_stored_data_downloads_as_before(fixtures, is_finalized, tmp_path):
    expected = json.loads((fixtures / "downloads.json").read_text())
    archive = unpack(fixtures / "archive.tar.zst", tmp_path / "archive")
    with opened(fixtures, tmp_path, {"archive.url": str(archive), "archive.retention": FOREVER}) as upgraded:
        if is_finalized:
            finalize(upgraded.cluster.client)
        found = downloads(upgraded.cluster)
    assert {name: found.get(name) for name in expected} == expected
    # 0.6.0 gave the new files of a task without declared outputs only with `-new`.
    assert all(": outputs" in name for name in found.keys() - expected.keys())
