"""Makes the config of a Hydra job mean on a node what it means in the caller: its paths, variables and plugins."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

from hydra.core.config_loader import ConfigLoader
from hydra.core.config_store import ConfigStore
from hydra.core.global_hydra import GlobalHydra
from hydra.core.hydra_config import HydraConfig
from hydra.core.singleton import Singleton
from hydra.types import HydraContext
from omegaconf import DictConfig, ListConfig, OmegaConf, flag_override

from orch.task.calls.import_reads import describes_process

_VARIABLE: Final = re.compile(r"""\$\{\s*oc\.env\s*:[\s'"]*(\w+)""")
_PLUGIN_GROUPS: Final = ("launcher", "sweeper")
"""Their plugins run only in the caller, so a node need not have them."""


def hydra_restorer(context: HydraContext, project: Path) -> Callable[[str], HydraContext]:
    """A function that gives a job's process the caller's Hydra, for the directory of the job's copy of the project.

    The job gets a new config loader, because the caller's has the caller's paths, and has cached configs of plugins.
    """
    state = _singletons_without_plugins()
    loader_class: Callable[..., ConfigLoader] = type(context.config_loader)
    search_path = copy.deepcopy(context.config_loader.get_search_path())
    places = [place_in(project, entry.path.removeprefix("file://")) for entry in search_path.get_path()]
    job_context = copy.copy(context)
    del job_context.config_loader
    global_hydra = getattr(state["instances"].get(GlobalHydra), "hydra", None)
    if global_hydra is not None:
        del global_hydra.config_loader

    def restore_hydra(here: str) -> HydraContext:
        Singleton.set_state(state)
        for entry, place in zip(search_path.get_path(), places, strict=True):
            if place is not None:
                entry.path = f"file://{here}{place}"
        job_context.config_loader = loader_class(search_path)
        if global_hydra is not None:
            global_hydra.config_loader = job_context.config_loader
        return job_context

    return restore_hydra


def _singletons_without_plugins() -> Any:
    """A copy. A node registers the configs of its own plugins, and must not find them registered."""
    state = Singleton.get_state()
    state["instances"].pop(HydraConfig, None)  # the multirun's config, in whose place each job sets its own
    groups = state["instances"][ConfigStore].repo["hydra"]
    for name in _PLUGIN_GROUPS:
        groups[name] = _own_configs(groups[name])
    return state


def _own_configs(group: dict[str, Any]) -> dict[str, Any]:
    """What Hydra itself or the program has stored in a group and in its subgroups."""
    return {
        name: _own_configs(entry) if isinstance(entry, dict) else entry
        for name, entry in group.items()
        if isinstance(entry, dict) or entry.provider in ("hydra", None)
    }


def drop_plugin_classes(config: DictConfig) -> None:
    """Keep only the values of the plugins' structured configs, whose classes a node would have to import."""
    for name in _PLUGIN_GROUPS:
        with flag_override(config.hydra, "readonly", False):
            config.hydra[name] = OmegaConf.to_container(config.hydra[name], enum_to_str=True)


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
    return [project.as_posix(), typed.as_posix()] if is_other_name else [project.as_posix()]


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
