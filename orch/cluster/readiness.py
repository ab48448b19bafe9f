"""Waits until servers have a leader and nodes have registered."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from orch.actors.hosts.host_calls import last_line
from orch.actors.hosts.running import call_actor
from orch.cluster.waves import WAVE_SIZE, Throttle, concurrently
from orch.common.protocols.to_any import PING, Status
from orch.model.errors import OrchError, SystemFailure, UserError

READY_SECONDS: Final = 60.0
LOADING_SECONDS: Final = 300.0
"""How long `up` waits for a server that is alive but does not answer yet, because it is loading a large state."""
UNREACHABLE_SECONDS: Final = 20.0
"""How long `up` waits for a server that does not answer, once the others are ready."""
ERROR_SECONDS: Final = 3.0
"""How long an error of most servers may last before `up` fails."""
TRANSIENT_SECONDS: Final = 12.0
"""How long an error of a new actor may last: its predecessor may still hold the directory or the port."""
NODE_SECONDS: Final = 120.0
"""How long `up` waits for the next node to register."""
POLL_SECONDS: Final = 0.05


def ping(name: str) -> Status:
    """An actor's status; empty if it does not respond yet."""
    import ray

    try:
        return call_actor(name, PING, None)
    except ray.exceptions.GetTimeoutError, ray.exceptions.ActorUnavailableError:
        return {}
    except (ray.exceptions.RayError, OrchError, ValueError) as error:
        return {"trouble": last_line(error)}


def is_working(name: str, status: Status, *, needs_leader: bool = True) -> bool:
    """Whether a server serves the API and follows a leader, or a node has registered."""
    if not status or status.get("trouble"):
        return False
    if name.startswith("server-"):
        return bool(status["is_open"] and (status["leader"] or not needs_leader))
    return bool(status.get("is_ready", True) or not needs_leader)


def wait_for_actor(name: str, *, needs_leader: bool) -> None:
    """Wait for a restarted server or node agent. Raises: SystemFailure with the reason."""
    if errors := wait_for_actors([name], needs_leader=needs_leader):
        raise SystemFailure(errors[name])


def wait_for_actors(names: Sequence[str], *, needs_leader: bool) -> dict[str, str]:
    """Wait for one wave of restarted actors. Returns the actors that did not start, with the error."""
    deadlines = dict.fromkeys(names, time.monotonic() + LOADING_SECONDS)
    failing_since: dict[str, float] = {}
    errors = {}
    while waiting := list(deadlines):
        for name, status in zip(waiting, concurrently(ping, waiting), strict=True):
            now = time.monotonic()
            failing_since[name] = min(failing_since.get(name, now), now) if status.get("trouble") else math.inf
            if status:
                deadlines[name] = min(deadlines[name], now + NODE_SECONDS)
            if is_working(name, status, needs_leader=needs_leader):
                del deadlines[name]
            elif now > min(deadlines[name], failing_since[name] + TRANSIENT_SECONDS):
                del deadlines[name]
                errors[name] = f"{name} did not start: {status.get('trouble') or 'it did not become ready in time'}"
        if deadlines:
            time.sleep(POLL_SECONDS)
    return errors


def wait_for_nodes(names: Sequence[str], progress: Callable[[str], None]) -> dict[str, str]:
    """Wait until the node agents have registered. Returns the agents that did not, with the reason."""
    waiting = deque(names)
    failing_since: dict[str, float] = {}
    failed: dict[str, str] = {}
    registered = 0
    report = Throttle(lambda count: progress(f"{count} of {len(names)} nodes have registered"))
    deadline = time.monotonic() + NODE_SECONDS
    unasked = len(waiting)
    while waiting and (unasked > 0 or time.monotonic() < deadline):
        wave = [waiting.popleft() for _ in range(min(len(waiting), WAVE_SIZE))]
        unasked -= len(wave)
        before = registered
        for name, status in zip(wave, concurrently(ping, wave), strict=True):
            now = time.monotonic()
            if not status.get("trouble"):
                failing_since.pop(name, None)
            if is_working(name, status):
                registered += 1
                deadline = now + NODE_SECONDS
            elif status.get("trouble") and now > failing_since.setdefault(name, now) + TRANSIENT_SECONDS:
                failed[name] = status["trouble"]
            else:
                waiting.append(name)
        if waiting:
            report.tell(registered)
        if waiting and registered == before:
            time.sleep(POLL_SECONDS)
    return failed | dict.fromkeys(waiting, f"it did not register within {NODE_SECONDS:g} s")


def wait_for_servers(servers: tuple[str, ...], progress: Callable[[str], None]) -> tuple[str, ...]:
    """Wait until there is a leader and every healthy server serves the API. Returns the servers that do."""
    import ray

    begun = time.monotonic()
    problems: dict[str, str] = {}
    failing_since, deadline = math.inf, begun + READY_SECONDS
    while time.monotonic() < deadline:
        responses: dict[str, Status] = {}
        for name in servers:
            try:
                responses[name] = call_actor(name, PING, None)
                problems[name] = responses[name]["trouble"]
            except ray.exceptions.GetTimeoutError:
                deadline = min(time.monotonic() + READY_SECONDS, begun + LOADING_SECONDS)
                problems[name] = "it does not respond yet"
                progress(f"{name} is still starting")
            except (ray.exceptions.RayError, ValueError) as error:
                problems[name] = last_line(error)
        errors = [f"{name}: {problem}" for name, problem in problems.items() if problem]
        is_complete = len(responses) == len(servers) or time.monotonic() > begun + UNREACHABLE_SECONDS
        serving = tuple(name for name, response in responses.items() if response["is_open"])
        is_open = serving and all(response["is_open"] or response["trouble"] for response in responses.values())
        if is_complete and is_open and any(response["leader"] for response in responses.values()):
            for line in errors:
                progress(line)
            return serving
        if len([name for name in responses if responses[name]["trouble"]]) <= len(servers) // 2:
            failing_since = math.inf
        elif (failing_since := min(failing_since, time.monotonic())) < time.monotonic() - ERROR_SECONDS:
            raise UserError("\n".join(errors))
        time.sleep(POLL_SECONDS)
    reason = "; ".join(f"{name}: {problem}" for name, problem in problems.items() if problem)
    raise SystemFailure(
        f"no leader was elected in {time.monotonic() - begun:.0f} s "
        f"({reason or f'{len(servers)} server(s) are running'}): a quorum of the servers' hosts must have joined Ray"
    )
