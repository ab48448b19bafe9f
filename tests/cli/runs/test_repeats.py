"""`orch retry`, `orch run -cron` and a member's webhook, with the tokens of members."""

import itertools
import json
from pathlib import Path

import pytest

import orch
from orch.actors.wiring.duties import deliver_notifications, start_duties
from orch.cli.teams.plan import NODE_RULE
from orch.model.errors import Forbidden, NotFound
from orch.sdk.client import api, run_data
from orch.sdk.runs import start_command
from orch.task.processes.standard_input import STREAMED
from tests.support.cli import run as run
from tests.support.projects import write
from tests.support.sdk_cluster import Running
from tests.support.wait import wait_until
from tests.support.webhook_receiver import receiver as receiver

pytestmark = pytest.mark.slow
RULES = """namespace "%s" {
  policy = "write"
  variables {
    path "nomad/jobs/*" { capabilities = ["write", "destroy", "list"] }
  }
}
"""
PRINTS = ("sh", "-c", 'echo "$(cat code.txt) $KEY $(cat data/row.txt)" | tee out.txt; exit ${CODE:-0}')
_teams = itertools.count()


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    made = Running(tmp_path_factory.mktemp("repeats"))

    async def deliver():
        for server in made.local.servers.values():
            start_duties(server, [deliver_notifications])

    made.do(deliver())
    yield made
    made.close()


def member_of(running, team, name):
    operator = running.cluster.client
    operator.put(f"/v1/namespace/{team}", {"Name": team})
    operator.put(f"/v1/acl/policy/team-{team}", {"Name": f"team-{team}", "Rules": RULES % team + NODE_RULE})
    token = operator.put("/v1/acl/token", {"Name": f"{team}/{name}", "Type": "client", "Policies": [f"team-{team}"]})
    return orch.Client(running.address, token=token.data["SecretID"], namespace=team)


@pytest.fixture
def ada(running, run, tmp_path, monkeypatch):
    """The client of a new team's member, as whom the commands run in an empty directory."""
    client = member_of(running, f"team{next(_teams)}", "ada")
    for name, value in {"ORCH_ADDR": running.address, "NOMAD_TOKEN": client.token}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("NOMAD_NAMESPACE", client.namespace)
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    return client


@pytest.fixture
def ok(run, ada):
    def run_successfully(*words):
        ran = run(*words)
        assert ran.code == 0, ran
        return ran.out.strip()

    return run_successfully


@pytest.fixture
def edit(ok, tmp_path, monkeypatch):
    """Gives the code, the secret and the input a new version."""

    def new_version(number):
        write(tmp_path, {"work/code.txt": f"code{number}", "rows/row.txt": f"row{number}"})
        monkeypatch.setenv("KEY", f"key{number}")
        ok("data", "put", "rows", str(tmp_path / "rows"))

    return new_version


def output_of(client, job_id):
    job = orch.Cluster(client).job(job_id)
    job.wait("complete", 60)
    return "".join(job.logs()).strip()


def launch(client, name):
    forced = client.put(f"/v1/job/{name}/periodic/force").data
    return wait_until(lambda: client.get(f"/v1/evaluation/{forced['EvalID']}").data["JobID"])


def test_a_retry_has_the_runs_own_upload_inputs_and_secrets(running, ada, run, ok, edit, tmp_path):
    edit(1)
    assert (
        run("run", "-secret", "KEY", "-env", "CODE=3", "-input", "rows:data", "-output", "out.txt", *PRINTS).code == 3
    )
    (first,) = (job["ID"] for job in api.get_jobs().send(ada))
    edit(2)
    (tmp_path / "work/out.txt").unlink()
    ran = run("retry")
    assert (ran.code, ran.out.strip()) == (3, "code1 key1 row1"), ran
    assert (tmp_path / "work/out.txt").read_text() == "code1 key1 row1\n"

    (second,) = {job["ID"] for job in api.get_jobs().send(ada)} - {first}
    ok("job", "stop", "-purge", "-detach", first)
    assert run("retry", second).out.strip() == "code1 key1 row1"
    with pytest.raises(NotFound, match="no longer have the upload"):
        run_data.repeat(ada, (ada.namespace, "new"), first)
    with pytest.raises(Forbidden):
        run_data.repeat(member_of(running, "others", "eve"), (ada.namespace, "new"), second)


def test_the_flags_of_a_retry_replace_only_their_resources(running, ada, ok):
    def fields(job_id):
        job = api.get_job(job_id).send(ada)
        return job, job["TaskGroups"][0], job["TaskGroups"][0]["Tasks"][0]

    running.cluster.client.put("/v1/node/pool/empty", {"Name": "empty"})
    first = ok("run", "-detach", "-gpus", "L4:1", "-retries", "2", "true")
    second = ok(
        "retry", "-detach", "-name", "big", "-gpus", "2", "-gpu-model", "H100", "-cpus", "3", "-memory", "77MiB",
        "-disk", "1GiB", "-time-limit", "1d", "-constraint", "host!=a", "-node-pool", "empty", "-priority", "40", first,
    )  # fmt: skip
    job, group, task = fields(second)
    assert (job["Name"], job["NodePool"], job["Priority"]) == ("big", "empty", 40) and second.startswith("big-")
    assert (group["EphemeralDisk"]["SizeMB"], group["MaxRunDuration"]) == (1024, 86400e9)
    assert (task["Resources"]["Cores"], task["Resources"]["MemoryMB"], task["Orch"]["GPUModel"]) == (3, 77, "H100")
    assert [device["Count"] for device in task["Resources"]["Devices"]] == [2] and not task["Orch"].get("HostShare")
    assert task["Constraints"][0]["RTarget"] == "a" and group["RestartPolicy"]["Attempts"] == 2
    assert ok("retry", "-gpus", "0", first) == ""


