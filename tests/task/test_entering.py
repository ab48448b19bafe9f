"""The record of a run's environment."""

import os
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch.task import entering
from orch.task.late_variables import LateVariables


@pytest.fixture(autouse=True)
def no_launcher(local, monkeypatch):
    monkeypatch.setattr(entering, "_at_start", {})
    monkeypatch.setattr(entering, "_secret_names", [])


def stored():
    return Path(os.environ["NOMAD_SECRETS_DIR"], entering.FILE).read_text()


def test_a_command_gets_the_launchers_changes_and_the_record_has_no_secret(local):
    os.environ |= {
        "KEY": "hunter2",
        "URL": "https://me:${run:KEY}@x",
        "LATE": "${run:HOME}/sesame${run:NO:-opal}",
        "OLD": "1",
    }
    own = dict(os.environ)
    entering.begin(["KEY", "LATE"])
    LateVariables(str(local / "code"))
    del os.environ["OLD"]
    entering.publish("/venv/bin/python", {"RAY_ADDRESS": "here"})
    record = entering.read()
    assert entering.variables_of(record, own) == {**os.environ, "RAY_ADDRESS": "here"}
    assert (os.environ["URL"], os.environ["LATE"]) == ("https://me:hunter2@x", f"{local}/home/sesameopal")
    assert (record["directory"], record["python"]) == (str(local / "code"), "/venv/bin/python")
    assert not [word for word in ("hunter2", "sesame", "opal", "NOMAD_TOKEN") if word in stored()]


def test_a_new_attempt_withdraws_the_record():
    entering.begin(())
    entering.publish("python")
    entering.begin(())
    assert entering.read() is None


def test_the_task_of_a_job_file_records_nothing():
    entering.publish("python")
    assert entering.read() is None


def test_any_value_comes_back_whatever_the_secrets():
    text = st.lists(st.sampled_from(["a", "b", "}", "${run:", ":-", "\udcff"]), max_size=8).map("".join)

    @settings(max_examples=60, deadline=None, derandomize=True)
    @given(text, text, text)
    def check(first, second, value):
        os.environ |= {"FIRST": first, "SECOND": second, "VALUE": "before"}
        own = dict(os.environ)
        entering.begin(["FIRST", "SECOND"])
        os.environ["VALUE"] = value
        entering.publish("python")
        assert entering.variables_of(entering.read(), own)["VALUE"] == value

    check()
