"""Makes the config of a Hydra job mean on a node what it means in the caller: its paths and its variables."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from hydra.core.hydra_config import HydraConfig
from omegaconf import DictConfig, ListConfig, OmegaConf, flag_override

from orch.task.calls.import_reads import describes_process

_VARIABLE: Final = re.compile(r"""\$\{\s*oc\.env\s*:[\s'"]*(\w+)""")


def sweep_directory(config: DictConfig) -> Path:
    """The job's `hydra.sweep.dir`, which may depend on the job's own values and choices."""
    current = HydraConfig.instance()
    earlier, own = current.cfg, copy.deepcopy(config)
    try:
        current.set_config(own)
        return Path(own.hydra.sweep.dir).resolve()
    finally:
        current.cfg = earlier


def variables_read(configs: Iterable[DictConfig]) -> list[str]:
    """The caller's variables that the configs read with `oc.env`, without those that describe the machine."""
    names = {name for config in configs for name in _VARIABLE.findall(repr(OmegaConf.to_container(config)))}
    return sorted(name for name in names if name in os.environ and not describes_process(name))


def place_in(project: Path, value: object) -> str | None:
    """What follows the project's directory in an absolute path, as in `/data/`. None for any other value."""
    if not isinstance(value, str | Path):
        return None
    text = Path(value).as_posix() if isinstance(value, Path) else value.replace(os.sep, "/")
    for name in _names_of(project):
        if text == name or text.startswith(f"{name}/"):
            return text.removeprefix(name)
    return None


def _names_of(project: Path) -> list[str]:
    """A shell's `$PWD` keeps the symbolic links through which the user has come."""
    typed = Path(os.environ.get("PWD", project))
    is_other_name = typed != project and typed.is_absolute() and typed.resolve() == project
    return [project.as_posix(), *[typed.as_posix()] * is_other_name]


def move_paths(config: DictConfig, project: Path) -> None:
    """Let each absolute path into the project lead to the job's copy, as after `data=$PWD/train.csv`."""
    values = OmegaConf.to_container(config)
    assert isinstance(values, dict)
    del values["hydra"]
    _move_paths(config, values, project)


def _move_paths(node: DictConfig | ListConfig, values: dict[Any, Any] | list[Any], project: Path) -> None:
    """`values` is the node without resolved interpolations."""
    entries: Iterable[tuple[Any, object]] = values.items() if isinstance(values, dict) else enumerate(values)
    for key, value in entries:
        if isinstance(value, dict | list):
            _move_paths(node[key], value, project)
        elif (place := place_in(project, value)) is not None:
            with flag_override(node, "readonly", False):
                node[key] = "${hydra:runtime.cwd}" + place
