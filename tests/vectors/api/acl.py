"""Recorded scenarios of access control, and a token without rights that tries every route."""

from __future__ import annotations

import contextlib
import http.client
import json
from collections.abc import Iterator, Mapping
from importlib import import_module
from itertools import chain
from typing import Any, Final

import pytest

from orch.sdk.client.sync_client import Client
from orch.server.api.http.permissions import OPEN, PUBLIC, SELF, Need
from orch.server.api.http.routes import ROUTES
from orch.server.api.http.server import ROUTE_MODULES
from tests.support.plain_cluster import plain_cluster
from tests.support.vectors import files, vectors
from tests.vectors.api.playing import Differs, load_player
from tests.vectors.api.wording import REWORDED

NOT_LOGGED_IN: Final = "who may not log in is told why in words for people"
WORDS: Final = "what is wrong with a policy is said in words for people, with what is allowed"
DIFFERS: Final = (
    *REWORDED,
    Differs("acl_policies", "$.text", WORDS, step=6),
    Differs("acl_policies", "$.text", WORDS, step=7),
    Differs("acl_policies", "$.text", WORDS, step=8),
    Differs("python-nomad_acl", "$.text", WORDS, step=5),
    *(Differs("acl_auth_methods", "$.text", NOT_LOGGED_IN, step=step) for step in (38, 39, 41, 45)),
    Differs("acl_auth_methods", "$.status", "the wrong way to log in is a mistake of who asks", step=45),
    Differs("acl_auth_methods", "$.*", "rules go with their method: a new one of its name must not have them", step=50),
    Differs("acl_rights_*", "$.headers.X-Nomad-Index", "a refusal says nothing of the state"),
    Differs("acl_rights_submit_job_only", "$.body.Diff*", "a diff shows the stored job only with read-job", step=9),
)
MISSING_POLICIES: Final = {("acl_tokens", 12): "nope"}
"""Steps whose token names a missing policy, which orch rejects because the policy's denials would not apply."""
WATCHING: Final = "/v1/agent/monitor?log_level=loud"
"""Who may not watch the log is told so, whatever else is wrong with his request."""
FILTERED: Final = (
    *("/v1/event/stream", "/v1/search", "/v1/search/fuzzy", "/v1/volumes"),
    *("/v1/quotas", "/v1/quota-usages", "/v1/usage", "/v1/usage/storage", "/v1/history/health", "/v1/run-data/health"),
)
"""Routes that answer everybody who may see anything, and show each only that."""
CHECKED: Final = (
    *("/v1/volume/host/create", "/v1/volume/host/register"),
    *("/v1/volume/csi/{volume_id}", "/v1/volume/csi/{volume_id}/create"),
)
"""Routes that look for the namespace in the body first."""
SECRET: Final = "only-for-the-owner"


@pytest.fixture(scope="module")
def cluster() -> Iterator[tuple[str, str]]:
    """Address and management token of a cluster with access control."""
    with plain_cluster("acl") as address:
        yield address, Client(address).post("/v1/acl/bootstrap").data["SecretID"]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_first_token_is_made_as_recorded() -> None:
    player, paths = load_player(), files("api", "acl_bootstrap*.json")
    with plain_cluster("acl") as address:
        for scenario in chain.from_iterable(map(player.scenarios_in, paths)):
            assert list(_problems(player, player.Player(player.Agent(address), {}), scenario)) == []


def _play_with_policy(actor: Any, step: Mapping[str, Any], name: str) -> Any:
    """Expect the rejection, and repeat the step while the policy exists, so that later steps find its token."""
    rejection = actor.play({key: step[key] for key in ("method", "path", "body")})
    assert (rejection["status"], f"policy {name} does not exist" in rejection["text"]) == (400, True)
    path = f"/v1/acl/policy/{name}"
    actor.play({"method": "POST", "path": path, "body": {"Name": name, "Rules": 'node { policy = "deny" }'}})
    response = actor.play(step)
    actor.play({"method": "DELETE", "path": path})
    return response


