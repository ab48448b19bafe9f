"""Connects the uploaded git repository to the working directory."""

import os

from .layout import OWN

DIRECTORY = f"{OWN}/repository"
"""Below `local`."""


def attach(local: str, *, has_items: bool) -> None:
    """`.git` is a link, so a program that walks through its directory meets none of git's files.

    An array or a map has the repository inside the directory that is reset between items.
    """
    source = f"{local}/{DIRECTORY}"
    target = f"{local}/code/.git"
    if os.path.lexists(source) and not os.path.lexists(target):
        connect = os.rename if has_items else os.symlink
        connect(source, target)
