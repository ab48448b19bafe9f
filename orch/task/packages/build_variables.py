"""The variables that an installer sees. Any of them may change what a package's build produces."""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path

BUILT_WITH = ".built-with"
"""In an environment with a package that was built from source: the `digest` of the variables of that build."""
_PREFIXES_OF_TASK = ("NOMAD_", "ORCH_", "SLURM_", "PET_")
_NAMES_OF_TASK = frozenset({
    "RANK", "NODE_RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT",
    "JAX_COORDINATOR_ADDRESS", "HOSTNAME", "PWD", "OLDPWD", "VIRTUAL_ENV", "VAULT_TOKEN", "CONSUL_TOKEN",
    "CONSUL_HTTP_TOKEN",
})  # fmt: skip
_OF_DOWNLOADS = re.compile(
    r"(?i:(https?|all|no)_proxy)|NETRC|SSL_(CERT_(FILE|DIR)|CLIENT_CERT)|\w+_CA_BUNDLE|POETRY_.*"
)
"""Besides their own `PIP_*` and `UV_*`, these decide what the installers can reach. A closed index is skipped."""


def visible() -> dict[str, str]:
    """The run's variables, without those that tell one task from another."""
    return {
        name: value
        for name, value in os.environ.items()
        if name not in _NAMES_OF_TASK and not name.startswith(_PREFIXES_OF_TASK)
    }


def digest() -> str:
    """Equal for tasks whose `visible` variables differ only in the task's own directory."""
    return _digest_of(visible())


def download_digest() -> str:
    """Of what decides which wheels an installer gets, apart from the project's files and the installer's variables."""
    settings = {name: value for name, value in visible().items() if _OF_DOWNLOADS.fullmatch(name)}
    home = os.environ.get("HOME", "/")
    directories = [os.environ.get("XDG_CONFIG_HOME") or f"{home}/.config", "/etc"]
    directories += (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(os.pathsep)
    files = [os.environ.get("NETRC") or f"{home}/.netrc", *(f"{directory}/uv/uv.toml" for directory in directories)]
    for number, path in enumerate(map(Path, files)):
        if path.is_file() and os.access(path, os.R_OK):
            settings[str(number)] = hashlib.sha256(path.read_bytes()).hexdigest()
    return _digest_of(settings)


def _digest_of(variables: Mapping[str, str]) -> str:
    local = os.environ.get("NOMAD_TASK_DIR", "")
    for directory in (local, local.rpartition("/")[0]):
        if directory:
            variables = {name: value.replace(directory, "\0") for name, value in variables.items()}
    return hashlib.sha256(json.dumps(variables, sort_keys=True).encode()).hexdigest()[:24]
