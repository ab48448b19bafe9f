"""The SDK and the CLI inside real runs, which a member has submitted to a cluster with ACLs."""

import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest

import orch
from orch.cli.teams.plan import NODE_RULE, RULES
from orch.model.errors import BadRequest
from orch.model.runs.listing import ListedJob, as_tree
from orch.sdk.client.settings import Settings, resolve
from orch.task.calls.standin import IN_CALL
from tests.support.marks import needs_isolation
from tests.support.projects import cli, package, wheel, write

SMALL = {"cpu": 100, "memory": 400}
DRIVER = """
    import os, pathlib, subprocess, sys
    import orch

    @orch.function(cpu=100, memory=200, secrets={"FACTOR": "7007"})
    def scaled(number):
        return number * int(os.environ["FACTOR"])

    def cli(*words):
        done = subprocess.run(["orch", *words], capture_output=True, text=True)
        print(done.stderr, file=sys.stderr)
        return done.returncode, done.stdout

    assert scaled.submit(1).result(60) == 7007
    assert scaled.map([2, 3], max_parallel=1).results(60) == [14014, 21021]
    assert scaled.options(keep_warm=1).submit(4).result(60) == 28028
    with orch.Executor(max_workers=2, cpu=100, memory=200) as executor:
        assert list(executor.map(abs, [-1, -2, -3])) == [1, 2, 3]
    small = ["-cpus", "0.05", "-memory", "200MiB"]
    assert cli("run", *small, "-output", "out", "sh", "-c", "echo hello; mkdir out; echo 1 > out/a") == (0, "hello\\n")
    assert pathlib.Path("out/a").read_text() == "1\\n"
    assert cli("run", *small, "-detach", "-name", "sleeper", "sleep", "300")[0] == 0
    for command in ("status", "cancel", "logs"):
        assert cli(command, "sleeper")[0] == 0, command
    assert len(cli("ls")[1].splitlines()) == 7
    assert cli("logs", sys.argv[1])[0] != 0
    print("done")
"""
WAITS_IN_VAIN = """
    import subprocess
    import orch

    large = {"cpu": 100, "memory": 700}
    function = orch.function(abs, **large)
    successor = orch.run_command("true", name="successor", **large)

    def in_an_executor():
        with orch.Executor(**large) as executor:
            executor.submit(abs, 1).result()

    for wait in (
        lambda: successor.wait("complete"),
        lambda: list(successor.logs(follow=True)),
        lambda: function.map([1, 2]).results(),
        in_an_executor,
    ):
        try:
            wait()
        except orch.OrchError as error:
            print(error)
    for command in (
        "wait successor",
        "logs -f successor",
        f"job logs -f {successor.id}",
        "run -memory 700MiB true",
        "run -memory 700MiB -array 0-1 true",
        "job run -wait large.hcl",
        "job run -logs large.hcl",
    ):
        done = subprocess.run(["orch", *command.split()], capture_output=True, text=True, timeout=60)
        assert done.returncode and "Traceback" not in done.stderr, done.stderr
        print(*(line for line in done.stderr.splitlines() if line.startswith("Error")))
"""
LARGE_JOB = """
    job "large" {
      type = "batch"
      task "main" {
        driver = "exec"
        config { command = "true" }
        resources { memory = 700 }
      }
    }
"""
STARTS_ONE = (
    "import orch; print(orch.run_command('echo', 'child', cpu=100, memory=200).wait('complete', 60) and 'done')"
)


@pytest.fixture(scope="module")
def member(running):
    operator = running.cluster.client
    operator.put("/v1/namespace/lab", {"Name": "lab"})
    operator.put("/v1/acl/policy/team-lab", {"Name": "team-lab", "Rules": RULES % "lab" + NODE_RULE})
    token = operator.put("/v1/acl/token", {"Type": "client", "Name": "lab/ann", "Policies": ["team-lab"]}).data
    return orch.Cluster(orch.Client(running.address, token["SecretID"], "lab"))


def children_of(member, parent):
    return [job for job in member.client.jobs() if parent.id in job.get("ParentRuns", ())]


def finish(job):
    try:
        job.wait("complete", 150)
    except orch.OrchError as error:
        pytest.fail("\n".join([str(error), *job.logs(stderr=True)]))