def test_an_array_and_a_map_run_again_whole(ada, ok):
    ok("run", "-array", "0-1", "sh", "-c", "echo item$ORCH_ARRAY_INDEX")
    again = ok("retry")
    assert "item0" in again and "item1" in again
    first = orch.function(abs, cluster=orch.Cluster(ada)).map([-1, -2])
    assert first.results(timeout=60) == [1, 2]
    ok("retry", "-name", "again", first.id)
    (second,) = api.get_jobs(prefix="again").send(ada)
    assert orch.Cluster(ada).job(second["ID"]).results(timeout=60) == [1, 2]


def test_a_retry_does_not_wait_for_a_pipe_that_is_gone(ada, run):
    job = start_command({"cluster": orch.Cluster(ada)}, {STREAMED: b""}, "cat")
    job.stop()
    ran = run("retry", job.id)
    assert ran.code != 0 and "-stdin" in ran.err, ran


def test_each_launch_has_the_newest_release_and_the_newest_input(ada, run, ok, edit):
    line = ("run", "-cron", "0 2 1 1 *", "-time-zone", "Europe/Berlin", "-name", "nightly", "-secret", "KEY")
    edit(1)
    assert ok(*line, "-input", "rows:data", *PRINTS) == "nightly"
    edit(2)
    first = launch(ada, "nightly")
    assert output_of(ada, first) == "code1 key1 row2"
    ok(*line, "-input", "rows:data", *PRINTS)
    assert output_of(ada, launch(ada, "nightly")) == "code2 key2 row2"
    assert ok("retry", first) == ok("logs", first) == "code1 key1 row2"
    assert ok("logs", "nightly/*") == "code2 key2 row2"
    ok("outputs", first)
    assert Path("out.txt").read_text() == "code1 key1 row2\n"
    row = next(row for row in ok("ls").splitlines() if row.startswith("nightly "))
    assert "0 2 1 1 * (Europe/Berlin)" in row and "from now" in row
    assert "periodic force" in run("retry", "nightly").err

    ok("cancel", "nightly")
    assert "from now" not in ok("ls")
    ok("job", "stop", "-purge", "-detach", "nightly")
    assert [one["Path"] for one in ada.get("/v1/vars").data if one["Path"].startswith("nomad/jobs/nightly/")] == []


def test_an_array_is_launched_at_its_time(ada, ok):
    assert json.loads(ok("run", "-json", "-cron", "* * * * * * *", "-name", "often", "-array", "0-1", "true"))
    launched = wait_until(lambda: api.get_jobs(prefix="often/").send(ada))[0]["ID"]
    ok("cancel", "often")
    job = orch.Cluster(ada).job(launched)
    job.wait("complete", 60)
    assert job.progress().succeeded == 2


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        (("-cron", "61 2 * * *", "-name", "a"), "is not a cron expression"),
        (("-cron", "", "-name", "a"), "is not a cron expression"),
        (("-cron", "0 0 30 2 *", "-name", "a"), "no time in the future"),
        (("-cron", "@daily", "-name", "a", "-time-zone", "Mars/Base"), "time zone"),
        (("-cron", "@daily", "-name", "a", "-port", "80"), "for a single run"),
        (("-cron", "@daily"), "needs a name"),
        (("-time-zone", "UTC"), "needs cron"),
    ],
)
def test_a_bad_schedule_registers_nothing(ada, run, flags, error):
    assert error in run("run", *flags, "true").err
    assert api.get_jobs().send(ada) == []


def test_a_schedule_does_not_take_another_jobs_id(ada, run, ok):
    taken = ok("run", "-detach", "-constraint", "host=absent", "true")
    assert "is no scheduled run" in run("run", "-cron", "@daily", "-name", taken, "true").err


def test_a_member_hears_only_of_their_own_runs(running, ada, run, ok, receiver, monkeypatch):
    for url in (receiver.url, "https://hooks.slack.com.example/", "https://hooks.slack.com@example.com/"):
        assert "webhooks.member_urls" in run("webhook", "apply", "-mine", "-url", url).err
    for server in running.local.servers.values():
        monkeypatch.setitem(server.settings, "webhooks.member_urls", receiver.url.rpartition("/")[0])
    ok("webhook", "apply", "-mine", "-url", receiver.url)
    orch.run_command("true", cluster=orch.Cluster(member_of(running, ada.namespace, "bob"))).wait("complete", 60)
    assert run("run", "-name", "own", "false").code == 1
    (message,) = wait_until(lambda: receiver.accepted)
    assert message["type"] == "job.failed" and message["data"]["job"].startswith("own-")
    assert "~ada" in ok("webhook", "list")
    ok("webhook", "delete", "-mine")
    assert ok("webhook", "list") == "No webhooks"
    monkeypatch.setenv("NOMAD_TOKEN", running.cluster.client.token)
    assert "not that of a member" in run("webhook", "delete", "-mine").err
