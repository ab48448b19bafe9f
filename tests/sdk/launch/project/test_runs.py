"""A project's settings, a team's secrets and constraints, on a cluster."""

import pytest

import orch
from orch.sdk.client import api
from orch.sdk.launch.settings.run_constraints import constraint_blocks
from tests.support.cli import run as run
from tests.support.wait import wait_until

TABLE = """
    memory = "200MiB"
    [tool.orch.profiles.far]
    name = "far"
    constraints = ["host=absent"]
    meta = { from = "file" }
"""


@pytest.fixture
def command(running, run, monkeypatch):
    monkeypatch.setenv("NOMAD_TOKEN", running.cluster.client.token)
    monkeypatch.setenv("ORCH_ADDR", running.address)
    return run


def job_of(running, job_id):
    return api.get_job(job_id).send(running.cluster.client)


def task_of(job):
    return job["TaskGroups"][0]["Tasks"][0]


def has_profile(job):
    return job["Meta"] == {"from": "file"} and task_of(job)["Resources"]["MemoryMB"] == 200


def test_each_command_takes_the_profile_and_names_the_file(running, project, command, monkeypatch, caplog):
    root = project(TABLE)
    ran = command("run", "-detach", "-profile", "far", "true")
    assert f"Settings from {root / 'pyproject.toml'}, profile far" in caplog.messages
    assert has_profile(job_of(running, ran.out.strip()))

    ran = command("serve", "-detach", "-profile", "far", "-constraint", "meta.rack=r1", "-network", "host", "true")
    endpoint = job_of(running, "far")
    assert has_profile(endpoint), ran
    assert [rule["RTarget"] for rule in task_of(endpoint)["Constraints"]] == ["r1"]

    def interrupt(call, job, *_, **__):
        shells.append(job_of(running, job.id))
        raise KeyboardInterrupt

    shells = []
    monkeypatch.setattr("orch.cli.commands.script_run.announce", interrupt)
    command("shell", "-profile", "far")
    assert has_profile(shells[0])


def test_functions_and_executors_take_the_profile(running, project):
    project(TABLE)
    function = orch.function(abs, profile="far", cluster=running.cluster)
    assert has_profile(job_of(running, function.submit(1).id))
    assert has_profile(job_of(running, function.map([1, 2]).id))
    executor = orch.Executor(1, profile="far", name="pooled", cluster=running.cluster)
    executor.submit(abs, 1)
    try:
        wait_until(lambda: api.get_jobs(prefix="pooled").send(running.cluster.client))
        assert has_profile(job_of(running, api.get_jobs(prefix="pooled").send(running.cluster.client)[0]["ID"]))
    finally:
        executor.shutdown(cancel_futures=True)


def test_a_secret_leaves_only_while_the_file_is_trusted(running, project, command, monkeypatch):
    root = project('secrets = ["TEAM_KEY"]\noutputs = ["out.txt"]\nconstraints = ["host!=absent,gone"]')
    line = ("run", "sh", "-c", 'printf %s "$TEAM_KEY" > out.txt')
    assert "pass your secret TEAM_KEY" in command(*line).err
    assert "repeat the command with -yes" in command("trust").err
    assert "pass your secret TEAM_KEY" in command("trust", "-yes").out
    assert "orch var put secrets/TEAM_KEY value=-" in command(*line).err

    api.put_var("secrets/TEAM_KEY", {"Items": {"value": "of the team\n"}}).send(running.cluster.client)
    assert command(*line).code == 0
    assert (root / "out.txt").read_text() == "of the team"
    monkeypatch.setenv("TEAM_KEY", "of the shell")
    job_id = command("run", "-detach", "true").out.strip()
    assert api.get_var(f"nomad/jobs/{job_id}").send(running.cluster.client)["Items"] == {"TEAM_KEY": "of the shell"}

    command("trust", "-revoke")
    assert "pass your secret TEAM_KEY" in command(*line).err


def test_a_run_chooses_among_hosts(running, project):
    project("")
    name = api.get_nodes().send(running.cluster.client)[0]["Name"]
    job = orch.run_command("true", constraints=[f"host = absent, {name}"], cluster=running.cluster)
    job.wait("complete", 60)
    assert [alloc["NodeName"] for alloc in job.allocations()] == [name]


@pytest.mark.parametrize(
    ("text", "blocks"),
    [
        ("host!=a,b", [("${node.unique.name}", "!=", "a"), ("${node.unique.name}", "!=", "b")]),
        ("${meta.rack} == r 1", [("${meta.rack}", "=", "r 1")]),
        ("attr.cpu.numcores>=32", [("${attr.cpu.numcores}", ">=", "32")]),
    ],
)
def test_the_forms_of_a_constraint(text, blocks):
    assert [tuple(block.values()) for block in constraint_blocks([text])] == blocks


@pytest.mark.parametrize("text", ["", "gpu-1", "rack=r1", "host=", "host=a,", "host=a,meta.b=c", "meta.a>1,2", 3])
def test_a_wrong_constraint_is_rejected(text):
    with pytest.raises(TypeError, match="constraint"):
        constraint_blocks([text])
