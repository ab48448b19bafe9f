"""The variables that an installer sees. Any of them may change what a package's build produces."""

from __future__ import annotations

import hashlib
import json
import os

BUILT_WITH = ".built-with"
"""In an environment with a package that was built from source: the `digest` of the variables of that build."""
_PREFIXES_OF_TASK = ("NOMAD_", "ORCH_", "SLURM_", "PET_")
_NAMES_OF_TASK = frozenset({
    "RANK", "NODE_RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT",
    "JAX_COORDINATOR_ADDRESS", "HOSTNAME", "PWD", "OLDPWD", "VIRTUAL_ENV", "VAULT_TOKEN", "CONSUL_TOKEN",
    "CONSUL_HTTP_TOKEN",
})  # fmt: skip


def visible() -> dict[str, str]:
    """The run's variables, without those that tell one task from another."""
    return {
        name: value
        for name, value in os.environ.items()
        if name not in _NAMES_OF_TASK and not name.startswith(_PREFIXES_OF_TASK)
    }


def digest() -> str:
    """Equal for tasks whose `visible` variables differ only in the task's own directory."""
    variables = visible()
    local = os.environ.get("NOMAD_TASK_DIR", "")
    for directory in (local, local.rpartition("/")[0]):
        if directory:
            variables = {name: value.replace(directory, "\0") for name, value in variables.items()}
    return hashlib.sha256(json.dumps(variables, sort_keys=True).encode()).hexdigest()[:24]
