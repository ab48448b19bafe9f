"""orch: run services, batch, system and periodic jobs on the hosts of a Ray cluster.

    import orch

    job = orch.submit("examples/workers.hcl")       # a path, a dict, or an orch.Job(...)
    job.wait("running", timeout=30)
    for line in job.logs(follow=True):
        print(line)
    job.stop()

`orch.connect("http://server:4646")` names another cluster than the one on this machine. Everything is loaded when it is
first used, so `import orch` costs nothing.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from orch.common.imported_files import SourceRecorder
from orch.formats.module_names import FormerNames

if TYPE_CHECKING:
    from orch.model.errors import BadRequest as BadRequest
    from orch.model.errors import Conflict as Conflict
    from orch.model.errors import Forbidden as Forbidden
    from orch.model.errors import JobFileError as JobFileError
    from orch.model.errors import NoLeader as NoLeader
    from orch.model.errors import NotFound as NotFound
    from orch.model.errors import OrchError as OrchError
    from orch.model.errors import SystemFailure as SystemFailure
    from orch.model.errors import Timeout as Timeout
    from orch.model.errors import Unauthorized as Unauthorized
    from orch.model.errors import Unavailable as Unavailable
    from orch.model.errors import UserError as UserError
    from orch.model.spec.python.builders import Artifact as Artifact
    from orch.model.spec.python.builders import Check as Check
    from orch.model.spec.python.builders import Constraint as Constraint
    from orch.model.spec.python.builders import Device as Device
    from orch.model.spec.python.builders import Driver as Driver
    from orch.model.spec.python.builders import Group as Group
    from orch.model.spec.python.builders import HTTPCheck as HTTPCheck
    from orch.model.spec.python.builders import Job as Job
    from orch.model.spec.python.builders import Port as Port
    from orch.model.spec.python.builders import Service as Service
    from orch.model.spec.python.builders import Task as Task
    from orch.model.spec.python.builders import TCPCheck as TCPCheck
    from orch.model.spec.python.builders import Template as Template
    from orch.model.spec.python.builders import docker as docker
    from orch.model.spec.python.builders import exec as exec
    from orch.model.spec.python.builders import raw_exec as raw_exec
    from orch.sdk import Cluster as Cluster
    from orch.sdk import JobHandle as JobHandle
    from orch.sdk import connect as connect
    from orch.sdk import job as job
    from orch.sdk import submit as submit
    from orch.sdk import submit_async as submit_async
    from orch.sdk.client.async_client import AsyncClient as AsyncClient
    from orch.sdk.client.base import TLS as TLS
    from orch.sdk.client.sync_client import Client as Client
    from orch.sdk.data.current_data import data as data
    from orch.sdk.endpoint.endpoints import EndpointHandle as EndpointHandle
    from orch.sdk.endpoint.endpoints import endpoint as endpoint
    from orch.sdk.endpoint.serving import serve as serve
    from orch.sdk.function.functions import function as function
    from orch.sdk.function.results import RemoteError as RemoteError
    from orch.sdk.kept_worker.executor import Executor as Executor
    from orch.sdk.libraries.joblib_backend import joblib_backend as joblib_backend
    from orch.sdk.runs import run_command as run_command
    from orch.sdk.runs import run_script as run_script
    from orch.task.saving import save_complete as save_complete

sys.meta_path.append(FormerNames)
SourceRecorder.install()

_BUILDERS: Final = (
    "Artifact",
    "Check",
    "Constraint",
    "Device",
    "Driver",
    "Group",
    "HTTPCheck",
    "Job",
    "Port",
    "Service",
    "TCPCheck",
    "Task",
    "Template",
    "docker",
    "exec",
    "raw_exec",
)
"""The names for building jobs in Python."""
_ERRORS: Final = (
    "BadRequest", "Conflict", "Forbidden", "JobFileError", "NoLeader", "NotFound", "OrchError", "SystemFailure",
    "Timeout", "Unauthorized", "Unavailable", "UserError",
)  # fmt: skip
_HOMES: Final = {
    "AsyncClient": "orch.sdk.client.async_client",
    "Client": "orch.sdk.client.sync_client",
    "Cluster": "orch.sdk",
    "JobHandle": "orch.sdk",
    "TLS": "orch.sdk.client.base",
    "connect": "orch.sdk",
    "data": "orch.sdk.data.current_data",
    "EndpointHandle": "orch.sdk.endpoint.endpoints",
    "endpoint": "orch.sdk.endpoint.endpoints",
    "serve": "orch.sdk.endpoint.serving",
    "Executor": "orch.sdk.kept_worker.executor",
    "function": "orch.sdk.function.functions",
    "joblib_backend": "orch.sdk.libraries.joblib_backend",
    "run_command": "orch.sdk.runs",
    "run_script": "orch.sdk.runs",
    "save_complete": "orch.task.saving",
    "RemoteError": "orch.sdk.function.results",
    "job": "orch.sdk",
    "submit": "orch.sdk",
    "submit_async": "orch.sdk",
    **dict.fromkeys(_ERRORS, "orch.model.errors"),
    **dict.fromkeys(_BUILDERS, "orch.model.spec.python.builders"),
}
"""Where each public name lives."""

__all__ = [
    "TLS",
    "Artifact",
    "AsyncClient",
    "BadRequest",
    "Check",
    "Client",
    "Cluster",
    "Conflict",
    "Constraint",
    "Device",
    "Driver",
    "EndpointHandle",
    "Executor",
    "Forbidden",
    "Group",
    "HTTPCheck",
    "Job",
    "JobFileError",
    "JobHandle",
    "NoLeader",
    "NotFound",
    "OrchError",
    "Port",
    "RemoteError",
    "Service",
    "SystemFailure",
    "TCPCheck",
    "Task",
    "Template",
    "Timeout",
    "Unauthorized",
    "Unavailable",
    "UserError",
    "connect",
    "data",
    "docker",
    "endpoint",
    "exec",
    "function",
    "job",
    "joblib_backend",
    "raw_exec",
    "run_command",
    "run_script",
    "save_complete",
    "serve",
    "submit",
    "submit_async",
]


_HABITS = {
    "remote": "@orch.function, and start a call with f.submit(...)",
    "get": "job.result() for the value of a call, or job.results() for a map",
    "init": "orch.connect(ADDRESS), or nothing to use the cluster of ORCH_ADDR or of this machine",
    "cancel": "job.stop()",
}
"""What users of Ray try first."""


def __getattr__(name: str) -> Any:
    if name not in _HOMES:
        advice = f": write {_HABITS[name]}" if name in _HABITS else ""
        raise AttributeError(f"module 'orch' has no attribute {name!r}{advice}")
    value = getattr(import_module(_HOMES[name]), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *_HOMES})
