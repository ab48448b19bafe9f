"""Where a download puts the files that a run wrote outside its working directory: in its home, or above its upload."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from typing import Final, NamedTuple

from orch.core.run_data.manifest import Entry, local_path
from orch.task import layout
from orch.task.left_out import HOME_PLACE, PARENT_PLACE, free_name

_LOCAL: Final = f"{layout.LOCAL}/".encode()
_CODE: Final = f"{layout.CODE}/".encode()
_HOME: Final = f"{layout.HOME}/".encode()


class Places(NamedTuple):
    """The directories of a download for the `home` and for the files above the upload."""

    home: bytes
    parent: bytes
    above: frozenset[bytes]
    """The names in `local` that have such files. A declared path in `local`, as in a job file, keeps its name."""

    def name(self, path: bytes) -> bytes:
        """What a download calls a path of the task directory."""
        if self.above and _top(path) in self.above:
            return self.parent + b"/" + path.removeprefix(_LOCAL)
        return local_path(path, self.home)

    def link_target(self, link: Entry, linked_path: bytes) -> bytes:
        """The target by which the link reaches the same file in a download. See `Manifest.linked_path`."""
        if not linked_path:
            linked_path = posixpath.normpath(posixpath.join(posixpath.dirname(link.path), link.target))
            tops = {_top(link.path), _top(linked_path)}
            if len(tops) == 1 or not tops <= {_top(_CODE), _top(_HOME), *self.above}:
                return link.target
        directory = posixpath.dirname(self.name(link.path))
        return posixpath.relpath(b"/" + self.name(linked_path + b"/"), b"/" + directory)


def places_for(entries: Iterable[Entry], undeclared: Iterable[Entry]) -> Places:
    """Places that none of a run's `entries` uses. `undeclared` are those among them that no declared path covers."""
    rivals = (_CODE + HOME_PLACE.encode(), _CODE + PARENT_PLACE.encode())
    paths = (entry.path.removeprefix(_CODE) for entry in entries if entry.path.startswith(rivals))
    taken = {path.partition(b"/")[0].decode(errors="replace") for path in paths}
    above = frozenset(_top(entry.path) for entry in undeclared if not (entry.path + b"/").startswith((_CODE, _HOME)))
    return Places(free_name(HOME_PLACE, taken).encode(), free_name(PARENT_PLACE, taken).encode(), above - {b""})


def _top(path: bytes) -> bytes:
    """The name in `local` that the path is or lies below; empty for a path elsewhere."""
    return path.removeprefix(_LOCAL).partition(b"/")[0] if path.startswith(_LOCAL) else b""
