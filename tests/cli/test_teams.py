"""`orch team` against a cluster with ACLs."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from orch.cli.teams.invitation import read_invitation
from orch.cli.teams.plan import RULES
from orch.core.run_data.pacing import Timing
from orch.model.errors import Forbidden, OrchError
from orch.model.options.drivers import MOCK_DRIVER
from orch.sdk.client.contexts import Context
from orch.sdk.client.sync_client import Client
from tests.support import run_blocks
from tests.support.cli import Run, use_terminal
from tests.support.manual.examples import example
from tests.support.manual.shell import cluster_shell
from tests.support.marks import needs_isolation
from tests.support.secured import job_of, shell_task
from tests.support.wait import wait_until


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    with cluster_shell(tmp_path_factory.mktemp("teams"), server_options={"acl_enabled": "1"}) as shell:
        address = shell.cluster.address
        yield Client(address, Client(address).put("/v1/acl/bootstrap", {}).data["SecretID"])


@pytest.fixture
def team(run: Run, root: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs `orch team` as the operator; `run` acts as a member."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("ORCH_ADDR", root.address)
    monkeypatch.delenv("ORCH_CONTEXT")
    return lambda *words: run("team", *words, "-token", root.token)


def invited(team: Run, *words: str) -> Context:
    ran = team("invite", *words)
    assert ran.code == 0, ran.err
    return read_invitation(ran.out.encode(), "output", now=0)


def actions(team: Run, *words: str) -> list[str]:
    ran = team("create", *words)
    assert ran.code == 0, ran.err
    return [line.split()[0] for line in ran.out.splitlines() if not line.startswith("Invite")]


def test_a_team_is_planned_created_and_changed(team: Run, root: Client) -> None:
    flags = ("vision", "-gpus", "1.5", "-cpu", "900", "-memory", "2GiB", "-volume", "data")
    flags += ("-disk", "1TiB", "-stored-bytes", "3GiB")
    assert actions(team, *flags, "-dry-run") == ["Would"] * 4
    assert actions(team, *flags) == ["Created"] * 4
    assert actions(team, *flags) == ["Kept"] * 4
    namespace = root.get("/v1/namespace/vision").data
    assert namespace["Capabilities"]["DisabledTaskDrivers"] == ["raw_exec"]
    assert (namespace["Policy"]["MaxPriority"], namespace["Policy"]["DefaultNetwork"]) == (50, "bridge")
    assert namespace["Policy"]["MaxStoredBytes"] == 3 << 30
    assert root.get("/v1/quota/vision").data["Limits"][0]["RegionLimit"]["DiskMB"] == 1 << 20

    root.put("/v1/namespace", {**namespace, "Policy": {**namespace["Policy"], "MaxPriority": 70}})
    assert actions(team, "vision") == ["Kept"] * 3
    assert actions(team, "vision", "-gpus", "0", "-network", "host", "-volume", "data:ro") == ["Updated"] * 3 + ["Kept"]
    limit = root.get("/v1/quota/vision").data["Limits"][0]["RegionLimit"]
    assert (limit["CPU"], limit["MemoryMB"], limit["Devices"][0]["Count"]) == (900, 2048, 0)
    policy = root.get("/v1/namespace/vision").data["Policy"]
    assert (policy["MaxPriority"], policy["DefaultNetwork"]) == (70, "host")
    rules = root.get("/v1/acl/policy/team-vision").data["Rules"]
    assert rules.endswith('\n}\n\nnode { policy = "read" }\n\nhost_volume "data" { policy = "read" }\n')
    assert "such as other-data" in team("create", "other", "-volume", "data").err


def test_unisolated_runs_are_allowed_until_the_guards_return(team: Run, root: Client) -> None:
    def guards() -> tuple[list[str], str]:
        namespace = root.get("/v1/namespace/pods").data
        return namespace["Capabilities"]["DisabledTaskDrivers"] or [], namespace["Policy"]["DefaultNetwork"]

    assert "teams are not protected from each other" in team("create", "pods", "-unisolated").err
    assert guards() == ([], "host")
    assert actions(team, "pods") == actions(team, "pods", "-unisolated") == ["Kept"] * 3
    assert "not protected" not in team("create", "pods", "-unisolated=false").err
    assert guards() == (["raw_exec"], "bridge")
    team("create", "pods", "-unisolated")
    assert guards() == ([], "host")

    namespace = root.get("/v1/namespace/pods").data
    root.put("/v1/namespace", {**namespace, "Capabilities": {"EnabledTaskDrivers": ["python"]}})
    team("create", "pods", "-unisolated")
    assert root.get("/v1/namespace/pods").data["Capabilities"]["EnabledTaskDrivers"] == ["python", "raw_exec"]
    team("create", "pods", "-unisolated=false")
    assert guards() == (["raw_exec"], "bridge")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("create a*", "cannot be named"),
        ("create a -gpus nan", "-gpus must be"),
        ("create a -memory much", "-memory must be"),
        ("create a -disk -1", "-disk must be"),
        ("create a -stored-bytes 500", "-stored-bytes must be"),
        ("create a -volume *", "cannot be named"),
        ("create a -volume absent:ro", "no node has"),
        ("invite a b", 'no team "a"'),
        ("invite a b -ttl 999h", "-ttl must be from"),
        ("revoke a b", 'no team "a"'),
    ],
)
def test_bad_arguments_change_nothing(team: Run, root: Client, line: str, error: str) -> None:
    ran = team(*line.split())
    assert (ran.code, ran.out) == (1, "")
    assert error in ran.err
    assert not root.get("/v1/quotas", prefix="a").data


def test_the_limit_of_disk_is_shown_and_lifted(team: Run, run: Run, root: Client) -> None:
    status = ("quota", "status", "-token", root.token, "stored")
    actions(team, "stored", "-disk", "700", "-stored-bytes", "1GiB")
    assert "Disk Usage" in run(*status).out
    assert "0 / 700" in run(*status).out
    assert actions(team, "stored", "-disk", "0", "-stored-bytes", "0") == ["Updated", "Updated", "Kept"]
    assert actions(team, "stored", "-disk", "0", "-stored-bytes", "0") == ["Kept"] * 3
    assert "Disk Usage" not in run(*status).out


def test_a_new_team_cannot_request_all_of_the_disk(team: Run, root: Client) -> None:
    (node,) = root.get("/v1/nodes", resources=True).data
    offered = node["NodeResources"]["Disk"]["DiskMB"]
    assert f"with {offered * 9 // 10} MiB of disk" in team("create", "greedy").out
    job = job_of("sleeper", shell_task("exec sleep 300", Driver="exec")) | {"Namespace": "greedy"}
    job["TaskGroups"][0]["EphemeralDisk"] = {"SizeMB": offered - 100}
    root.put("/v1/jobs", {"Job": job}, namespace="greedy")
    evaluations = "/v1/job/sleeper/evaluations"
    wait_until(lambda: any(one.get("QuotaLimitReached") for one in root.get(evaluations, namespace="greedy").data))
    root.delete("/v1/job/sleeper", namespace="greedy", purge=True)

    actions(team, "greedy", "-disk", "0")
    assert actions(team, "greedy") == ["Kept"] * 3
    assert "MiB of disk" not in team("create", "unlimited", "-disk", "0").out


@pytest.mark.parametrize("program", ["orch", "nomad"])
def test_guards_outlast_a_short_file_and_are_restored_after_their_removal(
    team: Run, run: Run, root: Client, tmp_path: Path, program: str
) -> None:
    def apply(kind: str, text: str) -> None:
        (tmp_path / "file.hcl").write_text(text)
        ran = run(kind, "apply", "-token", root.token, str(tmp_path / "file.hcl"), program=program)
        assert (ran.code, ran.err) == (0, "")

    actions(team, program, "-gpus", "2", "-cpu", "900", "-disk", "700")
    apply("namespace", example("reference/namespaces.md", "run_as").replace("vision", program))
    apply("quota", f'name = "{program}"\nlimit {{\nregion_limit {{ cpu = 900 }}\n}}')
    assert actions(team, program, "-gpus", "2", "-cpu", "900", "-disk", "700") == ["Kept"] * 3

    limits = 'policy {\nmax_priority = 0\ndefault_network = ""\n}'
    drivers = 'capabilities { disabled_task_drivers = ["java"] }'
    apply("namespace", f'name = "{program}"\nquota = ""\n{limits}\n{drivers}')
    guards = f"quota = {program}; disabled_task_drivers = raw_exec; max_priority = 50; default_network = bridge"
    assert f"restoring its missing guards: {guards}\n" in team("create", program).out
    namespace = root.get(f"/v1/namespace/{program}").data
    assert (namespace["Quota"], namespace["Capabilities"]["DisabledTaskDrivers"]) == (program, ["java", "raw_exec"])
    policy = namespace["Policy"]
    assert (policy["MaxPriority"], policy["DefaultNetwork"], len(policy["RunAs"])) == (50, "bridge", 2)


def test_teams_need_acls(run: Run, address: str) -> None:
    assert "`orch up -secure`" in run("team", "create", "vision", "-address", address).err


def test_an_invitation_is_repeated_replaced_and_revoked(team: Run, run: Run, root: Client, tmp_path: Path) -> None:
    actions(team, "speech")
    assert team("invite", "speech", "m", "-dry-run").out == ""
    unknown = team("revoke", "speech", "m")
    assert (unknown.code, "Nothing was revoked" in unknown.err) == (1, True)
    first = invited(team, "speech", "m")
    assert invited(team, "speech", "m") == first
    second = invited(team, "speech", "m", "-ttl", "1h", "-api-address", "gateway:1")
    assert second.expires < first.expires
    assert second.address == "http://gateway:1"
    with pytest.raises(Forbidden):
        Client(root.address, first.token, "speech").get("/v1/jobs")

    file = tmp_path / "invite.orch"
    file.write_text(team("invite", "speech", "m").out)
    assert run("context", "add", str(file)).code == 0
    assert "Permission denied" in run("team", "invite", "speech", "friend").err
    assert "Permission denied" in run("team", "revoke", "speech", "m").err
    namespace = root.get("/v1/namespace/speech").data
    team("revoke", "speech", "m", "-dry-run")
    assert root.get("/v1/namespace/speech").data == namespace
    assert run("job", "status").code == 0
    team("revoke", "speech", "m")
    actions(team, "speech")
    again = team("revoke", "speech", "m")
    assert (again.code, "no longer a member" in again.err) == (0, True)
    assert "Permission denied" in run("job", "status").err
    assert "was revoked" in run("context", "add", str(file)).err


def submit_waiting(client: Client, name: str, **fields: object) -> None:
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "true"}}
    job = job_of(name, task, Namespace=client.namespace, Datacenters=["none"], **{"Type": "batch", **fields})
    client.put("/v1/jobs", {"Job": job})


def test_jobs_show_their_owner(
    team: Run, run: Run, root: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    actions(team, "owned")
    first, second = (Client(root.address, invited(team, "owned", name).token, "owned") for name in "ab")
    submit_waiting(first, "j", Owner="owned/forged")
    submit_waiting(first, "template", ParameterizedJob={})
    submit_waiting(Client(root.address, root.token, "owned"), "operators")
    child = second.put("/v1/job/template/dispatch", {}).data["DispatchedJobID"]
    second.put("/v1/job/j/scale", {"Count": 2, "Target": {"Group": "g"}})
    team("revoke", "owned", "a", "-keep-jobs")
    owners = {job["ID"]: job.get("Owner") for job in second.get("/v1/jobs").data}
    assert owners == {"j": "owned/a", "template": "owned/a", child: "owned/b", "operators": None}
    assert second.get("/v1/ui/job", job="j").data["Owner"] == "owned/a"

    monkeypatch.setenv("ORCH_TOKEN", second.token)
    monkeypatch.setenv("ORCH_NAMESPACE", "owned")
    assert re.search(r"^Owner += owned/a$", run("job", "status", "j").out, re.MULTILINE)
    assert "Owner" in run("job", "status").out
    assert "Owner" not in run("job", "status", program="nomad").out + run("job", "status", "j", program="nomad").out
    job = json.loads(run("job", "inspect", "j").out)["Job"]
    (tmp_path / "j.json").write_text(json.dumps({"Job": {**job, "Priority": 40}}))
    again = run("job", "run", "-detach", "-json", str(tmp_path / "j.json"))
    assert (again.code, "Owner" in again.err) == (0, False), again.err
    assert second.get("/v1/job/j").data["Owner"] == "owned/b"
    use_terminal(monkeypatch)
    assert re.search(r"^template .* owned/a", run("job", "status").out, re.MULTILINE)


def test_a_revocation_lists_and_stops_the_members_jobs(team: Run, root: Client) -> None:
    actions(team, "leaving")
    leaver, stayer = (Client(root.address, invited(team, "leaving", name).token, "leaving") for name in "ab")
    for name in ("waiting", "ended"):
        submit_waiting(leaver, name)
    leaver.delete("/v1/job/ended")
    submit_waiting(leaver, "yearly", Periodic={"Enabled": True, "SpecType": "cron", "Spec": "0 0 29 2 *"})
    leaver.put("/v1/job/yearly/periodic/force", {})
    submit_waiting(stayer, "other")
    invited(team, "leaving", "a", "-ttl", "1h")  # replaces the token that submitted the jobs

    def live() -> set[str]:
        return {job["ID"] for job in stayer.get("/v1/jobs").data if not job["Stop"]}

    before = live()
    assert team("revoke", "leaving", "A").code == 1
    assert team("revoke", "leaving", "a", "-dry-run").out.count("Would stop job") == 3
    listed = team("revoke", "-keep-jobs", "leaving", "a")
    assert {line.split()[0] for line in listed.out.partition("Submit Date\n")[2].splitlines()} == before - {"other"}
    assert (listed.code, live()) == (0, before)
    assert team("revoke", "leaving", "a").out.startswith('Stopped job "yearly"\n')
    assert live() == {"other"}
    assert [team("revoke", "leaving", name).code for name in ("a", "A")] == [0, 1]


@pytest.mark.parametrize("flag", ["-keep-jobs", "-keep-jobs=false"])
def test_a_revocation_includes_the_members_endpoint_tokens(team: Run, root: Client, flag: str) -> None:
    space = f"serving-{len(flag)}"
    actions(team, space)
    for name in "ab":
        member = Client(root.address, invited(team, space, name).token, space)
        for endpoint in ("chat", "stopped"):
            submit_waiting(member, endpoint, Type="service", Orch={"Endpoint": {}})
            member.put(f"/v1/endpoint/{endpoint}/token/of-{name}", {"Digest": name * 64})
    member.delete("/v1/job/stopped")

    def owners() -> list[str]:
        return [
            token["Owner"] for name in ("chat", "stopped") for token in member.get(f"/v1/endpoint/{name}/tokens").data
        ]

    assert team("revoke", flag, "-dry-run", space, "a").out.count('Would delete token "of-a"') == 2
    assert len(owners()) == 4
    assert 'Deleted token "of-a" of endpoint "chat"' in team("revoke", flag, space, "a").out
    assert owners() == [f"{space}/b"] * 2


def test_a_job_without_an_owner_is_found_by_its_token(team: Run, root: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    actions(team, "upgraded")
    monkeypatch.setattr("orch.core.operations.jobs.owner_of", lambda *_: "")
    for name in "ab":
        submit_waiting(Client(root.address, invited(team, "upgraded", name).token, "upgraded"), f"of-{name}")
    assert team("revoke", "upgraded", "a").out.splitlines()[1:] == ['Stopped job "of-a"']


@pytest.mark.slow
@needs_isolation
def test_a_member_sees_when_a_checkpoint_was_stored(team: Run, run: Run, root: Client) -> None:
    actions(team, "saving", "-network", "host")
    token = invited(team, "saving", "m").token
    member = Client(root.address, token, "saving")
    code = "import os, time; open(os.environ['NOMAD_TASK_DIR'] + '/c/step', 'w').write('1'); time.sleep(300)"
    task = {"Name": "t", "Driver": "python", "Config": {"args": ["-c", code]}, "Orch": {"Checkpoint": "local/c"}}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("orch.node.run_data.tasks.storer.TIMING", Timing(poll=0.1, quiet=0.3, interval=0.3))
        member.put("/v1/jobs", {"Job": job_of("j", task, Namespace="saving", Type="batch")})
        wait_until(lambda: member.get("/v1/health/job/j").data["Stored"])
    assert "Last Stored" in run("job", "status", "-namespace", "saving", "-token", token, "j").out
    member.delete("/v1/job/j", purge=True)


def test_a_member_sees_the_capacity_that_other_teams_hold(team: Run, run: Run, root: Client) -> None:
    actions(team, "looking")
    token = ("-token", invited(team, "looking", "m").token)
    task = shell_task("exec sleep 300", Resources={"CPU": 4321, "MemoryMB": 77})
    root.put("/v1/jobs", {"Job": job_of("private", task)})
    (alloc,) = wait_until(lambda: root.get("/v1/job/private/allocations").data)
    status = ("node", "status", alloc["NodeID"])

    def allocated(*flags: str) -> str:
        return run(*status, *flags).out.partition("Allocated Resources")[2].splitlines()[2]

    wait_until(lambda: allocated(*token) == allocated("-token", root.token) and "4321/" in allocated(*token))
    top = run("top", "-n", "1", *token).out
    assert "4.3 GHz of" in top
    assert "private" not in top + run(*status, *token).out
    root.delete("/v1/job/private", purge=True)


@pytest.mark.parametrize(("rule", "may_read"), [("", True), ('node { policy = "deny" }', False)])
def test_a_policy_without_a_node_rule_gets_the_rule(
    team: Run, run: Run, root: Client, rule: str, may_read: bool
) -> None:
    actions(team, "older")
    root.put("/v1/acl/policy/team-older", {"Name": "team-older", "Rules": RULES % "older" + rule})
    actions(team, "older")
    assert (run("node", "status", "-token", invited(team, "older", "m").token).code == 0) == may_read


def test_a_read_only_volume_cannot_be_changed_or_deleted(team: Run, root: Client) -> None:
    actions(team, "reading", "-volume", "reference")
    actions(team, "reading", "-volume", "reference:ro")
    member = Client(root.address, invited(team, "reading", "m").token, "reading")
    (stub,) = member.get("/v1/volumes", type="host").data
    path = f"/v1/volume/host/{stub['ID']}"
    volume = member.get(path).data
    with pytest.raises(Forbidden) as denial:
        member.delete(path)
    assert 'mount-readwrite on host_volume "reference"' in denial.value.missing
    with pytest.raises(Forbidden):
        member.put("/v1/volume/host/create", {"Volume": {**volume, "Name": "renamed"}})
    assert Path(volume["HostPath"]).is_dir()

    actions(team, "reading", "-volume", "reference")
    member.delete(path)
    assert not Path(volume["HostPath"]).exists()


@pytest.mark.parametrize("pattern", ["withheld", "with*"])
def test_a_denied_volume_cannot_be_deleted(team: Run, root: Client, pattern: str) -> None:
    root.put("/v1/acl/policy/team-barred", {"Name": "team-barred", "Rules": RULES % "barred"})
    actions(team, "barred", "-volume", "withheld")
    rules = RULES % "barred" + f'host_volume "{pattern}" {{ policy = "deny" }}'
    root.put("/v1/acl/policy/team-barred", {"Name": "team-barred", "Rules": rules})
    member = Client(root.address, invited(team, "barred", "m").token, "barred")
    (stub,) = member.get("/v1/volumes", type="host").data
    path = f"/v1/volume/host/{stub['ID']}"
    with pytest.raises(Forbidden):
        member.delete(path)
    assert Path(member.get(path).data["HostPath"]).is_dir()


@pytest.mark.slow
@needs_isolation
def test_a_volume_that_is_used_through_per_alloc_cannot_be_deleted(root: Client) -> None:
    volume = root.put("/v1/volume/host/create", {"Volume": {"Name": "shard[0]", "PluginID": "mkdir"}}).data["Volume"]
    group = {"Volumes": {"v": {"Type": "host", "Source": "shard", "PerAlloc": True}}}
    task = shell_task("exec sleep 300", Driver="exec", VolumeMounts=[{"Volume": "v", "Destination": "/data"}])
    root.put("/v1/jobs", {"Job": job_of("sharded", task, group=group)})
    wait_until(lambda: any(one["ClientStatus"] == "running" for one in root.get("/v1/job/sharded/allocations").data))
    with pytest.raises(OrchError, match="is still used"):
        root.delete(f"/v1/volume/host/{volume['ID']}")
    assert Path(volume["HostPath"]).is_dir()
    root.delete("/v1/job/sharded", purge=True)


def test_a_replaced_token_is_called_the_previous_token(team: Run) -> None:
    actions(team, "renewed")
    invited(team, "renewed", "m")
    report = team("invite", "renewed", "m", "-ttl", "1h").err
    assert 'Created ACL token "renewed/m"\nDeleted the previous ACL token "renewed/m"\n' in report


def test_deleting_a_namespace_names_all_obstacles(team: Run, run: Run, root: Client) -> None:
    actions(team, "ended", "-volume", "ended-data")
    operator = Client(root.address, root.token, "ended")
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "true"}}
    for name, fields in (("run", {"Type": "batch", "Orch": run_blocks.script(OwnsSecrets=True)}), ("web", {})):
        operator.put("/v1/jobs", {"Job": job_of(name, task, Namespace="ended", Datacenters=["none"], **fields)})
        operator.put(f"/v1/var/nomad/jobs/{name}", {"Items": {"key": "value"}})
    (volume,) = operator.get("/v1/volumes", type="host").data
    data = (f'the host volume "ended-data" ({volume["ID"]}):', 'the variable "nomad/jobs/web":')
    delete = ("namespace", "delete", "-token", root.token, "ended")
    error = run(*delete).err
    assert all(text in error for text in (*data, 'Stop these jobs first: "run", "web"')), error

    for name in ("run", "web"):
        operator.delete(f"/v1/job/{name}")
    wait_until(lambda: all(job["Status"] == "dead" for job in operator.jobs()))
    error = run(*delete).err
    assert all(text in error for text in data), error

    operator.delete(f"/v1/volume/host/{volume['ID']}")
    operator.delete("/v1/var/nomad/jobs/web")
    assert run(*delete).code == 0
    actions(team, "ended")
    assert not operator.get("/v1/vars").data


def test_a_namesake_does_not_get_the_members_of_a_deleted_team(team: Run, root: Client) -> None:
    actions(team, "reused", "-gpus", "8")
    member = Client(root.address, invited(team, "reused", "m").token, "reused")
    root.delete("/v1/namespace/reused")
    assert 'Kept quota "reused", whose earlier limits apply to the new team' in team("create", "reused").out
    with pytest.raises(Forbidden):
        member.get("/v1/jobs")
    assert Client(root.address, invited(team, "reused", "m").token, "reused").get("/v1/jobs").data == []


def test_a_denial_names_what_is_missing(team: Run, run: Run, root: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    actions(team, "denied")
    member = Client(root.address, invited(team, "denied", "m").token, "denied")
    job = job_of("j", shell_task("true"), group={"Volumes": {"v": {"Type": "host", "Source": "é\n"}}})
    with pytest.raises(Forbidden, match=r"^Permission denied$") as denial:
        member.put("/v1/jobs", {"Job": job})
    assert denial.value.missing == 'the capability mount-readwrite on host_volume "é\n"'
    evaluation = root.put("/v1/jobs", {"Job": job}).data["EvalID"]
    with pytest.raises(Forbidden) as denial:
        member.get(f"/v1/evaluation/{evaluation}/explain")
    assert denial.value.missing == "the capability read-job in the namespace of its object"

    monkeypatch.setenv("ORCH_TOKEN", member.token)
    use_terminal(monkeypatch)
    for line, hint in {
        "job status -namespace other": 'list-jobs in namespace "other".\nThe token has no access',
        "operator autopilot get-config": 'needs the rule operator { policy = "read" }',
        "team create own": "needs a management token",
        "var get -namespace denied nomad/jobs/j": 'read on the variable "nomad/jobs/j"',
    }.items():
        assert hint in run(*line.split()).err


def test_a_team_gets_no_driver_that_declares_no_isolation(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("orch.drivers.mock.MockDriver.is_isolated", False)
    with cluster_shell(tmp_path, options={MOCK_DRIVER.name: "1"}, server_options={"acl_enabled": "1"}) as shell:
        operator = Client(shell.cluster.address, shell.client.put("/v1/acl/bootstrap", {}).data["SecretID"])
        create = ("team", "create", "speech", "-address", operator.address, "-token", operator.token)
        assert "as isolated: mock_driver" in run(*create).err
        namespace = operator.get("/v1/namespace/speech").data
        assert namespace["Capabilities"]["DisabledTaskDrivers"] == ["mock_driver", "raw_exec"]
        assert not run(*create).err
        operator.put("/v1/namespace", {**namespace, "Capabilities": {"DisabledTaskDrivers": ["raw_exec"]}})
        assert "missing guards: disabled_task_drivers = mock_driver" in run(*create).out
        operator.put("/v1/namespace", {**namespace, "Capabilities": {"EnabledTaskDrivers": ["exec", "mock_driver"]}})
        chosen = run(*create)
        assert "Updated" not in chosen.out
        assert "remove mock_driver from enabled_task_drivers" in chosen.err
