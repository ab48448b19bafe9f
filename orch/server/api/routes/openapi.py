"""The API's OpenAPI document, generated from the request and response types that handlers declare."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from types import GenericAlias
from typing import Any, Final, get_args, get_origin

import msgspec

from orch.model import responses
from orch.model.spec.files.json_schema import json_schema
from orch.server.api.http.permissions import PUBLIC
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ROUTES, Params, Route, Undocumented, call
from orch.server.consensus.server_status import BUILD
from orch.server.server import Server

Json = dict[str, Any]

WAITING: Final[Params] = {"index": int, "wait": str, "stale": bool}
"""Parameters of all reads: block until an index is exceeded; allow a stale response from any server."""
COMMON: Final[Params] = {"namespace": str, "region": str}
DESCRIPTION: Final = """Nomad's HTTP API, as orch implements it.

PUT and POST are equivalent. Send slashes in a job ID as `%2F`. Errors are plain text. Reads return `X-Nomad-Index`;
sending that value as `index` makes a blocking query. Paginated lists return `X-Nomad-NextToken`. Keys in request bodies
are case-insensitive, and unknown keys are ignored."""
ERRORS: Final[Mapping[str, str]] = {
    "400": "The request is invalid",
    "403": "The token lacks a required capability",
    "404": "The object does not exist",
    "413": "The body is too large",
    "429": "The servers are unhealthy, or the client has too many connections",
    "500": "The cluster rejected the request or is unavailable",
}
CONFLICT: Final = "Check-and-set conflict (`cas` or `if_match`): nothing was changed, and the body says why"
_PART: Final = re.compile(r"\{(\w+)(?::[^{}]+)?\}")
_REF: Final = "#/components/schemas/{name}"
_SPEC: Final = "JobSpec"
"""The prefix of schemas that describe a job as users write it, not as the API returns it."""


@call("/v1/openapi.json", methods=("GET",), needs=PUBLIC)
async def openapi(server: Server, query: Query) -> Any:
    """This OpenAPI document."""
    return document()


@cache
def document() -> Json:
    """All documented paths with their types, as OpenAPI 3.1."""
    routes = tuple(replace(one, gives=_as_sent(one.gives)) for one in ROUTES if one.gives is not Undocumented)
    kinds = {kind: None for route in routes for kind in (route.gives, route.takes) if kind not in (None, bytes)}
    shown, schemas = _plain_names(*msgspec.json.schema_components(kinds, ref_template=_REF))
    schema_of = dict(zip(kinds, shown, strict=True))
    paths: dict[str, Json] = {}
    for route in routes:
        path, method = _PART.sub(r"{\1}", route.path), route.methods[0].lower()
        paths.setdefault(path, {})[method] = _operation(route, path, method, schema_of)
    return {
        "openapi": "3.1.0",
        "info": {"title": "orch", "version": BUILD, "description": DESCRIPTION},
        "servers": [{"url": "/"}],
        "security": [{}, {"token": []}],
        "paths": dict(sorted(paths.items())),
        "components": {
            "schemas": {**_body_schemas(schemas), **_job_schemas()},
            "responses": {code: _text(what) for code, what in ERRORS.items()} | {"409": {"description": CONFLICT}},
            "securitySchemes": {"token": {"type": "apiKey", "in": "header", "name": "X-Nomad-Token"}},
        },
    }


def _as_sent(kind: Any) -> Any:
    """A record in a response has the client's type of that name, in which an empty list may be null."""
    if get_origin(kind) is list:
        return GenericAlias(list, _as_sent(get_args(kind)[0]))
    return getattr(responses, kind.__name__) if isinstance(kind, msgspec.StructMeta) else kind


def _operation(route: Route, path: str, method: str, schema_of: Mapping[Any, Json]) -> Json:
    words = [word for word in re.split(r"\W+", _PART.sub("", path).removeprefix("/v1/")) if word]
    operation: Json = {
        "operationId": "_".join([method, *words, *(["one"] if path.endswith("}") else [])]),
        "summary": (route.handler.__doc__ or "").strip().partition("\n")[0],
        "tags": [words[0]],
        "parameters": list(_parameters(route, path)),
        "responses": {
            "200": _success(route, schema_of),
            **({"204": {"description": "Done"}} if route.gives is None else {}),
            **{code: {"$ref": f"#/components/responses/{code}"} for code in (*ERRORS, "409")},
        },
    }
    if route.takes is not None:
        operation["requestBody"] = {"content": {"application/json": {"schema": schema_of[route.takes]}}}
    elif method in ("put", "post") and not route.is_json:
        operation["requestBody"] = {"content": {"application/octet-stream": {}}}
    return operation


def _parameters(route: Route, path: str) -> Iterator[Json]:
    for name in _PART.findall(path):
        yield {"name": name, "in": "path", "required": True, "schema": {"type": "string", "minLength": 1}}
    for name, kind in {**route.params, **(WAITING if route.kind == "read" else {}), **COMMON}.items():
        yield {"name": name, "in": "query", "schema": msgspec.json.schema(kind)}


def _success(route: Route, schema_of: Mapping[Any, Json]) -> Json:
    if route.gives is None:
        return {"description": "Done"}
    is_json = route.gives is not bytes
    content = {"application/json": {"schema": schema_of[route.gives]}} if is_json else {"*/*": {}}
    response: Json = {"description": "The response", "content": content}
    if route.kind == "read":
        response["headers"] = {"X-Nomad-Index": {"schema": {"type": "integer"}}}
    return response


def _text(what: str) -> Json:
    return {"description": what, "content": {"text/plain": {"schema": {"type": "string"}}}}


def _plain_names(shown: Any, schemas: Json) -> tuple[Any, Json]:
    """When a request record and a response type share a name, msgspec prefixes both with their modules.

    Generated clients need plain names: the record gives way to a response type, and a block to the record.
    """
    blocks = {name.rpartition(".")[2] for name in schemas if "_blocks." in name}
    text = msgspec.json.encode((shown, schemas)).decode()
    for name in schemas:
        module, dot, last = name.rpartition(".")
        if dot:
            response, request = (f"{last}Block", last) if last in blocks else (last, f"{last}Request")
            text = text.replace(f'{name}"', f'{response if module.startswith(responses.__name__) else request}"')
    plain: tuple[Any, Json] = msgspec.json.decode(text, type=tuple[Any, Json])
    assert len(plain[1]) == len(schemas), "two schemas have one name"
    return plain


def _body_schemas(schemas: Mapping[str, Any]) -> Json:
    """Schemas of requests and responses. Empty fields may be omitted, and null equals omitted."""
    shown = {}
    for name, schema in schemas.items():
        properties = schema.get("properties", {})
        if "Job" in properties and name.endswith("Request"):
            properties = {**properties, "Job": {"$ref": f"#/components/schemas/{_SPEC}"}}
        shown[name] = {key: value for key, value in schema.items() if key != "required"} | {"properties": properties}
    return shown


def _job_schemas() -> Json:
    """The schemas of the job specification."""

    def renamed(value: Any) -> Any:
        if isinstance(value, list):
            return [renamed(one) for one in value]
        if not isinstance(value, dict):
            return value
        return {key: _moved(one) if key == "$ref" else renamed(one) for key, one in value.items()}

    return {_spec_name(name): renamed(schema) for name, schema in json_schema()["$defs"].items()}


def _moved(reference: str) -> str:
    return f"#/components/schemas/{_spec_name(reference.rpartition('/')[2])}"


def _spec_name(block: str) -> str:
    return _SPEC if block == "Job" else f"{_SPEC}{block}"
