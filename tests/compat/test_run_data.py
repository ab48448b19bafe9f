"""The run data of `pin_run_data.py` is whole after an upgrade, as the SDK, the CLI and the HTTP API show it.

The fixture's node does not return, so all data comes from the server's directory or from the archive.
"""

import pytest

from tests.compat.opening import (
    FOREVER,
    OWN_PYTHON,
    TIMEOUT,
    WITH_RUN_DATA,
    opened,
    require_python,
    stdout_of,
    with_run,
)
from tests.support.marks import needs_isolation
from tests.support.pinned_data import unpack

pytestmark = pytest.mark.slow

WITHOUT_PYTHON_REQUEST = ("0.3.0", "v4")
"""These functions ask for no version of Python, so their remaining calls fail in the Python of today's nodes."""


@pytest.fixture(scope="module", params=WITH_RUN_DATA, ids=lambda path: path.name)
def fixtures(request):
    return request.param


@pytest.fixture(scope="module")
def stored(fixtures, tmp_path_factory):
    """A server without the archive and without nodes."""
    with opened(fixtures, tmp_path_factory.mktemp("stored"), {}) as upgraded:
        yield upgraded


@pytest.fixture(scope="module")
def resumed(fixtures, tmp_path_factory):
    """A server with the archive, and a new node for the unfinished runs."""
    directory = tmp_path_factory.mktemp("resumed")
    archive = unpack(fixtures / "archive.tar.zst", directory / "archive")
    with opened(fixtures, directory, {"archive.url": str(archive), "archive.retention": FOREVER}) as upgraded:
        upgraded.add_node()
        yield upgraded


def check_outputs(directory, kind):
    out = directory / "out"
    names = {path.relative_to(out).as_posix() for path in out.rglob("*")}
    assert names == {"deep", "deep/empty", "deep/größe.txt", "latest", "name.txt", "run.sh", "weights.bin"}
    assert (out / "name.txt").read_text() == kind
    assert (out / "deep/größe.txt").read_text() == "uploaded"
    assert (out / "weights.bin").read_bytes() == bytes(range(251)) * 20_000
    assert (out / "run.sh").stat().st_mode & 0o100
    assert str((out / "latest").readlink()) == "name.txt"


def check_run(upgraded, directory, kind, lines):
    """The outputs and the logs of `produce.py`."""
    run = upgraded.job(kind)
    run.download(directory / "sdk")
    check_outputs(directory / "sdk", kind)
    stdout_of(upgraded, directory, "job", "outputs", "-o", "cli", run.id)
    check_outputs(directory / "cli", kind)
    assert [line.strip() for line in run.logs()] == [f"{kind} {number} {'.' * 100}" for number in range(lines)]
    assert f"{kind} warns" in stdout_of(upgraded, directory, "job", "logs", "-stderr", run.id)


def test_a_result_of_several_parts_is_read(stored):
    assert stored.job("large result").result(TIMEOUT) == bytes(range(251)) * 40_000


@pytest.mark.parametrize("kind", ["finished", "collected"])
def test_the_servers_have_the_outputs_and_logs(stored, tmp_path, kind):
    check_run(stored, tmp_path, kind, 3)


def test_history_lists_the_collected_job(stored):
    job_id = stored.job("collected").id
    assert stored.cluster.client.get("/v1/jobs", prefix=job_id).data == []
    assert [row["ID"] for row in stored.cluster.client.get("/v1/history/jobs", prefix=job_id).data] == [job_id]


def test_unfinished_runs_show_their_progress(stored, tmp_path):
    progress = stored.job("map").progress()
    assert (progress.total, progress.succeeded, progress.failed) == (6, 3, 0)
    stdout_of(stored, tmp_path, "job", "outputs", stored.job("interrupted").id)
    assert (tmp_path / "out/steps.txt").read_text() == "0 before\n1 before\n2 before\n"


def test_the_archive_has_the_outputs_and_the_whole_log_of_an_evicted_job(resumed, tmp_path):
    check_run(resumed, tmp_path, "archived", 2000)


@needs_isolation
def test_a_queued_run_starts_from_its_upload(resumed, tmp_path):
    resumed.job("queued").wait("complete", timeout=TIMEOUT)
    check_run(resumed, tmp_path, "queued", 3)