@pytest.mark.slow
@needs_isolation
def test_a_script_uses_the_sdk_and_the_cli(member, tmp_path, cache):
    write(tmp_path, {"driver.py": DRIVER})
    other = orch.run_command("true", cluster=member, working_dir=tmp_path, **SMALL)
    driver = orch.run_script(tmp_path / "driver.py", other.id, cluster=member, working_dir=tmp_path, **SMALL)
    finish(driver)
    assert list(driver.logs()) == ["done"]
    assert [job["Owner"] for job in children_of(member, driver)] == ["lab/ann"] * 6


@pytest.mark.slow
@needs_isolation
@pytest.mark.parametrize(
    "settings",
    [{"nodes": 1}, {"array": "0-0"}, {"pip": ["./tiny-1.0-py3-none-any.whl"]}],
    ids=["gang", "item", "packages"],
)
def test_every_kind_of_run_starts_a_run(member, tmp_path, cache, settings):
    (tmp_path / "main.py").write_text(STARTS_ONE)
    wheel(tmp_path, "VALUE = 1")
    parent = orch.run_script(tmp_path / "main.py", cluster=member, working_dir=tmp_path, **SMALL, **settings)
    finish(parent)
    assert [job["Outcome"] for job in children_of(member, parent)] == ["complete"]


@pytest.mark.slow
@needs_isolation
def test_each_wait_for_a_child_that_needs_what_the_parent_holds_fails(running, tmp_path, cache):
    operator = running.cluster.client
    operator.put("/v1/quota", {"Name": "one", "Limits": [{"Region": "global", "RegionLimit": {"MemoryMB": 1000}}]})
    operator.put("/v1/namespace/tight", {"Name": "tight", "Quota": "one"})
    tight = orch.Cluster(orch.Client(running.address, operator.token, "tight"))
    write(tmp_path, {"main.py": WAITS_IN_VAIN, "large.hcl": LARGE_JOB})
    parent = orch.run_script(tmp_path / "main.py", cluster=tight, working_dir=tmp_path, **SMALL)
    finish(parent)
    assert ["would never end" in line and 'quota "one"' in line for line in parent.logs()] == [True] * 11
    children = sorted(children_of(tight, parent), key=lambda job: job["CreateIndex"])
    assert [job["Stop"] for job in children] == [False, False, True, True, True, False]
    finish(tight.job(children[0]["ID"]))


@pytest.mark.slow
@needs_isolation
def test_a_child_gets_the_env_file_of_its_project_through_its_parent(running, member, tmp_path, cache):
    child = "orch run -cpus 0.05 -memory 200MiB sh -c 'echo $API_KEY'"
    write(tmp_path, {"pyproject.toml": '[tool.orch]\nenv_file = ".env"', ".env": "API_KEY=of-the-file", "sub/a": ""})
    env = {"NOMAD_TOKEN": member.client.token, "ORCH_NAMESPACE": "lab", "XDG_CONFIG_HOME": str(tmp_path / ".config")}
    assert cli(running, tmp_path, "trust", "-yes", env=env).returncode == 0
    script = f"test ! -e .env && {child} && cd sub && {child}"
    done = cli(running, tmp_path, "run", "-cpus", "0.05", "-memory", "400MiB", "sh", "-c", script, env=env, stdin="")
    assert done.stdout == "of-the-file\n" * 2, done.stderr


@pytest.mark.slow
@needs_isolation
def test_a_child_installs_a_project(member, tmp_path, cache):
    package(tmp_path / "app", "app", "VALUE = 7")
    settings = "project='app', cpu=100, memory=300"
    driver = f"import orch; print(*orch.run_script('child.py', {settings}).wait('complete', 100).logs())"
    write(tmp_path, {"main.py": driver, "child.py": "import app; print(app.VALUE)"})
    parent = orch.run_script(tmp_path / "main.py", cluster=member, working_dir=tmp_path, **SMALL)
    finish(parent)
    assert list(parent.logs()) == ["7"]