def _problems(player: Any, actor: Any, scenario: Mapping[str, Any]) -> Iterator[str]:
    for number, step in enumerate(scenario["steps"]):
        missing = MISSING_POLICIES.get((scenario["id"], number))
        response = _play_with_policy(actor, step, missing) if missing else actor.play(step)
        if response is None or "expect" not in step or step.get("path") == WATCHING:
            continue
        for problem in player.judge(step, response):
            if not any(entry.covers(scenario["id"], number, problem) for entry in DIFFERS):
                yield f"{scenario['id']} step {number} ({step.get('what')}): {problem[:300]}"


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_scenarios_with_access_control_are_answered_as_recorded(cluster: tuple[str, str]) -> None:
    """Policies, tokens, and what ten tokens may do with sixty routes."""
    address, token = cluster
    player, wrong = load_player(), []
    paths = [*vectors("api").glob("*.json"), *vectors("clients").glob("*.json")]
    for scenario in chain.from_iterable(player.scenarios_in(path) for path in paths if path.stem != "cli"):
        if scenario.get("profile") == "acl" and scenario["id"] != "acl_bootstrap":
            saved = {"management": token, **scenario.get("vars", {})}
            wrong += _problems(player, player.Player(player.Agent(address, token), saved), scenario)
    assert not wrong, "\n".join(wrong)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_token_without_rights_reaches_nothing(cluster: tuple[str, str]) -> None:
    """Every route that is not open refuses it; open ones show it nothing, and nothing is changed."""
    address, token = cluster
    owner = Client(address, token)
    ids = _something_to_find(owner)
    rules = 'namespace "elsewhere" { policy = "write" }'
    owner.post("/v1/acl/policy/poor", {"Name": "poor", "Rules": rules})
    poor = owner.post("/v1/acl/token", {"Type": "client", "Policies": ["poor"]}).data["SecretID"]
    before = owner.get("/v1/job/hidden").data
    wrong = []
    for secret in (poor, ""):
        for method, path, need in _routes():
            target = _filled(path, ids)
            status, text = _ask(address, method, target, secret)
            is_closed = need not in (OPEN, PUBLIC, SELF) and path not in FILTERED
            is_refused = status in (403, 404) or (status >= 400 and (need.finds or path in CHECKED))
            if SECRET in text or (is_closed and not is_refused):
                wrong.append(f"{method} {target} with {secret[:8] or 'no token'}: {status} {text[:150]}")
    assert not wrong, "\n".join(wrong)
    assert owner.get("/v1/job/hidden").data == before
    assert owner.get("/v1/var/hidden").data["Items"] == {"k": SECRET}


def _something_to_find(owner: Client) -> Mapping[str, str]:
    """A job that runs nothing, with a variable: and the ids of what belongs to it."""
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true", "args": [SECRET]}}
    job = {"ID": "hidden", "Type": "batch", "Meta": {"k": SECRET}, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    evaluation = owner.put("/v1/jobs", {"Job": job}).data["EvalID"]
    owner.put("/v1/var/hidden", {"Items": {"k": SECRET}})
    index, allocs = 0, []
    while not allocs or allocs[0]["ClientStatus"] != "complete":
        reply = owner.get("/v1/job/hidden/allocations", index=index, wait="10s")
        index, allocs = reply.meta.index, reply.data
    own = owner.get("/v1/acl/token/self").data["AccessorID"]
    return {
        "job_id": "hidden", "path": "hidden", "alloc_id": allocs[0]["ID"], "eval_id": evaluation, "name": "default",
        "node_id": allocs[0]["NodeID"], "verb": "logs", "accessor_id": own,
    }  # fmt: skip


def _routes() -> Iterator[tuple[str, str, Need]]:
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")
    for route in ROUTES:
        if route.path != "/v1/acl/{rest:.*}":
            yield from (
                (method, route.path, route.needs) for method in route.methods if method not in ("HEAD", "OPTIONS")
            )


def _filled(path: str, ids: Mapping[str, str]) -> str:
    parts = path.split("{")
    filled = parts[0]
    for part in parts[1:]:
        name, _, rest = part.partition("}")
        filled += ids.get(name.partition(":")[0], "x") + rest
    return filled


def _ask(address: str, method: str, path: str, token: str) -> tuple[int, str]:
    """Status and the beginning of an answer; streams are left after a moment."""
    connection = http.client.HTTPConnection(address.removeprefix("http://"), timeout=1 if "stream" in path else 20)
    job = {"ID": "hidden", "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec"}]}]}
    body = json.dumps(
        {"Job": job, "Name": "default", "Items": {"k": "v"}, "Context": "all", "Prefix": "", "Text": "hid"}
    )
    text = b""
    try:
        connection.request(method, path, None if method == "GET" else body, {"X-Nomad-Token": token} if token else {})
        response = connection.getresponse()
        with contextlib.suppress(TimeoutError):
            while part := response.read1(65536):
                text += part
        return response.status, text.decode(errors="replace")
    finally:
        connection.close()


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_streams_and_waiting_readers_end_with_their_token(cluster: tuple[str, str]) -> None:
    """Who listens, and who waits for news, is cut off when his token is deleted."""
    address, token = cluster
    owner = Client(address, token)
    owner.post("/v1/acl/policy/listener", {"Name": "listener", "Rules": 'namespace "*" { policy = "read" }'})
    mine = owner.post("/v1/acl/token", {"Type": "client", "Policies": ["listener"]}).data
    host = address.removeprefix("http://")
    index = Client(address, mine["SecretID"]).get("/v1/jobs").meta.index
    responses = []
    for path in ("/v1/event/stream", f"/v1/jobs?index={max(index, 1)}&wait=60s"):
        connection = http.client.HTTPConnection(host, timeout=30)
        connection.request("GET", path, headers={"X-Nomad-Token": mine["SecretID"]})
        responses.append(connection)
    listening = responses[0].getresponse()
    assert listening.status == 200
    owner.delete(f"/v1/acl/token/{mine['AccessorID']}")
    assert responses[1].getresponse().status == 403
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        while listening.read1(65536):  # raises TimeoutError if the server goes on
            pass
    for connection in responses:
        connection.close()
