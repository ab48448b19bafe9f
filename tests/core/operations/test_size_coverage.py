"""Generated from the operations' types: each text, map and list of every write has a limit."""

from pathlib import Path

import pytest
from msgspec import inspect

from orch.core.operations import base
from orch.core.operations.sizes import MAX_LIST, MAX_TEXT, check_size
from orch.model.errors import BadRequest
from orch.server.api.http import routes

TEXT = "x" * (MAX_TEXT + 1)
LONG_LIST = ("x" * MAX_TEXT,) * (MAX_LIST // MAX_TEXT + 1)
LIMITED_ELSEWHERE = {
    "job.register": {".job", ".submission.source", ".submission.variables", ".submission.variable_flags"},
    "job.dispatch": {".payload"},
    "variable.apply": {".var.data"},
}
"""Each has a row in the manual's table of limits."""
FILLED_BY_SERVERS = {"keyring.rotate": ".rewrapped", "snapshot.restore": ".rewound", "snapshot.upload": ".data"}
base.operation_type("job.register")  # loads the operations
CLIENTS_OPERATIONS = sorted(name for name in base._OPERATIONS if not name.startswith(("multiregion.", "overflow.")))
"""The others are messages between regions, about a job that has passed its limits."""


def oversized(kind, seen=()):
    """For each text, map and list within a type: its path, and a value in which only that part is too large."""
    match kind:
        case inspect.StrType():
            yield "", TEXT
        case inspect.BytesType():
            yield "", TEXT.encode()
        case inspect.AnyType() | inspect.DictType():
            yield "", {"key": TEXT}
        case inspect.SetType() | inspect.FrozenSetType():
            yield "", frozenset({TEXT})
        case inspect.CollectionType():
            yield "", LONG_LIST
            yield from ((f"[]{path}", (value,)) for path, value in oversized(kind.item_type, seen))
        case inspect.UnionType():
            yield from (found for member in kind.types for found in oversized(member, seen))
        case inspect.StructType() if kind.cls not in seen:
            blank = {field.name: None for field in kind.fields if field.required}
            for field in kind.fields:
                for path, value in oversized(field.type, (*seen, kind.cls)):
                    yield f".{field.name}{path}", kind.cls(**{**blank, field.name: value})
        case inspect.TupleType():
            for at, item in enumerate(kind.item_types):
                yield from ((f"[{at}]{path}", (value,)) for path, value in oversized(item, seen))
        case inspect.CustomType() | inspect.TypedDictType() | inspect.NamedTupleType() | inspect.DataclassType():
            pytest.fail(f"teach this test and check_size the type {kind}")


def is_rejected(request):
    try:
        check_size(request)
    except BadRequest:
        return True
    return False


@pytest.mark.parametrize("name", CLIENTS_OPERATIONS)
def test_each_part_of_an_operation_is_limited(name):
    requests = oversized(inspect.type_info(base.operation_type(name)))
    accepted = {path for path, request in requests if not is_rejected(request)}
    own = FILLED_BY_SERVERS.get(name)
    assert {path for path in accepted if not (own and path.startswith(own))} == LIMITED_ELSEWHERE.get(name, set())


def test_each_route_that_executes_a_clients_operation_checks_its_size():
    api = Path(routes.__file__).parents[1]
    modules = {str(path.relative_to(api)): path.read_text() for path in api.rglob("*.py")}
    unchecked = [name for name, text in modules.items() if text.count("server.execute(") > text.count("check_size(")]
    assert unchecked == [str(Path("routes", "keyring.py"))]  # which encrypts stored variables again
