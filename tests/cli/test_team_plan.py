"""What `team create -unisolated` changes in a team's namespace."""

import pytest

from orch.cli.teams.plan import UNISOLATED, Present, Team, _namespace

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
