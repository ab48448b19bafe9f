"""The slow imports that only some calls need: cloudpickle for more than plain data, and `traceback` for an error.

A run of one call leaves them until they are needed. By then the call has run, and may have changed the module path or
used up the process's descriptors.
"""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

MODULES = (
    "threading",
    "traceback",
    *(f"{__package__}.{name}" for name in ("picklers", "program", "variables", "guarded_import")),
)

_own_path: list[str] = []
_spare_descriptors: list[int] = []


def prepare(directories: Iterable[str], *, is_single: bool) -> None:
    """Call before the user's directories join the module path."""
    if is_single and not any(map(_shadows, directories)):
        _own_path[:] = sys.path
        _spare_descriptors.append(os.open(os.devnull, os.O_RDONLY))
        return
    for name in MODULES:
        importlib.import_module(name)


def _shadows(directory: str) -> bool:
    """Whether a module there may have the name of a module of the standard library."""
    with suppress(OSError):
        names = {name.partition(".")[0] for name in os.listdir(directory)}
        return not names.isdisjoint(sys.stdlib_module_names)
    return False


@contextmanager
def importing() -> Iterator[None]:
    """Encloses the import of one of `MODULES`."""
    while _spare_descriptors:
        with suppress(OSError):  # the call has closed the descriptor
            os.close(_spare_descriptors.pop())
    path = sys.path
    sys.path = [*_own_path, *path]
    try:
        yield
    finally:
        sys.path = path
