"""Loads the driver and device plugins of a directory."""

# ruff: noqa: E402

from __future__ import annotations

import json
import logging
import os
import sys
from collections.abc import Container, Mapping, Sequence
from pathlib import Path
from typing import Final

assert sys.platform == "linux"


from orch.drivers.plugin import schema
from orch.drivers.plugin.device import PluginDevice
from orch.drivers.plugin.driver import PluginDriver
from orch.drivers.plugin.process import PluginProcess
from orch.drivers.schema import Written, merged
from orch.model.errors import DriverError, OrchError
from orch.model.lang.hcl import Diagnostics, Scope, parse_hcl
from orch.model.spec.files.free_maps import read_free
from orch.node.processes.executor import Supervisors
from orch.task.user_text import NotText, decode_text

log: Final = logging.getLogger("orch.drivers")


def load_plugins(
    directory: Path, supervisors: Supervisors, output: Path, options: Mapping[str, str] | None = None
) -> tuple[tuple[PluginDriver, ...], tuple[PluginDevice, ...]]:
    """Start each program of `directory`. A plugin that does not work is logged and skipped.

    A plugin's settings come from the node option `plugin.NAME` (JSON with `args` and `config`), or else from a
    `plugin "NAME"` block in one of the directory's `.hcl` files.
    """
    drivers: dict[Path, PluginDriver] = {}
    devices = []
    settings = _read_settings(directory) | _given_settings(options or {})
    files = sorted(directory.iterdir()) if directory.is_dir() else ()
    programs = [file for file in files if file.is_file() and os.access(file, os.X_OK)]
    for name in sorted(settings.keys() - {program.name for program in programs}):
        log.warning('the block plugin "%s" names no executable file in %s', name, directory)
    for program in programs:
        args, config = settings.get(program.name, ((), {}))
        process = PluginProcess(supervisors, program, output / program.name, args)
        try:
            info = process.call(schema.BASE, "PluginInfo", schema.make("Nothing"), "PluginInfo")
            if info.type == schema.DRIVER_TYPE:
                drivers[program] = PluginDriver(supervisors, process, config)
            elif info.type == schema.DEVICE_TYPE:
                devices.append(PluginDevice(process, config))
            else:
                raise DriverError(f"the plugin has the type {info.type}, and orch loads only drivers and devices")
        except OrchError as error:
            log.error("the plugin %s is skipped: %s", program, error)
            process.close(stop=True)
    return _without_namesakes(drivers, settings), tuple(devices)


def _without_namesakes(drivers: Mapping[Path, PluginDriver], configured: Container[str]) -> tuple[PluginDriver, ...]:
    """One program for each driver: the last that has a `plugin` block, or else the last.

    A copy such as `NAME.bak` has no block, and would run the driver with its default policy.
    """
    ranked = sorted(drivers, key=lambda program: (program.name in configured, program))
    chosen = {drivers[program].name: program for program in ranked}
    for program, driver in drivers.items():
        if (other := chosen[driver.name]) != program:
            log.error("the plugin %s is skipped: %s provides the driver %s too", program, other, driver.name)
            driver.shut_down()
    return tuple(drivers[program] for program in chosen.values())


def _given_settings(options: Mapping[str, str]) -> dict[str, tuple[Sequence[str], Written]]:
    """The `args` and `config` of the node options `plugin.NAME`, by executable name."""
    given = {name: json.loads(text) for name, text in options.items() if name.startswith("plugin.") and text}
    return {
        name.removeprefix("plugin."): (one.get("args") or (), merged(one.get("config"))) for name, one in given.items()
    }


def _read_settings(directory: Path) -> dict[str, tuple[Sequence[str], Written]]:
    """Each plugin's `args` and `config`, by executable name."""
    settings: dict[str, tuple[Sequence[str], Written]] = {}
    for path in sorted(directory.glob("*.hcl")):
        try:
            text = decode_text(path.read_bytes(), path)
        except NotText as error:
            log.error("%s", error)
            continue
        body, problems = parse_hcl(text.encode(), str(path))
        found = Diagnostics()
        found.add(*problems)
        for block in body.blocks:
            if block.type == "plugin" and block.labels:
                values = {"args": (), **read_free(block.body, Scope(names={}), into=found)}
                settings[block.labels[0]] = values["args"], merged(values.get("config"))
        for problem in found.freeze():
            log.error("%s: %s: %s", problem.subject or path, problem.summary, problem.detail)
    return settings
