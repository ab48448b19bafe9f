"""Dynamic host volumes: directories that are created at run time and outlive the allocations that use them."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, final

from msgspec.structs import replace

from orch.common.interfaces import NodeStore, Write
from orch.common.limits.deadlines import PathHangs, probe, within_deadline
from orch.model.errors import Conflict, OrchError, UserError
from orch.model.lang.quoting import quoted
from orch.model.options.node import VOLUME_PLUGIN_DIR
from orch.model.volumes.volume import ClientHostVolume
from orch.node.fs.confined import Confined
from orch.node.fs.volume_plugins import HostVolumeRequest, VolumePlugins

PLUGIN: Final = "mkdir"
PARAMETERS: Final = ("mode", "uid", "gid")
MAX_MODE: Final = 0o177777
"""A mode as `stat` reports it may include the file's type, which chmod ignores."""
MAX_ID: Final = 2**32 - 1


def parameter_problem(plugin: str, parameters: Iterable[str]) -> str:
    """Names the parameters that the plugin does not know; empty if there are none, or if only the plugin can tell."""
    unknown = ", ".join(quoted(name) for name in parameters if name not in PARAMETERS)
    if plugin != PLUGIN or not unknown:
        return ""
    return f"The plugin {PLUGIN} does not know {unknown}: its parameters are {', '.join(PARAMETERS)}"


@final
class HostVolumes:
    """This host's dynamic volumes. They are stored in the node's database."""

    def __init__(self, directory: Path, store: NodeStore, plugin_dir: str = VOLUME_PLUGIN_DIR.default) -> None:
        self._directory = directory
        self._store = store
        self._changed = threading.Condition()
        self._busy: dict[str, str] = {}
        """The names of the volumes that are being changed, by ID. A slow volume delays no other volume."""
        self._plugins = VolumePlugins(plugin_dir, directory)
        self._known = store.read("host_volume", ClientHostVolume)
        self._made = store.read("volume_wish", HostVolumeRequest)

    def attributes(self) -> dict[str, str]:
        """Node attributes that list the available volume plugins."""
        versions = {**self._plugins.versions(), PLUGIN: "1.0.0"}
        return {f"plugins.host_volume.{name}.version": version for name, version in versions.items()}

    def by_name(self) -> Mapping[str, ClientHostVolume]:
        """The host volumes that tasks can mount, by name."""
        return {volume.name: volume for volume in self._known.values()}

    def create(self, request: HostVolumeRequest) -> str:
        """Create a volume and return its path. Idempotent.

        The plugin `mkdir` creates a directory, with the parameters `mode` (octal), `uid` and `gid`; other plugins are
        programs. Raises: UserError, Conflict, OrchError.
        """
        with self._changing(request.id, request.name):
            self._check_name(request.id, request.name)
            if request.plugin == PLUGIN:
                path = self._make_directory(request)
            elif request.plugin in self._plugins.versions():
                path = self._have_made(request)
            else:
                known = ", ".join((PLUGIN, *self._plugins.versions()))
                raise UserError(f'this host has no volume plugin "{request.plugin}"; it has {known}')
            self._remember_request(replace(request, path=path))
            self._remember(ClientHostVolume(name=request.name, path=path, id=request.id))
        return path

    @contextmanager
    def _changing(self, volume_id: str, name: str) -> Iterator[None]:
        """One change at a time for each ID and each name."""
        with self._changed:
            self._changed.wait_for(lambda: volume_id not in self._busy and name not in self._busy.values())
            self._busy[volume_id] = name
        try:
            yield
        except PathHangs as error:
            raise OrchError(f'cannot change the volume "{name}": {error}') from None
        finally:
            with self._changed:
                del self._busy[volume_id]
                self._changed.notify_all()

    def _have_made(self, request: HostVolumeRequest) -> str:
        """Run a plugin. The request is stored first, so a volume that a crash left half created can be deleted."""
        if request.id in self._known:
            return self._plugins.create(request)
        self._remember_request(request)
        try:
            return self._plugins.create(request)
        except OrchError:
            with suppress(OrchError):  # deletion is retried when the servers remove the volume
                self._remove(request.id)
            raise

    def _make_directory(self, request: HostVolumeRequest) -> str:
        try:
            mode = int(request.parameters.get("mode", "0700"), 8)
            owner = int(request.parameters.get("uid", "-1")), int(request.parameters.get("gid", "-1"))
        except ValueError as error:
            raise UserError(f"mode must be octal, uid and gid must be numbers: {error}") from error
        if not 0 <= mode <= MAX_MODE or not all(-1 <= number <= MAX_ID for number in owner):
            raise UserError(f"mode must be from 0 to 7777, and uid and gid from 0 to {MAX_ID}")
        path = self._directory / request.id
        try:
            probe(path)
            path.mkdir(parents=True, exist_ok=True)
            self._directory.chmod(0o711)
            path.chmod(mode)
            if sys.platform != "win32":
                os.chown(path, *owner)
            elif owner != (-1, -1):
                raise UserError("uid and gid cannot be set on Windows; remove these parameters")
        except OSError as error:
            raise OrchError(f"cannot create the directory {path}: {error.strerror}") from error
        return str(path)

    def register(self, volume_id: str, name: str, path: str) -> None:
        """Offer an existing directory as a volume. Raises: UserError, Conflict."""
        with self._changing(volume_id, name):
            self._check_name(volume_id, name)
            if not within_deadline(path, Path(path).is_dir):
                raise UserError(f"cannot use {path} as a volume: it is not a directory on this host")
            self._remember(ClientHostVolume(name=name, path=path, id=volume_id))

    def delete(self, volume_id: str) -> None:
        """Deregister a volume, and delete its data if it was created here. Idempotent. Raises: OrchError."""
        known = self._known.get(volume_id)
        with self._changing(volume_id, known.name if known else volume_id):
            self._remove(volume_id)

    def _remove(self, volume_id: str) -> None:
        volume, made = self._known.get(volume_id), self._made.get(volume_id)
        if made is not None and made.plugin != PLUGIN:
            self._plugins.delete(made)
        elif volume is not None and Path(volume.path) == self._directory / volume_id:
            probe(volume.path)
            Confined(self._directory).remove(volume_id)
        self._store.put(Write("host_volume", volume_id, None), Write("volume_wish", volume_id, None))
        with self._changed:
            self._known = {key: other for key, other in self._known.items() if key != volume_id}
            self._made = {key: other for key, other in self._made.items() if key != volume_id}

    def _check_name(self, volume_id: str, name: str) -> None:
        if any(other.name == name and other.id != volume_id for other in self._known.values()):
            raise Conflict("this node already has a volume of that name: choose another name")

    def _remember(self, volume: ClientHostVolume) -> None:
        self._store.put(Write("host_volume", volume.id, volume))
        with self._changed:
            self._known = {**self._known, volume.id: volume}

    def _remember_request(self, request: HostVolumeRequest) -> None:
        self._store.put(Write("volume_wish", request.id, request))
        with self._changed:
            self._made = {**self._made, request.id: request}
