"""What `team create` changes in a team's namespace, quota and policy."""

import pytest

from orch.cli.teams.plan import RULES, UNISOLATED, Present, Team, _namespace, plan_team
from orch.model.errors import BadRequest

ALLOWED = {"Meta": {UNISOLATED: "true"}, "Policy": {"DefaultNetwork": "host"}}
GUARDED = {"Capabilities": {"DisabledTaskDrivers": ["raw_exec"]}, "Policy": {"DefaultNetwork": "bridge"}}
NAMED = {"Capabilities": {"EnabledTaskDrivers": ["python"]}}


@pytest.mark.parametrize(
    ("before", "unisolated", "after"),
    [
        pytest.param({}, None, (["raw_exec"], [], "bridge", False), id="the default"),
        pytest.param(GUARDED, True, ([], [], "host", True), id="allowed"),
        pytest.param(ALLOWED, None, ([], [], "host", True), id="still allowed"),
        pytest.param(ALLOWED, False, (["raw_exec"], [], "bridge", False), id="guarded again"),
        pytest.param(NAMED, True, ([], ["python", "raw_exec"], "host", True), id="allowed beside named drivers"),
        pytest.param(ALLOWED | NAMED, False, (["raw_exec"], ["python"], "bridge", False), id="guarded beside them"),
    ],
)
def test_guards(before, unisolated, after):
    present = Present(region="global", namespace={"Name": "pods", **before}, policy={})
    namespace, _ = _namespace(Team(name="pods", unisolated=unisolated), present)
    rules = namespace.get("Capabilities", {})
    drivers = (rules.get("DisabledTaskDrivers", []), rules.get("EnabledTaskDrivers", []))
    is_marked = UNISOLATED in (namespace.get("Meta") or {})
    assert (*drivers, namespace["Policy"]["DefaultNetwork"], is_marked) == after


def test_unisolated_allows_only_raw_exec_and_names_it_once():
    rules = {"DisabledTaskDrivers": ["java", "raw_exec"], "EnabledTaskDrivers": ["raw_exec"]}
    present = Present(region="global", namespace={"Name": "pods", "Capabilities": rules}, policy={})
    namespace, _ = _namespace(Team(name="pods", unisolated=True), present)
    assert namespace["Capabilities"] == {"DisabledTaskDrivers": ["java"], "EnabledTaskDrivers": ["raw_exec"]}


def test_a_policy_in_json_gets_no_rule_in_hcl():
    policy = {"Name": "team-pods", "Rules": '{"namespace": {"pods": {"policy": "write"}}}'}
    steps = plan_team(Team(name="pods"), Present(region="global", namespace={"Name": "pods"}, policy=policy))
    assert steps[-1] == ("keep", 'ACL policy "team-pods"', None)


@pytest.mark.parametrize(
    ("before", "disk"),
    [
        pytest.param({}, [900], id="a new team"),
        pytest.param({"quota": {"Name": "pods", "Limits": None}}, [], id="a quota that exists"),
        pytest.param(
            {
                "namespace": {"Name": "pods"},
                "policy": {"Name": "team-pods", "Rules": 'namespace "pods" { policy = "read" }'},
            },
            [],
            id="a team that exists",
        ),
    ],
)
def test_only_a_new_quota_of_a_new_team_gets_a_limit_of_disk(before, disk):
    request = plan_team(Team(name="pods"), Present(region="global", disk_mb=1000, **before))[0].request
    limits = (request and request.body["Limits"]) or ()
    assert [limit["RegionLimit"]["DiskMB"] for limit in limits] == disk


def test_the_guards_return_without_the_loss_of_the_operators_meta():
    before = {"Name": "pods", **ALLOWED, "Meta": {UNISOLATED: "true", "owner": "a"}}
    present = Present(region="global", namespace=before, policy={})
    assert _namespace(Team(name="pods", unisolated=False), present)[0]["Meta"] == {"owner": "a"}
    assert _namespace(Team(name="pods", unisolated=True), present)[0]["Meta"] == before["Meta"]


@pytest.mark.parametrize(
    ("before", "team", "network"),
    [
        pytest.param({**GUARDED, "Policy": {"DefaultNetwork": "host"}}, {"unisolated": False}, "host", id="no change"),
        pytest.param(GUARDED, {"unisolated": True, "network": "bridge"}, "bridge", id="a flag"),
    ],
)
def test_a_chosen_network_stays(before, team, network):
    present = Present(region="global", namespace={"Name": "pods", **before}, policy={})
    assert _namespace(Team(name="pods", **team), present)[0]["Policy"]["DefaultNetwork"] == network


def test_a_namespace_that_becomes_a_team_gets_the_guards_beside_its_named_drivers():
    present = Present(region="global", namespace={"Name": "pods", **NAMED}, unisolated_drivers=frozenset({"java"}))
    assert _namespace(Team(name="pods"), present)[0]["Capabilities"]["DisabledTaskDrivers"] == ["java", "raw_exec"]


@pytest.mark.parametrize(
    "rules", ['{"namespace": {"pods": {"policy": "write"}}}', RULES % "pods" + 'host_volume "v" { policy = "deny" }']
)
def test_an_edited_policy_gets_no_rule_for_a_volume(rules):
    policy = {"Name": "team-pods", "Rules": rules}
    present = Present(region="global", namespace={"Name": "pods"}, policy=policy)
    with pytest.raises(BadRequest, match="the ACL policy of the team was edited"):
        plan_team(Team(name="pods", volumes={"v": False}), present)


def test_an_unisolated_team_keeps_the_operators_quota_and_disabled_drivers():
    before = {"Name": "pods", "Quota": "shared", **GUARDED, **ALLOWED}
    namespace, _ = _namespace(Team(name="pods"), Present(region="global", namespace=before, policy={}))
    assert (namespace["Quota"], namespace["Capabilities"]) == ("shared", GUARDED["Capabilities"])


def test_a_new_team_has_no_guards_to_restore():
    assert plan_team(Team(name="pods"), Present(region="global"))[1].subject == 'namespace "pods"'
