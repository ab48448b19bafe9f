"""Which of the files that a run writes are no results. The node and the workers of items apply this one rule.

Paths start at the task directory.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable

from .layout import HOME, LOCAL, OWN_MODULES, OWN_NAMES

HOME_PLACE = "home"
PARENT_PLACE = "parent"
"""In a download: the directory with the files above the upload."""
_OWN_FILES = rf"\A{LOCAL}/({'|'.join(map(re.escape, (*OWN_NAMES, *OWN_MODULES)))})"
CONVERTED = ".orch-converted-"
"""Starts the name of orch's copy of a script with Windows's line ends."""
_BY_PRODUCTS = (
    r"/(__pycache__|\.git|\.venv|\.\w+_cache|\.ipynb_checkpoints|[^/]*\.egg-info|build/(lib|(lib|temp|bdist)\.[^/]*))"
)
"""Caches, and what the installation of a project leaves."""
_NEW_BY_PRODUCTS = rf"/(\.cache|uv\.lock|{re.escape(CONVERTED)}[^/]*)|\A{HOME}/(\.[^/]*|ray_bootstrap_config\.yaml)"
"""Tools also create these paths, but a change of an uploaded `uv.lock`, as by `uv add`, is the user's work."""


def free_name(wanted: str, taken: Container[str]) -> str:
    """A download's directory for files from outside the working directory, whose own names are `taken`."""
    name = wanted
    while name in taken:
        name += "_"
    return name


class LeftOut:
    """orch's files, tools' by-products, the home's hidden files and the user's `scratch`, with all below them."""

    def __init__(self, scratch: Iterable[str] = ()) -> None:
        always = "|".join([_OWN_FILES, _BY_PRODUCTS, *(rf"\A{re.escape(path)}" for path in scratch)])
        self._of_uploads = re.compile(rf"({always})(/|\Z)")
        self._of_new_files = re.compile(rf"({always}|{_NEW_BY_PRODUCTS})(/|\Z)")

    def has(self, path: str, *, is_uploaded: bool = False) -> bool:
        return bool((self._of_uploads if is_uploaded else self._of_new_files).search(path))
