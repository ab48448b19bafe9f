"""A job file in the API's JSON, as the commands read it."""

import json

import pytest

JOB = {"ID": "web", "TaskGroups": [{"Name": "g", "Cuont": 3, "Tasks": [{"Name": "t", "Driver": "mock_driver"}]}]}


@pytest.mark.parametrize("command", ["run", "plan", "validate", "convert"])
def test_an_unknown_key_is_an_error(run, tmp_path, command):
    (tmp_path / "web.json").write_text(json.dumps({"Job": JOB}))
    ran = run("job", command, str(tmp_path / "web.json"))
    assert ran.code != 0
    assert 'TaskGroups[0].Cuont: orch has no setting "Cuont" here' in ran.err
