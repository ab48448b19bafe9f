"""The Python API: submit jobs and follow them, from a program or a notebook.

Functions of `orch` use the cluster that `orch.connect` named last. Without one they use the cluster of the environment
(`ORCH_ADDR`, `NOMAD_ADDR`), of the current context, of the Ray cluster that this program has joined, or on this
machine. Each blocking method has a twin for `async` programs, with the suffix `_async`.

- `cluster.py`    connects and submits job files; `runs.py` submits a run of any kind, and `repeats.py` repeats one
- `connection.py` finds the cluster, and remembers the cluster that was named last
- `jobs/`         a submitted job of any kind
- `script/`, `function/`, `array/`, `kept_worker/`, `endpoint/`: what is particular to each kind of run
- `libraries/`  joblib's backend and Hydra's launcher
- `data/`         named data
- `launch/`       turns a function, script or command into a job and an upload
- `client/`       the client of the HTTP API, which the CLI uses too

`lint-imports` checks this order, from the top: `cluster.py`, `jobs/handle.py`, `launch/`, then `client/` and
`jobfiles.py`.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from orch.sdk.cluster import Cluster, connect, job, submit, submit_async
    from orch.sdk.jobs.handle import JobHandle

__all__ = ["Cluster", "JobHandle", "connect", "job", "submit", "submit_async"]

_HOMES: Final = {**dict.fromkeys(__all__, "cluster"), "JobHandle": "jobs.handle"}


def __getattr__(name: str) -> Any:
    """A call that imports a module with an `@orch.function` imports this package too, but needs no client."""
    if name not in _HOMES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_HOMES[name]}"), name)