@pytest.mark.slow
@needs_isolation
def test_a_call_makes_calls(member, cache):
    inner = orch.function(abs, **SMALL)

    def outer(number):
        return inner.submit(number).result(60)

    assert orch.function(outer, cluster=member, **SMALL).submit(-3).result(120) == 3


@pytest.mark.slow
@needs_isolation
def test_a_run_that_was_started_in_a_shell_outlasts_the_shell(running, member, tmp_path, cache):
    small = ("-cpus", "0.05", "-memory", "300MiB")
    typed = f"orch run -detach -name trainer {' '.join(small)} sleep 300\nexit\n"
    env = {"NOMAD_TOKEN": member.client.token, "ORCH_NAMESPACE": "lab"}
    done = cli(running, tmp_path, "shell", *small, env=env, stdin=typed)
    assert done.returncode == 0, done.stderr
    (child,) = member.client.jobs(prefix="trainer")
    assert (len(child["ParentRuns"]), child["Stop"]) == (1, False)
    assert cli(running, tmp_path, "cancel", child["ParentRuns"][0], env=env).returncode == 0
    assert member.job(child["ID"]).describe()["Stop"]


@pytest.mark.slow
@needs_isolation
def test_a_child_has_its_parent_without_acls_too(node_space, tmp_path):
    (tmp_path / "main.py").write_text(STARTS_ONE)
    parent = orch.run_script(tmp_path / "main.py", cluster=node_space.cluster, working_dir=tmp_path, **SMALL)
    finish(parent)
    assert len(children_of(node_space.cluster, parent)) == 1


def test_a_module_that_a_call_imports_starts_no_run(space, monkeypatch):
    monkeypatch.setenv(IN_CALL, "1")
    function = orch.function(abs, cluster=space.cluster)
    with pytest.raises(BadRequest, match=r"search\.py:1 starts a run while a call imports"):
        exec(compile("function.submit(1)", "search.py", "exec"), {"__name__": "search", "function": function})
    with ThreadPoolExecutor() as outside_any_import:  # a test runner may have a module's frame on its stack
        assert outside_any_import.submit(function.submit, 1).result().namespace == space.name


def test_an_executor_of_a_module_that_a_call_imports_starts_no_run(space, monkeypatch):
    monkeypatch.setenv(IN_CALL, "1")
    with orch.Executor(cluster=space.cluster) as executor, pytest.raises(BadRequest, match="while a call imports"):
        exec("executor.submit(abs, 1).result(30)", {"__name__": "search", "executor": executor})
    assert not space.cluster.jobs()


def test_settings_that_may_be_secret_do_not_travel_with_a_function(space):
    function = orch.function(abs, cluster=space.cluster, memory=123, env={"KEY": "hunter2"})
    pickled = pickle.dumps(function)
    assert b"hunter2" not in pickled
    with pytest.raises(RuntimeError, match=r"\.options\(env=\.\.\.\)"):
        pickle.loads(pickled).submit(1)
    job = pickle.loads(pickled).options(env={}, cluster=space.cluster).submit(1)
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"] == 123


def test_a_task_uses_its_socket_unless_it_names_a_cluster():
    task = {"NOMAD_UNIX_ADDR": "unix:///secrets/api.sock", "NOMAD_TOKEN": "identity", "NOMAD_NAMESPACE": "lab"}
    found = resolve(Settings(), task)
    assert (found.address, found.token, found.namespace) == ("unix:///secrets/api.sock", "identity", "lab")
    assert resolve(Settings(), {**task, "ORCH_ADDR": "http://127.0.0.1:1"}).address == "http://127.0.0.1:1"


def test_a_list_has_each_job_under_the_nearest_listed_run_above_it():
    def job(job_id, index, *parents):
        return ListedJob(id=job_id, namespace="lab", state="running", index=index, parent_runs=parents)

    jobs = [job("leaf", 5, "root", "gone"), job("other", 4), job("deep", 6, "root", "child"), job("child", 3, "root")]
    jobs += [job("root", 2), job("of-a-namesake", 1, "root")]
    tree = [(depth, listed.id) for depth, listed in as_tree(jobs)]
    assert tree == [(0, "other"), (0, "root"), (1, "leaf"), (1, "child"), (2, "deep"), (0, "of-a-namesake")]
