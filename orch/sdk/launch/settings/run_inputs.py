"""The paths and volumes of a run: checked before anything is queued, and turned into parts of its job."""

from __future__ import annotations

import os
import re
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.task.layout import CODE, HOME, LOCAL

VARIABLE_NAME: Final = re.compile(r"\w[\w.-]*", re.ASCII)
"""The names that a reference to a secret can hold."""


def inside(root: Path, given: str | Path, what: str) -> str:
    """A path as a name below the working directory. Raises: BadRequest."""
    path = Path(os.path.normpath(root / given))
    path = path if path.is_relative_to(root) else path.resolve()
    if not path.is_relative_to(root):
        raise BadRequest(f"{what} {given} is outside the working directory {root}, which is what is uploaded")
    return path.relative_to(root).as_posix()


def declared_name(root: Path, given: str | Path, what: str) -> str:
    """As `inside`, for a path at which a node stores or puts files. Raises: BadRequest.

    The node would look in a directory named `~`, while the program uses its home.
    """
    name = inside(root, given, what)
    if "~" in Path(name).parts:
        raise BadRequest(
            f"{what} {given} is in the run's home: use a path in the working directory. "
            "A run without -output also keeps the files of its home"
        )
    return name


def output_name(root: Path, given: str | Path) -> str:
    """A pattern is rejected now, because the run would fail only after its work. Raises: BadRequest."""
    name = declared_name(root, given, "the output")
    if _is_pattern(root, name):
        raise BadRequest(f"the output {given} is a pattern: name each file or a directory, or no output to keep all")
    return name


def _is_pattern(root: Path, name: str) -> bool:
    has_wildcard = re.search(r"[*?[]", name) is not None
    return has_wildcard and not os.path.lexists(root / name) and ("*" in name or any(root.glob(name)))


def is_in_home(given: str | Path) -> bool:
    return Path(given).parts[:1] == ("~",)


def _is_above(root: Path, path: Path) -> bool:
    """Whether a relative path goes up to the parent of the upload, and names something else there."""
    parts = Path(os.path.normpath(path)).parts
    return len(parts) > 1 and parts[0] == ".." and parts[1] not in ("..", root.name)


def scratch_path(root: Path, given: str | Path) -> str:
    """The path from the task directory. Raises: BadRequest."""
    if not os.fspath(given):
        raise BadRequest("a scratch path is empty: name a file or a directory, such as tmp/")
    top, path = (HOME, Path(*Path(given).parts[1:])) if is_in_home(given) else (CODE, Path(given))
    if top == CODE and _is_above(root, path):
        top, path = LOCAL, Path(*Path(os.path.normpath(path)).parts[1:])
    try:
        name = inside(root, path, "the scratch path")
    except BadRequest:
        raise BadRequest(
            f"the scratch path {given} is outside the run's working directory, its parent and the home, "
            "and only those are stored. For the run's home, quote the path, as in '~/tmp'"
        ) from None
    if _is_pattern(root, name):
        raise BadRequest(f"the scratch path {given} is a pattern: name each file, or a directory")
    return top if name == "." else f"{top}/{name}"


class Volume(NamedTuple):
    """A volume of the cluster, and where a task sees it."""

    source: str
    destination: str
    read_only: bool

    @classmethod
    def parse(cls, text: str) -> Volume:
        """Raises: TypeError."""
        found = re.fullmatch(r"([^:/.~][^:]*):(/[^:]+)(?::(ro|rw))?", text)
        if found is None or ".." in PurePosixPath(found[2]).parts:
            raise TypeError(
                f"a volume is NAME:/PATH or NAME:/PATH:ro, such as data:/data, where NAME is a host volume or a CSI "
                f"volume of the cluster, not a local path; got {text!r}"
            )
        return cls(found[1], found[2], found[3] == "ro")


def volume_block(client: Client, namespace: str, volume: Volume) -> dict[str, object]:
    """The group's `volume` block for a host volume or a CSI volume. Raises: NotFound."""
    block: dict[str, object] = {"type": "host", "source": volume.source, "read_only": volume.read_only}
    known: list[str] = []
    is_complete = True
    for kind in ("host", "csi", "static"):
        try:
            names = _volume_names(client, namespace, kind)
        except Forbidden:
            is_complete = False
            continue
        known += names
        if volume.source in names and kind == "csi":
            found = api.get_volume_csi(volume.source, namespace=namespace).send(client)
            modes = [one["AccessMode"] for one in found["RequestedCapabilities"] or ()] or [found["AccessMode"]]
            modes = [one for one in modes if volume.read_only or "reader-only" not in one] or modes
            mode = min(modes, key=lambda one: not one.startswith("multi"))
            return {**block, "type": "csi", "access_mode": mode, "attachment_mode": "file-system"}
        if volume.source in names and kind == "host":
            return {**block, **_host_access(client, namespace, volume)}
        if volume.source in names:
            return block
    if not is_complete:  # a token that cannot list volumes may still mount a host volume
        return block
    from orch.model.lang.hcl.suggest import did_you_mean  # imports all of HCL

    raise NotFound(
        f'no node has a host volume "{volume.source}", and the namespace has no such CSI volume.'
        f"{did_you_mean(volume.source, known)} `orch volume create` makes a volume"
    )


def _host_access(client: Client, namespace: str, volume: Volume) -> dict[str, str]:
    """The access mode to request, if no dynamic host volume of that name offers the default mode."""
    default = "single-node-reader-only" if volume.read_only else "single-node-writer"
    offered: set[str] = set()
    for stub in client.pages("/v1/volumes", type="host", namespace=namespace):
        if stub["Name"] != volume.source:
            continue
        capabilities = api.get_volume_host(stub["ID"], namespace=namespace).send(client)["RequestedCapabilities"]
        offered |= {offer["AccessMode"] for offer in capabilities or () if offer["AttachmentMode"] == "file-system"}
        if default in offered:
            return {}
    for mode in ("single-node-multi-writer", "single-node-single-writer"):
        if mode in offered:
            return {"access_mode": mode, "attachment_mode": "file-system"}
    return {}


def _volume_names(client: Client, namespace: str, kind: str) -> list[str]:
    if kind == "static":
        return [name for node in client.pages("/v1/nodes") for name in node.get("HostVolumes") or ()]
    listed = client.pages("/v1/volumes", type=kind, namespace=namespace)
    return [one["Name" if kind == "host" else "ID"] for one in listed]
