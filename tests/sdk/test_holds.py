"""`-keep-on-failure` and `extend` on real nodes."""

import json
import time
from datetime import UTC, datetime, timedelta

import pytest

import orch
from orch.model.errors import Forbidden, OrchError
from orch.sdk.launch.settings import arrays
from tests.support.projects import cli, release, write
from tests.support.wait import wait_until

SMALL = {"cpu": 100, "memory": 200}
FAILS = "import sys; open('before', 'a').write('x'); print('about to fail'); sys.exit(3)"
WAITS = "import time; print('waiting', flush=True); time.sleep(300)"


def submit(running, directory, code, **settings):
    write(directory, {"main.py": code})
    return orch.run_script(directory / "main.py", cluster=running.cluster, working_dir=directory, **SMALL, **settings)


def await_state(job, state):
    def found():
        record = job.state()
        return record if record["State"] == state and record["IsFinished"] else None

    return wait_until(found, f"the state {state}")


def write_inside(running, directory, alloc, name):
    """An agent that has just started may not respond yet."""
    words = ("alloc", "exec", "-i=false", alloc["ID"], "sh", "-c", f'echo held > "$NOMAD_TASK_DIR/code/{name}"')
    wait_until(lambda: cli(running, directory, *words).returncode == 0, "an exec session")


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_a_failed_run_is_entered_extended_and_released(two_nodes, tmp_path):
    write(tmp_path, {"main.py": FAILS, "pyproject.toml": '[tool.orch]\nkeep_on_failure = "1d"\n'})
    done = cli(two_nodes, tmp_path, "run", "-keep-on-failure=10m", "-retries=1", "-name=kept", "main.py", stdin="")
    assert (done.returncode, done.stdout) == (3, "about to fail\n" * 2), done.stderr
    (job_id,) = (row["ID"] for row in json.loads(cli(two_nodes, tmp_path, "ls", "-json", "kept").stdout))
    job = two_nodes.cluster.job(job_id)
    for text in ("held (exited with code 3)", f"orch shell {job_id}", f"orch stop {job_id}"):
        assert text in done.stderr
    assert cli(two_nodes, tmp_path, "wait", job_id).returncode == 3
    assert "held" in cli(two_nodes, tmp_path, "status", job_id).stdout

    before = job.state()["Deadline"]
    assert "The hold of" in cli(two_nodes, tmp_path, "extend", "kept", "1h").stdout
    assert job.state()["Deadline"] == before + 3600 * 10**9
    entered = cli(two_nodes, tmp_path, "exec", job_id, "python", "-c", "open('during', 'w').write('held')", stdin="")
    assert entered.returncode == 0, entered.stderr
    assert cli(two_nodes, tmp_path, "stop", job_id).returncode == 0
    state = await_state(job, "failed")
    assert (state["Cause"], state["ExitCode"]) == ("exited with code 3", 3)
    files = {path.name: path.read_text() for path in job.download(tmp_path / "out")}
    assert (files["before"], files["during"]) == ("x", "held")
    assert list(job.logs()) == ["about to fail"] * 2
    with pytest.raises(OrchError, match="has ended"):
        job.extend("1h")


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_a_gang_is_held_on_every_node(two_nodes, tmp_path):
    code = "import os, sys, time; sys.exit(3) if os.environ['RANK'] == '1' else time.sleep(300)"
    job = submit(two_nodes, tmp_path, code, nodes=2, retries=1, keep_on_failure=timedelta(minutes=10))
    assert await_state(job, "held")["ExitCode"] == 3
    allocs = job.allocations()
    assert [alloc["ClientStatus"] == "running" for alloc in allocs] == [True, True, False, False]
    for number, alloc in enumerate(allocs[:2]):
        write_inside(two_nodes, tmp_path, alloc, f"during-{number}")
    job.stop()
    assert await_state(job, "failed")["Cause"] == "exited with code 3"
    assert {"during-0", "during-1"} <= {path.name for path in job.download(tmp_path / "out")}


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_a_hold_ends_by_itself_and_publishes_nothing(two_nodes, tmp_path):
    code = "import os; os.makedirs('out', exist_ok=True); open('out/model', 'w'); raise ValueError('bad')"
    job = submit(two_nodes, tmp_path, code, keep_on_failure="1s", publish=["unfinished:out"])
    state = await_state(job, "failed")
    assert (state["Cause"], state["ExitCode"], state["Published"] or []) == ("ValueError: bad", 1, [])
    assert "Held" in [event["Type"] for event in job.allocations()[0]["TaskStates"]["main"]["Events"]]


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_a_hold_and_an_extension_survive_a_restart_of_the_agent(running, tmp_path):
    async def restart_agent():
        await running.local.nodes["n1"].close()
        running.local.start_node("n1", options=running._options)

    failed = submit(running, tmp_path, FAILS, keep_on_failure="10m")
    await_state(failed, "held")
    limited = submit(running, tmp_path, WAITS, time_limit="6s").wait("running")
    first_end = limited.state()["Deadline"]
    assert limited.extend("10m") > datetime.now(UTC) + timedelta(minutes=9)
    runner = running.local.nodes["n1"].client.runner(limited.allocations()[0]["ID"])
    wait_until(lambda: runner.alloc.desired_transition.time_limit, "the node to get the extension")
    running.do(restart_agent())
    write_inside(running, tmp_path, failed.allocations()[0], "during")
    wait_until(lambda: time.time_ns() > first_end + 2 * 10**9, "the first time limit to pass")
    assert (limited.state()["State"], failed.state()["State"], list(limited.logs())) == ("running", "held", ["waiting"])

    client = running.cluster.client
    client.put("/v1/acl/policy/reader", {"Name": "reader", "Rules": 'namespace "*" { policy = "read" }'})
    token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["reader"]}).data["SecretID"]
    with pytest.raises(Forbidden):
        orch.Cluster(orch.Client(running.address, token=token)).job(limited.id).extend("1h")
    limited.stop()
    failed.stop()
    assert await_state(failed, "failed")["ExitCode"] == 3
    assert "during" in {path.name for path in failed.download(tmp_path / "out")}


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
@pytest.mark.parametrize(("package", "seen"), [("kit", "True"), ("missing", "False")])
def test_a_held_run_has_its_packages_unless_their_installation_has_failed(running, tmp_path, package, seen):
    release(tmp_path / "wheels", "kit", "1.0")
    offline = {"UV_NO_INDEX": "1", "UV_OFFLINE": "1", "UV_FIND_LINKS": "wheels"}
    job = submit(running, tmp_path, FAILS, pip=[package], env=offline, keep_on_failure="10m")
    await_state(job, "held")
    probe = "import importlib.util; print(bool(importlib.util.find_spec('kit')))"
    entered = cli(running, tmp_path, "exec", job.id, "python", "-c", probe, stdin="")
    job.stop()
    assert entered.stdout.strip() == seen, entered.stderr


@pytest.mark.parametrize(
    ("value", "block"),
    [("1d", {"keep_on_failure": "86400000ms"}), (timedelta(seconds=2), {"keep_on_failure": "2000ms"}), ("0", {})],
)
def test_the_setting_fills_the_block_of_a_script(value, block):
    assert arrays.prepare({"keep_on_failure": value}).kind == {"script": block}


@pytest.mark.parametrize(
    ("start", "error"),
    [
        (lambda: arrays.prepare({"keep_on_failure": "soon"}), "keep_on_failure is a positive"),
        (lambda: arrays.prepare({"keep_on_failure": "-1m"}), "keep_on_failure is a positive"),
        (lambda: arrays.prepare({"keep_on_failure": "1m", "array": "0-1"}), "cannot be combined with an array"),
        (lambda: orch.function(abs, keep_on_failure="1m"), 'no setting "keep_on_failure"'),
    ],
)
def test_a_hold_without_a_meaning_is_rejected(start, error):
    with pytest.raises(TypeError, match=error):
        start()


def test_a_wrong_duration_of_an_extension_is_rejected_before_any_request():
    with pytest.raises(OrchError, match="a duration such as"):
        orch.JobHandle(orch.Client("http://127.0.0.1:9"), "train").extend("soon")
