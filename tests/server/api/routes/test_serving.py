"""Which capability each route of served endpoints needs, and when a status is current."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.core.acl.capabilities import NAMESPACE_CAPABILITIES
from orch.model.errors import BadRequest
from orch.model.serving.endpoints import token_digest
from orch.server.api.routes import serving
from tests.server.api.markers import outsider
from tests.support.cases import cases
from tests.support.secured import secured
from tests.support.serving import endpoint_job

NEEDS = {
    ("GET", "ingress"): "read-job",
    ("GET", "endpoints"): "read-job",
    ("GET", "endpoint/chat"): "read-job",
    ("PUT", "endpoint/chat/token/laptop"): "submit-job",
    ("GET", "endpoint/chat/tokens"): "read-job",
    ("DELETE", "endpoint/chat/token/laptop"): "submit-job",
}


async def test_each_route_needs_one_capability_in_the_endpoints_namespace(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/namespace/other", {"Name": "other"})
        for namespace in ("default", "other"):
            await api.ok("PUT", "/v1/jobs", {"Job": {**endpoint_job("chat"), "Namespace": namespace}})
        tokens = {"anonymous": "", "outsider": await api.secret("outsider", outsider())}
        for name in NAMESPACE_CAPABILITIES:
            tokens[name] = await api.secret(name, f'namespace "default" {{ capabilities = ["{name}"] }}')
        for (method, path), needed in NEEDS.items():
            body = {"Digest": token_digest("secret")} if method == "PUT" else None
            statuses = {name: (await api.raw(method, f"/v1/{path}", body, token))[0] for name, token in tokens.items()}
            assert {name: status for name, status in statuses.items() if status != 403} == {needed: 200}, path
        listed = await api.ok("GET", "/v1/endpoints?namespace=*", token=tokens["outsider"])
        assert [one["Namespace"] for one in listed] == ["other"]


async def test_tokens_are_listed_oldest_first_and_without_their_digests(tmp_path):
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/jobs", {"Job": endpoint_job("chat")})
        for name in ("second", "first"):
            changed = await api.ok("PUT", f"/v1/endpoint/chat/token/{name}", {"Digest": token_digest(name)})
            assert changed["Unconfirmed"] == [1], "this server keeps no ingress"
        listed = await api.ok("GET", "/v1/endpoint/chat/tokens")
        assert [token["Name"] for token in listed] == ["second", "first"] and token_digest("first") not in str(listed)
        assert await api.ok("GET", "/v1/ingress") == {"NeedsToken": True, "HasBridge": False}


def test_without_acls_no_token_is_created_that_nothing_would_check(client):
    assert client.get("/v1/ingress").data["NeedsToken"] is False
    with pytest.raises(BadRequest, match="ACLs are disabled"):
        client.put("/v1/endpoint/chat/token/laptop", {"Digest": token_digest("secret")})


@cases(
    "problems, lag, expected, left",
    current_reports=([(), ("later",)], 600, (), 1),
    outdated_reports=([("unready",), ("unready",), (), ("later",)], 600, (), 1),
    lasting_problem=([("firewall",), ()], 0, ("firewall",), 1),
)
async def test_the_status_after_a_sync_with(monkeypatch, problems, lag, expected, left):
    monkeypatch.setattr(serving, "REPORT_LAG_SECONDS", lag)
    statuses = [SimpleNamespace(problems=one) for one in problems]

    async def read():
        return statuses.pop(0)

    assert ((await serving.settled_status(read)).problems, len(statuses)) == (expected, left)
