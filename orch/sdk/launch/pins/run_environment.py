"""The Python and the packages of a run, decided at submission."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, final

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.pins import conda, poetry, python
from orch.sdk.launch.pins.packages import PYLOCKS, UNREAD_LOCKS, packages_of
from orch.sdk.launch.pins.python import PythonPin
from orch.task.packages.interpreters import downloads_allowed
from orch.task.packages.pins import PythonRequest
from orch.task.packages.versions import allows, is_specifier, shown
from orch.task.plan import Plan

log: Final = logging.getLogger("orch.sdk")
_MANAGERS: Final = ("uv", "uvx", "poetry", "conda", "mamba", "micromamba", "pixi", "pdm", "pipenv")
"""Commands that read a project's pins themselves."""


@final
class RunEnvironment:
    def __init__(
        self, root: Path, settings: RunSettings, plan: Plan, env: Mapping[str, str], *, uploads_directory: bool
    ) -> None:
        """Reads only local files. Raises: BadRequest."""
        self._settings = settings
        self._env = env
        script = root / plan["script"][1] if "script" in plan else None
        self.packages = packages_of(root, settings, script, self._env, plan.get("directory", ""))
        self.constraints: list[Mapping[str, str]] = []
        self._warnings = self.packages.warnings
        reads_directory = uploads_directory and plan.get("command", [""])[0] not in _MANAGERS
        pins = self._python_pins() if reads_directory else []
        self._request = self._function_request(pins) if "calls" in plan else self._program_request(pins)
        if reads_directory:
            self._name_unused_locks()

    def plan(self, client: Client) -> Plan:
        """The plan's part about the environment. Logs the warnings. Raises: BadRequest if no node can run the plan."""
        packages = self.packages
        if self._request is not None:
            packages.pins["python"] = self._placed(client, self._request)
        for warning in self._warnings:
            log.warning("Warning: %s", warning)
        return {
            "pip": packages.pip,
            "requirements": packages.requirements,
            "project": packages.project,
            "pins": packages.pins,
        }

    def _placed(self, client: Client, request: PythonRequest) -> PythonRequest:
        if self._settings.get("image"):
            return {**request, "in_image": True}
        if self._settings.get("regions"):
            return request
        nodes = python.offers(client, request, self._settings.get("node_pool"))
        if not nodes:  # nodes may yet be launched
            return request
        placement = python.place(request, nodes, may_download=downloads_allowed(self._env))
        if placement.warning:
            self._warnings.append(placement.warning)
        if placement.constraint:
            self.constraints.append(placement.constraint)
        return placement.request

    def _python_pins(self) -> list[PythonPin]:
        """The pins of the directory, most specific first."""
        pins = [self.packages.python, self._read(python.version_file)]
        if not self.packages.project:
            pins.append(self._read(python.project_range))
        return [pin for pin in pins if pin and self._is_valid(pin)]

    def _read(self, reader: Callable[[Path], PythonPin | None]) -> PythonPin | None:
        try:
            return reader(self.packages.directory or self.packages.root)
        except BadRequest as error:
            self._warnings.append(f"{error}; the run ignores the file")
            return None

    def _is_valid(self, pin: PythonPin) -> bool:
        if not is_specifier(pin.specifier):
            self._warnings.append(f"the run ignores the Python version {pin.specifier!r} of {pin.source}")
        return is_specifier(pin.specifier)

    def _required(self) -> PythonPin | None:
        """uv installs a project only for a Python that the project supports."""
        pin = self._read(python.project_range) if self.packages.project else None
        return pin if pin and is_specifier(pin.specifier) else None

    def _explicit(self) -> PythonPin | None:
        version = self._settings.get("python")
        if version is None:
            return None
        if not isinstance(version, str) or not python.specifier_of(version):
            raise BadRequest(f'python is a version as text, such as "3.12" or ">=3.12", not {version!r}')
        return PythonPin(python.specifier_of(version), "the run")

    def _program_request(self, pins: list[PythonPin]) -> PythonRequest | None:
        required = self._required()
        if explicit := self._explicit():
            _check_fit(explicit, required)
            return python.preferring([], explicit, may_switch=True)
        for pin in [pin for pin in pins if required and not _overlap(pin, required)]:
            self._warnings.append(f"the run ignores {pin.source}, whose Python the project does not support")
            pins.remove(pin)
        if not pins and not required:
            return None
        may_switch = self.packages.directory is not None or self.packages.python is not None
        return python.preferring(pins[:1], required, may_switch=may_switch)

    def _function_request(self, pins: list[PythonPin]) -> PythonRequest | None:
        caller = python.caller_pin()
        _check_fit(caller, self._explicit())
        _check_fit(caller, self._required())
        for pin in pins[:1]:
            if not _overlap(caller, pin):
                self._warnings.append(
                    f"{pin.source} asks for Python {shown(pin.specifier)}, but a function runs in its caller's "
                    f"Python, {shown(caller.specifier)}"
                )
        if self._settings.get("image"):
            return None
        return python.preferring([], self._explicit() or caller, may_switch=True)

    def _name_unused_locks(self) -> None:
        packages = self.packages
        is_declared = packages.directory or packages.python or packages.requirements or "inline" in packages.pins
        if is_declared or self._settings.get("image") or self._settings.get("requirements"):
            return
        options = {"uv.lock": "-project .", poetry.LOCK: "-project ."}
        files = [*conda.FILES, *sorted(path.name for path in packages.root.glob(PYLOCKS))]
        options.update({name: f"-requirements {name}" for name in files})
        advice = {name: f"`{option}` installs them" for name, option in options.items()} | UNREAD_LOCKS
        if name := next((name for name in advice if (packages.root / name).is_file()), ""):
            self._warnings.append(f"the run uses the node's packages, not those of {name}; {advice[name]}")


def _overlap(first: PythonPin, second: PythonPin) -> bool:
    """Whether some release of Python 3 meets both pins."""
    minors = (f"3.{minor}" for minor in range(40))
    versions = (f"{minor}.{patch}" for minor in minors for patch in range(30))
    return any(allows(first.specifier, version) and allows(second.specifier, version) for version in versions)


def _check_fit(pin: PythonPin, required: PythonPin | None) -> None:
    if required and not _overlap(pin, required):
        raise BadRequest(
            f"{pin.source} needs Python {shown(pin.specifier)}, but {required.source} asks for "
            f"{shown(required.specifier)}: use a version that meets both"
        )
