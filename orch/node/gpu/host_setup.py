"""The host's own GPU set-up, which a Ray task inherits: the driver's libraries, NCCL's variables, and their files."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.interfaces import DeviceReservation, Mount

LIBRARY_PATH: Final = "LD_LIBRARY_PATH"
LIBRARIES: Final = ("libcuda.so.1", "libnvidia-ml.so.1", "libnccl-net*.so*", "libnccl-tuner*.so*", "librccl-net*.so*")
"""The driver and NCCL's plugins. Other directories of the path would take the place of a job's own CUDA packages."""
SYSTEM_DIRECTORIES: Final = ("/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr")
"""Every task that runs the host's programs sees these."""
NETWORK_VARIABLES: Final = ("NCCL_SOCKET_IFNAME", "NCCL_COMM_ID")
_WRITTEN: Final = re.compile(r"NCCL_DEBUG_FILE|NCCL_\w+_DUMP_FILE")


def host_setup(environment: Mapping[str, str], *, has_host_network: bool, root: Path = Path("/")) -> DeviceReservation:
    """What a task with a GPU gets of the agent's `environment`. The mounts are for an isolated task."""
    env = {name: value for name, value in environment.items() if name.startswith("NCCL_")}
    if "NCCL_CONF_FILE" not in env and environment.get("HOME"):  # NCCL reads this file, but a task has another home
        env = _settings_in(root, f"{environment['HOME']}/.nccl.conf") | env
    if not has_host_network:  # the host's interfaces do not exist there
        env = {name: value for name, value in env.items() if name not in NETWORK_VARIABLES}
    searched = dict.fromkeys(filter(os.path.isabs, environment.get(LIBRARY_PATH, "").split(os.pathsep)))
    directories = [path for path in searched if _has_library(root / path.lstrip("/"))]
    settings = {**_configured(root, env.get("NCCL_CONF_FILE", "")), **env}
    named = (value for name, value in settings.items() if value.startswith("/") and not _WRITTEN.fullmatch(name))
    files = [path for path in named if os.path.isfile(root / path.lstrip("/"))]  # noqa: PTH113  # it never raises
    if directories:
        env[LIBRARY_PATH] = os.pathsep.join(directories)
    return DeviceReservation(env=env, mounts=tuple(_mounts(root, (*directories, *files))))


def is_system_path(path: str) -> bool:
    return any(map(Path(path).is_relative_to, SYSTEM_DIRECTORIES))


def _has_library(directory: Path) -> bool:
    with suppress(OSError):
        return any(next(directory.glob(pattern), None) for pattern in LIBRARIES)
    return False


def _configured(root: Path, own_file: str) -> dict[str, str]:
    """The settings of NCCL's files. The file that `NCCL_CONF_FILE` names goes first."""
    return _settings_in(root, "/etc/nccl.conf") | _settings_in(root, own_file)


def _settings_in(root: Path, path: str) -> dict[str, str]:
    """Empty if the path names no readable file."""
    with suppress(OSError):
        text = (root / path.lstrip("/")).read_text("utf-8", errors="replace")
        return dict(re.findall(r"^(NCCL_\w+)=([^\0\n]*)", text, re.MULTILINE))
    return {}


def _mounts(root: Path, paths: Iterable[str]) -> Iterator[Mount]:
    """A link in a system directory is visible already, but its target may not be."""
    for path in paths:
        source = (root / path.lstrip("/")).resolve()
        target = f"/{os.path.relpath(source, root)}" if is_system_path(path) else os.path.normpath(path)
        if not is_system_path(target):
            yield Mount(host_path=str(source), task_path=target, read_only=True)
