"""orch's Ray job inherits nothing from the process that joins Ray, and leaves that process's own use of Ray alone."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import ray
from ray._private import ray_constants
from uv import find_uv_bin

from orch import cluster
from orch.cluster.ray_job import IMPORT_ROOT, JOB_CONSTANTS, JOB_VARIABLES, MATCH_LEVEL, join_ray
from orch.model.errors import UserError
from tests.support.cases import cases
from tests.support.ports import free_port, refusing_address


def surroundings():
    constants = {name: getattr(ray_constants, name) for name in JOB_CONSTANTS}
    return constants, {name: os.environ.get(name) for name in (*JOB_VARIABLES, MATCH_LEVEL)}


def test_the_surroundings_are_hidden_from_the_call_and_back_after_its_failure(monkeypatch):
    def init(**_):
        raise ConnectionError(surroundings())

    for name in JOB_VARIABLES:
        monkeypatch.setenv(name, "the user's")
    for name in JOB_CONSTANTS:
        monkeypatch.setattr(ray_constants, name, "the user's")
    monkeypatch.delenv(MATCH_LEVEL, raising=False)
    monkeypatch.setattr(ray, "init", init)
    monkeypatch.setattr(ray, "is_initialized", lambda: False)
    before = surroundings()
    with pytest.raises(ConnectionError) as failure:
        join_ray("127.0.0.1:1")
    assert failure.value.args[0] == (JOB_CONSTANTS, {**dict.fromkeys(JOB_VARIABLES), MATCH_LEVEL: "minor"})
    assert surroundings() == before


def test_only_orchs_own_directory_reaches_the_workers_path(monkeypatch, tmp_path):
    given = {}
    monkeypatch.setattr(ray, "init", given.update)
    monkeypatch.setattr(ray, "is_initialized", lambda: False)
    join_ray("127.0.0.1:1")
    given["job_config"]._py_driver_sys_path.extend([str(tmp_path), str(IMPORT_ROOT)])
    assert list(given["job_config"]._get_proto_job_config().py_driver_sys_path) == [str(IMPORT_ROOT)]


@cases("start", join=lambda: join_ray("127.0.0.1:1"), dev=lambda: cluster.dev().__enter__())
def test_a_programs_own_connection_is_left_alone(monkeypatch, start):
    monkeypatch.setattr(ray, "is_initialized", lambda: True)
    for name in ("init", "shutdown"):
        monkeypatch.setattr(ray, name, lambda **_: pytest.fail("touched the program's connection"))
    before = dict(os.environ)
    with pytest.raises(UserError, match="already joined a Ray cluster"):
        start()
    assert dict(os.environ) == before


def test_no_other_module_joins_ray():
    call = re.compile(r"^\s*ray\.init\(", re.MULTILINE)
    callers = [path for path in (IMPORT_ROOT / "orch").rglob("*.py") if call.search(path.read_text("utf-8"))]
    assert [path.name for path in callers] == ["ray_job.py"]


PROGRAM = """
import json, os, sys, ray
from orch import cluster
from orch.config.settings.records import ClusterSettings

with cluster.dev(ClusterSettings(http_port=int(sys.argv[1])), temporary=True):
    describe = ray.remote(num_cpus=0)(lambda: (sys.prefix, sys.path, os.environ.get("INHERITED")))
    (node,) = ray.nodes()
    job = dict(ray.get_runtime_context().runtime_env)
    print(json.dumps([ray.get(describe.remote(), timeout=180), job, {**node["Resources"], **node["Labels"]}]))
"""


@pytest.mark.slow
def test_a_dev_cluster_under_uv_run_takes_nothing_from_its_surroundings(tmp_path):
    directory = tmp_path / "train"
    directory.mkdir()
    (directory / "main.py").write_text(PROGRAM)
    variables = {
        "VIRTUAL_ENV": sys.prefix,
        "RAY_RUNTIME_ENV_HOOK": "no_such_module.hook",
        "RAY_JOB_CONFIG_JSON_ENV_VAR": json.dumps({"runtime_env": {"env_vars": {"INHERITED": "1"}}}),
        "RAY_LOGGING_CONFIG_ENCODING": "no such encoding",
        "RAY_OVERRIDE_RESOURCES": '{"inherited": 1}',
        "RAY_OVERRIDE_LABELS": '{"inherited": "1"}',
        "RAY_REDIS_ADDRESS": refusing_address(),
    }
    command = [find_uv_bin(), "run", "--no-project", "--offline", sys.executable, "main.py", str(free_port())]
    output = subprocess.check_output(command, cwd=directory, env={**os.environ, **variables}, text=True)
    (prefix, path, inherited), runtime_env, node = json.loads(output.splitlines()[-1])
    assert (Path(prefix), inherited, runtime_env) == (Path(sys.prefix), None, {})
    assert str(directory) not in path
    assert "inherited" not in node
