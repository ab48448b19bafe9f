"""`team create` and `team revoke` with nodes, releases and failures that the tests' cluster does not have."""

import pytest

import orch
from tests.cli.commands.responses import respond, with_fields
from tests.support.cases import cases


@pytest.fixture
def team(member):
    """Runs `orch team` as the operator. The member's namespace is the team."""
    return lambda verb, rest="", code=0: member(
        f"team {verb} -token {member.root.token} {member.namespace} {rest}", code
    )


def node(node_id, *, status="ready", reserved=0, **drivers):
    """`drivers` says whether each driver is detected."""
    return {
        "ID": node_id,
        "Status": status,
        "Drivers": {name: {"Detected": is_detected, "Attributes": None} for name, is_detected in drivers.items()},
        "NodeResources": {"Disk": {"DiskMB": 1000}},
        "ReservedResources": {"Disk": {"DiskMB": reserved}},
    }


def test_the_default_disk_is_what_the_live_nodes_offer(member, team, monkeypatch):
    member.root.delete(f"/v1/acl/policy/team-{member.namespace}")
    respond(monkeypatch, "/v1/nodes", [node("a"), node("b", reserved=500), node("c", status="down")])
    team("create")
    limits = member.root.get(f"/v1/quota/{member.namespace}").data["Limits"] or ()
    assert [limit["RegionLimit"]["DiskMB"] for limit in limits] == [1350]


@cases(
    "is_detected, attributes, disabled",
    a_node_that_does_not_isolate=(True, None, ["java", "raw_exec"]),
    a_node_that_isolates=(True, {"driver.java.isolated": "1"}, ["raw_exec"]),
    a_node_without_the_driver=(False, None, ["raw_exec"]),
)
def test_the_disabled_drivers_with(member, team, monkeypatch, is_detected, attributes, disabled):
    listed = node("a", java=is_detected, python=True)
    listed["Drivers"]["java"]["Attributes"] = attributes
    respond(monkeypatch, "/v1/nodes", [listed])
    respond(monkeypatch, "/v1/node/a", {"Attributes": attributes})
    team("create")
    capabilities = member.root.get(f"/v1/namespace/{member.namespace}").data["Capabilities"]
    assert capabilities["DisabledTaskDrivers"] == disabled


@cases(
    "nodes, isolates, flags, is_warned",
    a_node_that_cannot_isolate=([node("a")], "0", "", True),
    a_node_that_isolates=([node("a")], "1", "", False),
    no_need_for_isolation=([node("a")], "0", "-unisolated", False),
    no_node=([], "0", "", False),
)
def test_a_new_team_is_warned_of(member, monkeypatch, nodes, isolates, flags, is_warned):
    respond(monkeypatch, "/v1/nodes", nodes)
    respond(monkeypatch, "/v1/node/a", {"Attributes": {"driver.python.isolated": isolates}})
    planned = member(f"team create -token {member.root.token} -dry-run {flags} unborn")
    assert ("cannot isolate scripts" in planned.err) == is_warned


def test_a_job_that_is_launched_during_the_revocation_is_stopped_too(member, team, monkeypatch):
    member.submit("parent", Type="batch", NodePool="empty", ParameterizedJob={})
    member.submit("child", Type="batch", NodePool="empty")
    hidden = ["child"]

    def at_first_without_the_child(jobs):
        late = hidden.pop() if hidden else ""
        return [job for job in jobs if job["ID"] != late]

    respond(monkeypatch, "/v1/jobs", at_first_without_the_child)
    stopped = team("revoke", "member").out.splitlines()[1:]
    assert stopped == ['Stopped job "parent"', 'Stopped job "child"']


def test_a_job_without_an_owner_that_is_purged_meanwhile_is_left_out(member, team, monkeypatch):
    member.submit("purged", Type="batch", NodePool="empty")
    respond(monkeypatch, "/v1/jobs", with_fields(Owner=""))
    respond(monkeypatch, "/v1/job/purged", orch.NotFound("job not found"))
    respond(monkeypatch, "/v1/endpoints", [{"Name": "gone"}])
    assert "purged" not in team("revoke", "member").out


def test_former_members_are_recorded_once_as_digests_beside_the_other_meta(member, team):
    member.root.put("/v1/namespace", {"Name": member.namespace, "Meta": {"own": "1"}})
    member.submit("left", Type="batch", NodePool="empty")
    member.colleague("second")
    for name in ("member", "second", "member", "second"):
        team("revoke", name)
    meta = member.root.get(f"/v1/namespace/{member.namespace}").data["Meta"]
    assert meta.pop("own") == "1"
    (digests,) = meta.values()
    assert len(digests.split()) == 2 and "second" not in digests


@cases(
    "error, is_warned",
    an_outage=(orch.Timeout("no leader"), True),
    a_deleted_namespace=(orch.NotFound("no such namespace"), False),
)
def test_a_revocation_succeeds_although_its_record_fails_in(member, team, monkeypatch, error, is_warned):
    respond(monkeypatch, f"/v1/namespace/{member.namespace}", error)
    assert ("cannot record the former member" in team("revoke", "member").err) == is_warned
    with pytest.raises(orch.Forbidden):
        member.client.get("/v1/jobs")
    assert ("has no member" in team("revoke", "member", code=1).err) != is_warned
