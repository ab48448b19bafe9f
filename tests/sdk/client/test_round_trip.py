"""Reading an object and writing it back changes nothing, through both clients and through the CLI."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

import pytest

import orch
from orch.cli.display.shapes import shown
from orch.cli.main import main
from orch.model import responses
from orch.model.spec.load import load
from orch.sdk.client import api as routes
from orch.sdk.client.request import Request
from tests.support.pinned_jobs import JOBS
from tests.support.secured import secured

EXAMPLES: Final = Path(__file__).parents[3] / "examples"
NEED_OTHERS: Final = ("held", "reader", "watched")
"""Jobs that name another job or a webhook."""
SOURCES: Final = {
    **{
        name: f'job "{name}" {{\n{text}\n}}'
        for name, text in JOBS.items()
        if "region" not in text and name not in NEED_OTHERS
    },
    **{f"example-{path.stem}": path.read_text() for path in sorted(EXAMPLES.glob("*.hcl"))},
}
CHANGING: Final = ("ModifyIndex", "ModifyTime", "SubmitTime", "Status", "StatusDescription")


def settled(found: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in found.items() if name not in CHANGING}


@pytest.mark.parametrize("source", SOURCES)
def test_a_job_is_written_back_unchanged(
    client: orch.Client, name: str, source: str, capfd: pytest.CaptureFixture[str]
) -> None:
    named = {"ID": name, "Name": name}
    client.register_job(load(SOURCES[source]).to_json() | named)
    stored = settled(client.get(f"/v1/job/{name}").data)
    assert main(("job", "inspect", f"-address={client.address}", name)) == 0
    for copy in (
        client.job(name),
        client.parse_job(SOURCES[source]) | named,
        json.loads(capfd.readouterr().out)["Job"],
    ):
        client.register_job(copy)
        assert settled(client.get(f"/v1/job/{name}").data) == stored


async def test_other_objects_are_written_back_unchanged(tmp_path: Path) -> None:
    limit = {
        "Region": "global",
        "Borrow": True,
        "RegionLimit": {"CPU": 100, "Devices": [{"Name": "gpu", "Count": 0.5}]},
    }
    config = {"JWKSURL": "http://127.0.0.1:1", "BoundAudiences": ["orch"]}
    method = {"Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
    async with secured(tmp_path) as api, orch.AsyncClient(api.cluster.address, api.root) as client:
        for kind, path, body in (
            ("QuotaSpec", "quota/a", {"Limits": [limit]}),
            ("Namespace", "namespace/a", {"Quota": "a", "FairShareWeight": 2, "Meta": {"k": "v"}}),
            ("NodePool", "node/pool/a", {"SchedulerConfiguration": {"SchedulerAlgorithm": "spread"}}),
            ("Variable", "var/a", {"Items": {"k": "v"}}),
            ("ACLPolicy", "acl/policy/a", {"Rules": 'node { policy = "read" }', "JobACL": {"Namespace": "a"}}),
            ("ACLRole", "acl/role", {"Policies": [{"Name": "a"}]}),
            ("ACLToken", "acl/token", {"Type": "client", "Roles": [{"Name": "a"}], "ExpirationTTL": "1h"}),
            ("ACLAuthMethod", "acl/auth-method/a", method),
            ("ACLBindingRule", "acl/binding-rule", {"AuthMethod": "a", "BindType": "role", "BindName": "a"}),
            ("AutopilotConfiguration", "operator/autopilot/configuration", {"MinQuorum": 3}),
        ):
            made = await api.ok("PUT", f"/v1/{path}", body if "operator" in path else {"Name": "a", **body})
            key = (made.get("ID") or made.get("AccessorID")) if isinstance(made, dict) else None
            where = f"/v1/{path}/{key}" if key else f"/v1/{path}"
            stored = await api.ok("GET", where)
            unstable = {"Hash": ""} if kind in ("ACLAuthMethod", "ACLBindingRule") else {}  # it covers ModifyTime
            typed = await client.ask(getattr(responses, kind), "GET", where)
            assert stored.keys() <= typed.keys() | {name for name in stored if stored[name] is None}, kind
            printed = shown(Request("GET", where, {}, kind), stored) if kind in ("Namespace", "NodePool") else stored
            for copy in (typed, printed):
                await client.put(where, copy)
                assert settled(await api.ok("GET", where)) | unstable == settled(stored) | unstable, kind


async def test_the_scheduler_configuration_is_written_back_unchanged(tmp_path: Path) -> None:
    where = "/v1/operator/scheduler/configuration"
    async with secured(tmp_path) as api:
        await api.ok(
            "PUT", where, {"SchedulerAlgorithm": "spread", "PreemptionConfig": {"BatchSchedulerEnabled": True}}
        )
        response = await api.ok("GET", where)
        stored, printed = response["SchedulerConfig"], shown(routes.get_operator_scheduler_configuration(), response)
        await api.ok("PUT", where, printed["SchedulerConfig"])
        assert settled((await api.ok("GET", where))["SchedulerConfig"]) == settled(stored)