@needs_isolation
def test_an_interrupted_run_resumes_from_its_checkpoint_with_its_outputs(resumed, tmp_path):
    run = resumed.job("interrupted")
    run.wait("complete", timeout=TIMEOUT)
    run.download(tmp_path)
    assert (tmp_path / "out/steps.txt").read_text() == "0 before\n1 before\n2 before\n3 after\n4 after\n5 after\n"


@needs_isolation
def test_an_interrupted_map_makes_only_the_remaining_calls(fixtures, resumed):
    if fixtures.name in WITHOUT_PYTHON_REQUEST:
        values = resumed.job("map").results(TIMEOUT, return_errors=True)
        assert values[:3] == [(0, "before"), (1, "before"), (4, "before")]
        assert f"submitted from Python 3.11, but this task has Python {OWN_PYTHON}" in str(values[3])
        return
    require_python(fixtures)
    values = resumed.job("map").results(TIMEOUT)
    assert values == [(0, "before"), (1, "before"), (4, "before"), (9, "after"), (16, "after"), (25, "after")]


def check_items(upgraded, directory, stages):
    """The items that have succeeded, and the stage in which each ran."""
    array = upgraded.job("array")
    logs = {item.index: item.log() for item in array.items() if item.exit_code == 0}
    assert logs == {index: f"item {index} {stage}\n" for index, stage in stages.items()}
    stdout_of(upgraded, directory.parent, "job", "outputs", "-o", directory.name, array.id)
    out = directory / "out"
    assert len(list(out.iterdir())) == 3 * len(stages)
    for index, stage in stages.items():
        assert (out / f"stage.item-{index}.txt").read_text() == f"{stage}\n"
        assert (out / f"{index}.bin").read_bytes() == b"%d\n" % index * 1_500_000
        assert str((out / f"{index}.link").readlink()) == f"{index}.bin"


@needs_isolation
@with_run("array")
def test_a_half_finished_array_is_read_finished_and_retried(pinned, tmp_path):
    with opened(pinned, tmp_path, {}) as upgraded:
        array = upgraded.job("array")
        assert [item.exit_code for item in array.items()] == [0, 3, 0]
        stages = {0: "before", 2: "before"}
        check_items(upgraded, tmp_path / "half", stages)

        upgraded.add_node()
        array.results(TIMEOUT, return_errors=True)
        stages |= {3: "after", 4: "after", 5: "after"}
        check_items(upgraded, tmp_path / "finished", stages)

        array.retry_failed()
        array.results(TIMEOUT)
        check_items(upgraded, tmp_path / "retried", stages | {1: "after"})


@needs_isolation
@with_run("long items")
def test_items_continue_from_their_checkpoints(pinned, tmp_path):
    with opened(pinned, tmp_path, {}) as upgraded:
        array = upgraded.job("long items")
        assert {item.index: item.exit_code for item in array.items()} == {0: 3, 2: 130}
        upgraded.add_node()
        array.retry_failed(TIMEOUT).download(tmp_path, timeout=TIMEOUT)
    stages = [(tmp_path / f"item-{index}/out/stages").read_text().split() for index in range(3)]
    assert stages == [["before", "after"], ["before", "after"], ["after"]]


@with_run("edits")
def test_edited_and_unchanged_uploads_are_downloaded(pinned, tmp_path):
    with opened(pinned, tmp_path, {}) as upgraded:
        upgraded.job("edits").download(tmp_path)
        upgraded.job("edits").download(tmp_path, edits=True)
    texts = [(tmp_path / name).read_text() for name in ("notes.txt", "model/config.json", "model/latest")]
    assert texts == ["edited\n", "{}", "weights\n"]


def test_the_generation_of_an_interrupted_run_is_listed(stored):
    assert [row.is_default for row in stored.job("interrupted").generations()].count(True) == 1


@with_run("declared")
def test_a_declared_save_stays_the_default_after_a_failure(pinned, tmp_path):
    with opened(pinned, tmp_path, {}) as upgraded:
        newest, default, *_ = upgraded.job("declared").generations()
        (state,) = upgraded.job("declared").download(tmp_path, checkpoint=True, generation=default.id)
    assert (newest.origin, bool(newest.suspicion)) == ("failure", True)
    assert (default.origin, default.is_default, state.read_text()) == ("declared", True, "whole\n")
