"""Functions and scripts run as batch jobs on a cluster with ACLs."""

import os
import subprocess
import sys
import threading
import zipfile
from pathlib import Path

import pytest

import orch
from orch.model.errors import Forbidden
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 60


@pytest.fixture
def remote(running):
    return orch.function(cluster=running.cluster, cpu=100, memory="200MiB")


def test_a_call_returns_its_value_also_to_another_process(running, remote):
    @remote
    def identify(a, *, b):
        import numpy

        return numpy.arange(a).sum() + b, os.getuid(), os.urandom(9 << 20)

    run = identify.submit(4, b=1)
    total, uid, large = run.result(TIMEOUT)
    assert (total, len(large)) == (7, 9 << 20)
    assert uid != 0
    assert running.cluster.job(run.id).result(TIMEOUT)[2] == large
    assert identify(2, b=0)[0] == 1


def test_an_exception_is_retried_and_raised_with_its_traceback(remote):
    @remote
    def divide(a):
        print("attempt")
        return 1 / a

    run = divide.options(retries=2).map([1, 0])
    with pytest.raises(orch.RemoteError, match=r"(?s)call 1 .*in divide.*ZeroDivisionError"):
        run.results(TIMEOUT)
    first, second = run.results(TIMEOUT, return_errors=True)
    assert (first, second.call) == (1, 1)
    assert list(run.logs(follow=True)) == ["attempt"] * 4
    assert "call 1 has failed" in list(run.logs(stderr=True))
    assert divide.map([]).results(TIMEOUT) == []


def test_a_crash_and_an_unpicklable_value_are_errors(remote):
    run = remote(lambda how: os._exit(7) if how else threading.Lock()).map([True, False], max_parallel=1)
    crash, value = run.results(TIMEOUT, return_errors=True)
    assert "status 7" in str(crash)
    assert "return value cannot be pickled" in str(value)


def test_bad_input_is_rejected_before_a_job_exists(running, remote):
    before = len(running.cluster.jobs())
    with pytest.raises(orch.OrchError, match=r"argument guard of call 0 \(lock\) cannot be pickled"):
        remote(dict).submit(guard=threading.Lock())
    with pytest.raises(TypeError, match='no setting "gpu"'):
        orch.function(gpu=1)
    assert len(running.cluster.jobs()) == before


def test_a_python_version_mismatch_is_reported(remote, monkeypatch):
    monkeypatch.setattr("orch.sdk.launch.settings.run_options.sys", type("sys", (), {"version_info": (3, 7)}))
    with pytest.raises(orch.OrchError, match=r"submitted from Python 3.7, but this task has Python 3\.1"):
        remote(int).submit().result(TIMEOUT)


def test_packages_are_installed_once_and_a_failed_install_reports_why(remote, tmp_path):
    with zipfile.ZipFile(tmp_path / "tiny-1.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr("tiny.py", "ANSWER = 42")
        wheel.writestr("tiny-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1.0\n")
        wheel.writestr("tiny-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("tiny-1.0.dist-info/RECORD", "")
    offline = {"working_dir": tmp_path, "env": {"UV_FIND_LINKS": ".", "UV_OFFLINE": "1"}}

    def read_constant():
        import tiny  # with `__import__`, every module of this repository would be uploaded

        return tiny.ANSWER

    response = remote(read_constant).options(pip=["tiny"], **offline)
    for installs in (True, False):
        run = response.submit()
        assert run.result(TIMEOUT) == 42
        assert ("installing tiny" in run.logs(stderr=True, follow=True)) == installs
    with pytest.raises(orch.OrchError, match="could not install absent"):
        response.options(pip=["absent"]).submit().result(TIMEOUT)


def test_orch_run_uploads_the_directory_and_returns_the_exit_code(running, tmp_path):
    (tmp_path / "helper.py").write_text("NAME = 'helper'")
    (tmp_path / "data.bin").write_text("large")
    (tmp_path / ".gitignore").write_text("*.bin\n")
    script = "import os, sys, helper\nprint(helper.NAME, sys.argv[1:], os.path.exists('data.bin'))\nsys.exit(3)"
    (tmp_path / "train.py").write_text(script)
    done = subprocess.run(
        [Path(sys.executable).with_name("orch"), "run", "-memory=100MiB", "--", "train.py", "-gpus", "${a}"],
        cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT,
        env={**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token},
    )  # fmt: skip
    assert (done.returncode, done.stdout) == (3, "helper ['-gpus', '${a}'] False\n"), done.stderr


def test_only_a_jobs_own_tasks_write_its_results(running, remote):
    victim = remote(str).submit("secret")
    assert victim.result(TIMEOUT) == "secret"

    @remote
    def read_other(job_id):
        os.environ["NOMAD_JOB_ID"] = job_id
        node_api = sys.modules["orch_task.node_api"]
        node_api.RETRY_SECONDS = 0
        return node_api.get("result-0")

    with pytest.raises(orch.RemoteError, match="Permission denied"):
        read_other.submit(victim.id).result(TIMEOUT)
    client = running.cluster.client
    client.put(
        "/v1/acl/policy/submit", {"Name": "submit", "Rules": 'namespace "default" { capabilities = ["submit-job"] }'}
    )
    token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["submit"]}).data["SecretID"]
    submitter = orch.Client(running.address, token=token)
    wait_until(lambda: running.follower.state().acl_token_by_secret(token), "the token")
    submitter.put("/v1/blob/part-1", b"input", job="new")
    for request in (
        lambda: submitter.put("/v1/blob/result-1", b"x", job=victim.id),
        lambda: submitter.get("/v1/blobs", job=victim.id),
    ):
        with pytest.raises(Forbidden):
            request()
    with pytest.raises(orch.OrchError, match="not a blob name"):
        client.put("/v1/blob/part-.tmp", b"x", job="new")


@pytest.mark.extended
def test_a_map_of_1000_returns_every_result_across_the_loss_of_the_leader(running, remote, capsys):
    run = remote(lambda number: number * number).map(range(1000), max_parallel=4)
    wait_until(lambda: run.progress().succeeded > 50, "first results")
    running.do(running.local.end_server(running.local.server.id))
    assert run.results(TIMEOUT, progress=True) == [number * number for number in range(1000)]
    assert "1000/1000" in capsys.readouterr().err
    assert len(run.allocations()) == 4
