"""Queries running actors, from a driver or a thread, for the settings that they were started with."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from orch.common.protocols.to_any import DESCRIBE, Description
from orch.common.rpc.transport import RAY_NAMESPACE, open_envelope
from orch.model.errors import OrchError
from orch.model.method import Method, Q, R

DESCRIBE_SECONDS: Final = 30.0


def start_call(name: str, method: Method[Q, Any], request: Q) -> Any:
    """Ray's reference to the envelope of an actor's response. Raises: ValueError if the actor does not exist."""
    import ray

    actor = ray.get_actor(f"orch-{name}", namespace=RAY_NAMESPACE)
    return actor.handle.remote(method.name, method.encode_request(request))


def call_actor(name: str, method: Method[Q, R], request: Q, *, timeout: float = 10.0) -> R:
    """Call an actor without an event loop."""
    return method.decode_response(_wait(start_call(name, method, request), timeout))


def _wait(reference: Any, timeout: float) -> bytes:
    import ray

    return open_envelope(ray.get(reference, timeout=timeout))


def describe(names: Iterable[str], *, timeout: float = DESCRIBE_SECONDS) -> dict[str, Description]:
    """The actors that respond in time. An actor of a release without this call has an empty description."""
    import ray

    pending: dict[Any, str] = {}
    for name in names:
        try:
            pending[start_call(name, DESCRIBE, None)] = name
        except ValueError:  # it has stopped meanwhile
            continue
    found = {}
    for reference in ray.wait(list(pending), num_returns=len(pending), timeout=timeout)[0] if pending else ():
        try:
            found[pending[reference]] = DESCRIBE.decode_response(open_envelope(ray.get(reference)))
        except OrchError:
            found[pending[reference]] = Description()
        except ray.exceptions.RayError:
            continue
    return found
