"""Runs functions on the hosts of the Ray cluster, and names each host's directories.

A function, its arguments and its result travel as pickles, which name their modules. During an upgrade the other host
may run the previous release; `formats/module_names.py` has that release's names for the modules.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from typing import Any, Final

from orch.actors.supervisor import Host
from orch.common.rpc.host_resource import PIN
from orch.formats.module_names import ON_PREVIOUS_HOSTS
from orch.model.errors import OrchError, SystemFailure, Timeout, error_named

CALL_SECONDS: Final = 120.0
"""How long a host has to start a worker and complete a short call."""
PROBE_SECONDS: Final = 5.0
"""How long a call is pending before its host is probed, and the timeout of a probe."""
MISSED_PROBES: Final = 3
"""Consecutive failed probes after which a host counts as unreachable. Ray may list a vanished host for 15 minutes."""
PARALLEL_PROBES: Final = 64

HostCall = tuple[Host, Callable[..., Any], tuple[Any, ...]]
_IS_LOCAL: Final = ContextVar("host calls are local", default=False)


def node_dir(data_dir: str, host: Host) -> str:
    """The directory of the node agent on a host."""
    return str(Path(data_dir) / f"node-{host.label}")


def server_dir(data_dir: str, host: Host) -> str:
    """The directory of the server on a host."""
    return str(Path(data_dir) / f"server-{host.label}")


@contextmanager
def in_this_process() -> Iterator[None]:
    """Run host calls directly, which saves starting Ray workers. Only for a process that started its Ray's one host."""
    token = _IS_LOCAL.set(True)
    try:
        yield
    finally:
        _IS_LOCAL.reset(token)


def on_hosts(calls: list[HostCall]) -> list[Any]:
    """Run functions on their hosts in parallel and return the results. Raises: the first call's OrchError."""
    results = try_on_hosts(calls, timeout=None)
    for result in results:
        if isinstance(result, OrchError):
            raise result
    return results


def try_on_hosts(
    calls: Sequence[HostCall], *, timeout: float | None = CALL_SECONDS, needs_orch: bool = True
) -> list[Any]:
    """Like `on_hosts`, but the result of a failed call is its OrchError; `Timeout` if the host did not respond.

    Without `needs_orch`, a function also runs on a host that cannot import orch, and must report that itself.
    """
    if _IS_LOCAL.get():
        return [_call_here(*call) for call in calls]
    import ray
    from ray import cloudpickle

    remote = _remote_call()
    pickled: Callable[[object], bytes] = cloudpickle.dumps
    pending = [remote.options(num_cpus=0, **_pinned(host)).remote(pickled(call), needs_orch) for host, *call in calls]
    failures = _wait({reference: call[0] for call, reference in zip(calls, pending, strict=True)}, timeout)
    results: list[Any] = []
    for (host, _, _), reference in zip(calls, pending, strict=True):
        if reference in failures:
            ray.cancel(reference)
            results.append(Timeout(f"host {host.label} {failures[reference]}"))
            continue
        try:
            kind, result = ray.get(reference)
            results.append(error_named(kind, result) if kind else result)
        except ray.exceptions.RayTaskError as error:
            results.append(SystemFailure(f"host {host.label}: {last_line(error)}"))
        except ray.exceptions.RayError as error:
            results.append(Timeout(f"host {host.label} is unreachable: {last_line(error)}"))
    return results


def _wait(hosts: Mapping[Any, Host], timeout: float | None) -> dict[Any, str]:
    """Wait for calls, given by Ray's reference. Returns the reason for each call that was given up."""
    import ray

    pending = list(hosts)
    if timeout is None or not pending:
        return {}  # `ray.get` waits
    deadline = time.monotonic() + timeout
    failures: dict[Any, str] = {}
    misses: dict[Host, int] = {}
    while pending:
        left = max(deadline - time.monotonic(), 0)
        pending = ray.wait(pending, num_returns=len(pending), timeout=min(left, PROBE_SECONDS))[1]
        if not pending or time.monotonic() >= deadline:
            break
        misses = {host: misses.get(host, 0) + 1 for host in _silent_hosts({hosts[call] for call in pending})}
        lost = [call for call in pending if misses.get(hosts[call], 0) >= MISSED_PROBES]
        failures |= dict.fromkeys(lost, "is unreachable: its raylet accepts no connection")
        pending = [call for call in pending if call not in failures]
    return failures | dict.fromkeys(pending, f"did not respond within {timeout:g} s")


def _silent_hosts(hosts: set[Host]) -> set[Host]:
    """The hosts whose raylet accepts no connection. The kernel of a busy host still accepts connections."""
    import ray

    ports = {node["NodeID"]: node["NodeManagerPort"] for node in ray.nodes()}  # type: ignore[no-untyped-call]
    probed = [host for host in hosts if host.run in ports]
    with ThreadPoolExecutor(PARALLEL_PROBES) as threads:
        outcomes = threads.map(lambda host: _accepts((host.address, ports[host.run])), probed)
        return {host for host, accepts in zip(probed, outcomes, strict=True) if not accepts}


def _accepts(address: tuple[str, int]) -> bool:
    try:
        socket.create_connection(address, PROBE_SECONDS).close()
    except OSError:
        return False
    return True


@cache
def _remote_call() -> Any:
    """Wrapped once, because Ray's head keeps every wrapped function."""
    import ray

    def guarded(call: bytes, needs_orch: bool) -> tuple[str, Any]:
        """Nested, so that Ray ships its code: the host may lack orch. Errors travel as a name and a text.

        The call is unpickled last, because a worker with modules of a replaced installation cannot import the others.
        """
        import importlib
        import io
        import pickle

        class Unpickler(pickle.Unpickler):
            def find_class(self, module: str, name: str) -> Any:
                try:
                    return super().find_class(module, name)
                except ModuleNotFoundError:
                    if module not in ON_PREVIOUS_HOSTS:
                        raise
                    return super().find_class(ON_PREVIOUS_HOSTS[module], name)

        importlib.invalidate_caches()  # a worker outlives `pip install`
        try:
            installation = importlib.import_module("orch.common.installation")
        except ImportError:
            if needs_orch:
                raise
        else:
            installation.exit_if_replaced()
        function, arguments = Unpickler(io.BytesIO(call)).load()
        try:
            return "", function(*arguments)
        except Exception as error:
            if type(error).__module__.startswith("orch."):
                return type(error).__name__, str(error)
            raise

    return ray.remote(guarded)


def _call_here(host: Host, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    try:
        return function(*arguments)
    except OrchError as error:
        return error
    except Exception as error:  # reported like a failed Ray task
        return SystemFailure(f"host {host.label}: {type(error).__name__}: {last_line(error)}")


def _pinned(host: Host) -> dict[str, Any]:
    """A call pinned by Ray's node id fails when the host dies; pinned by a resource, it would wait forever."""
    from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

    if host.run:
        return {"scheduling_strategy": NodeAffinitySchedulingStrategy(host.run, soft=False)}
    return {"resources": {host.resource: PIN}}


def last_line(error: BaseException) -> str:
    """The cause in one of Ray's multi-line errors."""
    return (str(error).strip().splitlines() or [type(error).__name__])[-1]
