"""Which of the files that a run writes are no results. The node and the workers of items apply this one rule.

Paths start at the task directory.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable

CODE = "local/code"
HOME = "local/home"
"""The home that orch makes for a user who has none."""
OWN_NAMES = (
    r"\.orch-.*|bin|checkpoint|code|home|item-std(out|err)|items|lib|packages|plan\.json|project-copy|ray-start\.log"
    r"|repository|slurm|stdin(-\w+)?|surroundings"
)
"""What orch itself puts into a run's `local`. Anything else there was written above the upload."""
CONVERTED = ".orch-converted-"
"""Starts the name of orch's copy of a script with Windows's line ends."""
_BY_PRODUCTS = (
    r"/(__pycache__|\.git|\.venv|\.\w+_cache|\.ipynb_checkpoints|[^/]*\.egg-info|build/(lib|(lib|temp|bdist)\.[^/]*))"
)
"""Caches, and what the installation of a project leaves."""
_NEW_BY_PRODUCTS = rf"/(\.cache|uv\.lock|{re.escape(CONVERTED)}[^/]*)|\A{HOME}/(\.[^/]*|ray_bootstrap_config\.yaml)"
"""Tools also create these paths, but a change of an uploaded `uv.lock`, as by `uv add`, is the user's work."""


def home_name(taken: Container[str]) -> str:
    """The directory of a download that has the home's files. `taken` are the names in the working directory."""
    name = "home"
    while name in taken:
        name += "_"
    return name


class LeftOut:
    """The by-products of tools, the hidden files of the home, and the user's `scratch` paths, with all below them."""

    def __init__(self, scratch: Iterable[str] = ()) -> None:
        always = "|".join([_BY_PRODUCTS, *(rf"\A{re.escape(path)}" for path in scratch)])
        self._of_uploads = re.compile(rf"({always})(/|\Z)")
        self._of_new_files = re.compile(rf"({always}|{_NEW_BY_PRODUCTS})(/|\Z)")

    def has(self, path: str, *, is_uploaded: bool = False) -> bool:
        return bool((self._of_uploads if is_uploaded else self._of_new_files).search(path))
