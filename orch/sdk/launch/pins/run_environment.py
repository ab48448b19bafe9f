"""The Python and the packages of a run, decided at submission."""

from __future__ import annotations

import logging
from collections.abc import Mapping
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
        self.warnings: list[str] = []
        reads_directory = uploads_directory and plan.get("command", [""])[0] not in _MANAGERS
        self._request = self._python_request(is_function="calls" in plan, reads_directory=reads_directory)
        if reads_directory:
            self._name_unused_locks()

    def plan(self, client: Client) -> Plan:
        """The plan's part about the environment. Logs the warnings. Raises: BadRequest if no node can run the plan."""
        packages = self.packages
        if self._request is not None:
            packages.pins["python"] = self._placed(client, self._request)
        for warning in self.warnings:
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
        if constraint := python.constraint(request, nodes, may_download=downloads_allowed(self._env)):
            self.constraints.append(constraint)
        return request

    def _python_request(self, *, is_function: bool, reads_directory: bool) -> PythonRequest | None:
        """The run's own choice replaces the directory's pin, but must suit what is installed."""
        packages, explicit = self.packages, self._explicit()
        pins = [python.caller_pin() if is_function else None, explicit]
        if "conda" in packages.pins:
            for pin in filter(None, pins):
                conda.require_python(pin, into=packages.pins["conda"])
            return None
        directory = packages.directory or packages.root
        if packages.python:  # uv runs a script without regard to the project around it
            pins.append(None if explicit else packages.python)
        elif reads_directory and not explicit:
            pins += [python.version_file(directory), python.project_range(directory)]
        if packages.project:
            pins.append(python.project_range(directory))
        chosen = list(dict.fromkeys(pin for pin in pins if pin and pin.specifier))
        _check_fit(chosen)
        if not chosen or (is_function and self._settings.get("image")):
            return None
        narrowest = next((pin for pin in chosen if all(_implies(pin, other) for other in chosen)), None)
        needed = [narrowest] if narrowest else chosen
        return {
            "specifier": ",".join(pin.specifier for pin in needed),
            "source": " with ".join(pin.source for pin in needed),
        }

    def _explicit(self) -> PythonPin | None:
        version = self._settings.get("python")
        if version is None:
            return None
        if not isinstance(version, str) or not python.specifier_of(version):
            raise BadRequest(f'python is a version as text, such as "3.12" or ">=3.12", not {version!r}')
        return PythonPin(python.specifier_of(version), "the run")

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
            self.warnings.append(f"the run uses the node's packages, not those of {name}; {advice[name]}")


def _implies(pin: PythonPin, other: PythonPin) -> bool:
    if pin == other:
        return True
    return all(allows(other.specifier, version) for version in python.releases() if allows(pin.specifier, version))


def _check_fit(pins: list[PythonPin]) -> None:
    """Raises: BadRequest unless each pin is valid, and some release of Python meets each two."""
    advice = "use a version that meets both; -python or python= replaces the directory's pin"
    for index, pin in enumerate(pins):
        if not is_specifier(pin.specifier):
            raise BadRequest(
                f"{pin.source} asks for Python {pin.specifier!r}, which is no specifier such as >=3.12: correct the "
                "file, or choose the version with -python or python="
            )
        for earlier in pins[:index]:
            if not any(allows(f"{earlier.specifier},{pin.specifier}", version) for version in python.releases()):
                raise BadRequest(
                    f"{earlier.source} needs Python {shown(earlier.specifier)}, but {pin.source} asks for "
                    f"{shown(pin.specifier)}: {advice}"
                )
