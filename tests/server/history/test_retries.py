"""`orch retry` of a run that only history still has."""

import pytest

from orch.core.state.run_data import repeats
from orch.model.values import DAY
from tests.server.history.archive_state import trim
from tests.support.cli import run as run
from tests.support.history import world_of

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def world(tmp_path_factory, short_rounds):
    with world_of(tmp_path_factory.mktemp("retries"), {}) as world:
        yield world


@pytest.fixture
def collected(world, run, tmp_path, monkeypatch):
    """Runs a command that prints its upload and two variables. Then the job is collected, and the file changes."""
    monkeypatch.setenv("ORCH_ADDR", world.address)
    monkeypatch.chdir(tmp_path)

    def finish(*flags):
        (tmp_path / "code.txt").write_text("first")
        job_id = run("run", "-detach", *flags, "sh", "-c", "echo $(cat code.txt) $A $B").out.strip()
        assert run("wait", job_id).code == 0
        world.collect(job_id)
        (tmp_path / "code.txt").write_text("second")
        return job_id

    return finish


def test_a_run_is_repeated_until_its_date_or_while_it_is_kept(world, run, collected):
    plain, kept = collected(), collected()
    assert run("job", "keep", kept).code == 0
    trim(world, later=6 * DAY)
    assert run("retry", plain)[:2] == (0, "first\n")
    trim(world, later=8 * DAY)
    assert "no longer have the upload" in run("retry", plain).err
    assert run("logs", plain).out == run("retry", kept).out == "first\n"


def test_the_secrets_must_be_passed_again(run, collected, tmp_path, monkeypatch):
    monkeypatch.setenv("A", "a1")
    monkeypatch.setenv("B", "b1")
    job_id = collected("-secret", "A", "-secret", "B")
    monkeypatch.setenv("A", "a2")
    monkeypatch.delenv("B")
    (tmp_path / "b.env").write_text("B=b2\nUNUSED=1\n")
    advice = f"orch retry -secret A -secret B {job_id}"
    assert advice in run("retry", job_id).err and advice in run("retry", "-secret", "A", job_id).err
    assert "has no secret HOME" in run("retry", "-secret", "HOME", job_id).err
    assert run("retry", "-secret", "A", "-env-file", "b.env", job_id)[:2] == (0, "first a2 b2\n")


def test_a_large_upload_ends_with_garbage_collection(run, collected, monkeypatch):
    monkeypatch.setattr(repeats, "MAX_LASTING_BYTES", 10)
    assert "an upload of at most 100 MiB" in run("retry", collected()).err
