"""The OpenAPI document, and the typed requests that must agree with it."""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Iterator, Mapping
from importlib import import_module
from typing import Any, get_type_hints

import msgspec
import pytest

from orch.sdk.client.base import Meta, Reply
from orch.sdk.client.calls import Calls
from orch.sdk.client.sync_client import Client
from orch.server.api.http.routes import ROUTES, Undocumented
from orch.server.api.http.server import ROUTE_MODULES
from orch.server.api.routes.openapi import document

GENERIC = ("request", "read", "get", "put", "post", "delete", "pages", "watch", "stream", "ask", "tell")


@pytest.fixture(scope="module")
def spec() -> dict[str, Any]:
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")
    return document()


def _references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key, one in value.items():
            yield from (one,) if key == "$ref" else _references(one)
    elif isinstance(value, list):
        for one in value:
            yield from _references(one)


def test_references_resolve_and_operation_ids_are_unique(spec: dict[str, Any]) -> None:
    for reference in set(_references(spec)):
        place: Any = spec
        for part in reference.removeprefix("#/").split("/"):
            assert part in place, f"{reference} leads nowhere"
            place = place[part]
    ids = [operation["operationId"] for path in spec["paths"].values() for operation in path.values()]
    assert len(ids) == len(set(ids)) > 100


def test_servers_serve_the_openapi_document(client: Client, spec: dict[str, Any]) -> None:
    assert client.get("/v1/openapi.json").data == json.loads(json.dumps(spec))


class _Recorder(Calls):
    """Records the single request that a client method sends."""

    def __init__(self) -> None:
        self.sent: tuple[str, str, Any, Mapping[str, Any]] = ("", "", None, {})

    def request(self, method: str, path: str, body: Any, params: Mapping[str, Any]) -> Reply:
        self.sent = (method, path, body, params)
        return Reply(None, Meta())


CALLS = [name for name, _ in inspect.getmembers(Calls, inspect.isfunction) if name[0] != "_" and name not in GENERIC]
SAMPLES: Mapping[str, Any] = {"items": {"a": "b"}, "job": {"ID": "a/b"}, "count": 2, "version": 1, "is_eligible": True}


@pytest.mark.parametrize("name", CALLS)
def test_typed_client_methods_match_the_document(name: str, spec: dict[str, Any]) -> None:
    recorder, method = _Recorder(), getattr(Calls, name)
    wanted = [one for one in inspect.signature(method).parameters.values() if one.default is one.empty]
    arguments = [SAMPLES.get(one.name, "some") for one in wanted if one.kind is one.POSITIONAL_OR_KEYWORD][1:]
    method(recorder, *arguments)
    verb, path, body, params = recorder.sent
    operation = next(
        path_item[verb.lower()]
        for template, path_item in sorted(spec["paths"].items(), key=lambda pair: pair[0].count("{"))
        if re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", template), path) and verb.lower() in path_item
    )
    assert {one for one in params if params[one] is not None} <= {one["name"] for one in operation["parameters"]}
    if body is not None:
        kind = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
        assert set(body) <= set(spec["components"]["schemas"][kind]["properties"])
    if (result := get_type_hints(method)["return"]) is not type(None):
        assert _response(operation) == _result(result)


def _response(operation: Mapping[str, Any]) -> Any:
    content = operation["responses"]["200"].get("content", {}).get("application/json")
    return None if content is None else _without_null(content["schema"])


def _result(kind: Any) -> Any:
    schema, _ = msgspec.json.schema_components([kind], ref_template="#/components/schemas/{name}")
    return _without_null(schema[0])


def _without_null(schema: Mapping[str, Any]) -> Any:
    return next((one for one in schema.get("anyOf", ()) if one != {"type": "null"}), schema)


UNDOCUMENTED: Mapping[str, str] = {
    "serve_region hello": "it is for the servers of other regions",
    "cancel_calls cancel_ranges exchange_calls read_outcomes run_data run_repeats submit_call withdraw_calls": (
        "it is for the workers of a function run and for the SDK"
    ),
    "version_manifests shared_block": "it is for the downloads of the SDK",
    "preview_restore": "it is for the restore commands",
    "show_ca show_run_token": "it is for the SDK inside a run",
    "unsupported": "it answers for what is not there",
    "alloc_exec port_forward": "OpenAPI has no words for websockets",
    "ui ui_data ui_gang_log ui_live": "it is for browsers",
    "runs": "it is for `job status` and the web UI, and is not stable",
    "openapi": "it is the document itself",
    "pause schedule_state put_license license_file utilization": "it is always refused",
    "nothing nothing_there no_such_key_operation other_method reject_peer_read health_is_read gossip_keys discovery":
        "it says that something else is meant",
    "profile": "it is for whoever looks for a fault of orch",
}  # fmt: skip
"""Modules and handlers that the document omits, with the reason."""


def test_every_route_is_documented_or_listed_as_undocumented(spec: dict[str, Any]) -> None:
    listed = {name for names in UNDOCUMENTED for name in names.split()}
    used: set[str] = set()
    for route in ROUTES:
        module, handler = route.handler.__module__.rpartition(".")[2], route.handler.__name__
        if route.gives is not Undocumented:
            path = re.sub(r"\{(\w+)(?::[^{}]+)?\}", r"{\1}", route.path)
            assert {method.lower() for method in route.methods} & set(spec["paths"][path]), f"{path} is left out"
            continue
        assert {module, handler} & listed, f"{route.methods} {route.path}: say what it gives, or list {handler} here"
        used |= {module, handler}
    assert listed <= used, f"these are documented now, or gone: {', '.join(sorted(listed - used))}"


@pytest.mark.parametrize(("name", "field"), [("VolumeRequest", "PolicyOverride"), ("TopologyRequest", "Required")])
def test_a_request_that_shares_its_name_has_its_own_schema(spec: dict[str, Any], name: str, field: str) -> None:
    assert field in spec["components"]["schemas"][name]["properties"]


def test_a_response_refers_to_the_schema_of_its_own_block(spec: dict[str, Any]) -> None:
    schemas = spec["components"]["schemas"]
    (reference,) = _references(schemas["CSIVolume"]["properties"]["RequestedTopologies"])
    assert schemas[reference.rpartition("/")[2]]["properties"].keys() == {"Required", "Preferred"}
