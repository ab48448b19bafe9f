"""The one place where an orch process becomes a Ray driver.

orch's detached actors belong to the driver's Ray job, and outlive the driver. Whatever `ray.init` takes from the
driver's surroundings would thus reach every host, and every later restart of an actor:

| Source | `ray.init` would |
|---|---|
| `uv run` among the process's ancestors | upload the working directory, and start each worker through uv in that copy |
| `RAY_RUNTIME_ENV_HOOK` | let the hook choose the runtime environment |
| the job configuration of `ray job submit` | adopt that job's runtime environment and metadata |
| `RAY_LOGGING_CONFIG_ENCODING` | replace the log handlers of the driver and its workers |
| the working directory and the script's directory | put both first on each worker's `sys.path` |

All of these are off during the call only, so a program's own `ray.init` keeps Ray's behaviour.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from orch.common.rpc import ray_internals
from orch.common.rpc.transport import RAY_NAMESPACE
from orch.model.errors import UserError

JOB_VARIABLES: Final = ("RAY_RUNTIME_ENV_HOOK", "RAY_JOB_CONFIG_JSON_ENV_VAR")
JOB_CONSTANTS: Final = {"RAY_ENABLE_UV_RUN_RUNTIME_ENV": False, "RAY_LOGGING_CONFIG_ENCODING": None}
"""Ray reads these variables when it is imported, which the user's program may already have done."""
MATCH_LEVEL: Final = "RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL"
IMPORT_ROOT: Final = Path(__file__).resolve().parents[2]
"""If this process has found orch in its working directory, as in a checkout, its workers need that directory too."""


def join_ray(address: str, **options: Any) -> None:
    """Join the Ray cluster at the address, or start one for "local". `options` are further arguments of `ray.init`.

    Raises: UserError, and Ray's errors.
    """
    import ray

    check_not_joined()
    variables = {**dict.fromkeys(JOB_VARIABLES), MATCH_LEVEL: os.environ.get(MATCH_LEVEL, "minor")}
    with environment(variables), ray_internals.constants(JOB_CONSTANTS):
        ray.init(
            address=address,
            namespace=RAY_NAMESPACE,
            job_config=ray_internals.job_config(only_path=IMPORT_ROOT),
            log_to_driver=False,
            configure_logging=False,
            **options,
        )


def check_not_joined() -> None:
    """A process has one connection to Ray, and orch leaves a program's own connection alone. Raises: UserError."""
    ray = sys.modules.get("ray")
    if ray is not None and ray.is_initialized():
        raise UserError("this process has already joined a Ray cluster: call `ray.shutdown()`, or use another process")


@contextmanager
def environment(variables: Mapping[str, str | None]) -> Iterator[None]:
    """Set environment variables of this process for the duration of the context. None removes a variable."""
    before = {name: os.environ.get(name) for name in variables}
    _set_variables(variables)
    try:
        yield
    finally:
        _set_variables(before)


def _set_variables(variables: Mapping[str, str | None]) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
