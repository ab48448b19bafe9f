"""The route permission table lists every route, and nothing else."""

from __future__ import annotations

from importlib import import_module

from orch.api.server.http import ROUTE_MODULES
from orch.api.server.permissions import NEEDS, need_of
from orch.api.server.routes import ANY_METHOD, ROUTES


def _offered() -> set[tuple[str, str]]:
    for module in ROUTE_MODULES:
        import_module(f"orch.api.endpoints.{module}")
    every = {(method, route.path) for route in ROUTES for method in route.methods}
    return every - {(method, "/v1/acl/{rest:.*}") for method in ANY_METHOD}


def test_every_route_has_a_permission_entry() -> None:
    """A route without an entry is denied to all tokens, so a new route must declare its permission."""
    assert sorted(f"{method} {path}" for method, path in _offered() if need_of(method, path) is None) == []


def test_every_permission_entry_matches_a_route() -> None:
    """An entry that matches no route is a typo, and so a security hole."""
    used = {id(need_of(method, path)) for method, path in _offered()}
    paths = {path for _, path in _offered()}
    assert [row for row in NEEDS if row.partition(" ")[2] not in paths] == []
    assert used
