"""Finds and undoes the changes that a program has made to its run's packages."""

from __future__ import annotations

import json
import os
import stat

from ..layout import PACKAGES

Listing = dict[str, tuple[int, ...]]
"""By path below a directory: what every write changes. The directory itself is "", and other paths start with "/"."""
RECORD = f"{PACKAGES}/reset.json"
"""Below the task's `local`: the directories that `PackageReset` needs."""


class PackageReset:
    """Gives every item of a worker the packages that the first item had. Create the object before the first item."""

    def __init__(self, local: str) -> None:
        try:
            with open(f"{local}/{RECORD}", "rb") as file:
                self._record = json.load(file)
        except FileNotFoundError:  # the run has no packages of its own
            self._record = None
        else:
            self._clean = list_tree(self._record["written"])

    def restore(self) -> bool:
        """Undo all changes, and return whether there were any. No item's process may be left. Raises: OSError.

        On an overlay the check lists only the written files; in a copy it lists all files.
        """
        if self._record is None:
            return False
        paths = differences(self._clean, list_tree(self._record["written"]))
        if paths:
            revert(self._record["environment"], paths, self._record["originals"])
            self._clean = list_tree(self._record["written"])
        return bool(paths)


def list_tree(root: str) -> Listing:
    """Follows no link. A directory that is missing or unreadable counts as empty."""
    listing: Listing = {}
    waiting = [""]
    while waiting:
        path = waiting.pop()
        try:
            status = os.lstat(root + path)
            listing[path] = (status.st_mode, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            if stat.S_ISDIR(status.st_mode):
                waiting += [f"{path}/{name}" for name in os.listdir(root + path)]
        except (FileNotFoundError, PermissionError):
            continue
    return listing


def differences(before: Listing, after: Listing) -> list[str]:
    """The paths that were added, changed or removed, each directory before its entries."""
    if before == after:
        return []
    return sorted({path for path, _ in before.items() ^ after.items()})


def revert(root: str, paths: list[str], originals: list[str]) -> None:
    """Make these paths of `root` equal to those of the first of the `originals` that has them.

    A directory gets back its missing entries, and loses its new entries. Nothing is written through a link.
    """
    for path in paths:
        parents = [path[:index] for index, character in enumerate(path) if character == "/"]
        if all(_is_directory(root + parent) for parent in parents):
            _revert_entry(root, path, originals)


def _revert_entry(root: str, path: str, originals: list[str]) -> None:
    sources = [original + path for original in originals if os.path.lexists(original + path)]
    target = root + path
    if not sources:
        remove(target)
    elif not _is_directory(sources[0]):
        remove(target)
        copy_entry(sources[0], target)
    else:
        if not _is_directory(target):
            remove(target)
            os.mkdir(target)
        os.chmod(target, os.stat(sources[0]).st_mode | stat.S_IRWXU)
        wanted = {name for source in sources if _is_directory(source) for name in os.listdir(source)}
        for name in wanted.symmetric_difference(os.listdir(target)):
            _revert_entry(root, f"{path}/{name}", originals)


def _is_directory(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def remove(path: str) -> None:
    """Remove a file, a link or a tree, whatever the modes in that tree are."""
    if _is_directory(path):
        os.chmod(path, stat.S_IRWXU)
        for name in os.listdir(path):
            remove(f"{path}/{name}")
        os.rmdir(path)
    elif os.path.lexists(path):
        os.unlink(path)


def copy_entry(source: str, target: str) -> None:
    """Copy a link, an empty directory, or a file with its time, which keeps the file's bytecode valid."""
    import shutil  # slow, and most workers copy nothing

    if os.path.islink(source):
        os.symlink(os.readlink(source), target)
    elif os.path.isdir(source):
        os.makedirs(target, exist_ok=True)
    else:
        if not _copy_in_kernel(source, target):
            shutil.copyfile(source, target)
        shutil.copystat(source, target)


def _copy_in_kernel(source: str, target: str) -> bool:
    """On XFS and Btrfs, such a copy shares the blocks of its source."""
    copy_range = getattr(os, "copy_file_range", None)
    if copy_range is None:
        return False
    with open(source, "rb") as reader, open(target, "wb") as writer:
        try:
            while copy_range(reader.fileno(), writer.fileno(), 1 << 30):
                pass
        except OSError:
            return False
    return os.path.getsize(source) == os.path.getsize(target)
