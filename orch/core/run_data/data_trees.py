"""The files of a version of named data, or of a job's output. Their paths start at the directory that a reader gets."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, conflicting, contested, entries_below, merge
from orch.core.run_data.tree import is_within, listed, parent_of, shown
from orch.model.errors import BadRequest, NotFound


def subtree(manifest: Manifest, root: bytes) -> Manifest:
    """The part of a generation below `root`. If that is a file, the tree has only this file.

    Raises: BadRequest for a link that leads out of the tree, whose target no reader would have.
    """
    is_leaf = any(entry.path == root and entry.kind is not Kind.DIRECTORY for entry in manifest.stored_entries)
    top = parent_of(root) if is_leaf else root

    def moved(entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in entries_below(entries, [root]):
            if entry.path != top:
                yield replace(entry, path=entry.path.removeprefix(top + b"/"))

    def relinked(entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in entries_below(entries, [root]):
            yield replace(entry, target=_target(manifest, entry, root)) if entry.kind is Kind.SYMLINK else entry

    present = {role: tuple(moved(relinked(manifest.of(role)))) for role in (FileRole.WRITTEN, FileRole.UNCHANGED)}
    return Manifest(files={**present, FileRole.DELETED: tuple(moved(manifest.of(FileRole.DELETED)))})


def published_tree(manifest: Manifest, root: bytes) -> Manifest:
    """The `subtree` that becomes a version. `.git` stays out, since it may hold a login and deleted secrets.

    Raises: BadRequest.
    """
    tree = subtree(manifest.where(lambda entry: not is_in_git(entry.path), *FileRole), root)
    for entry in tree.stored_entries:
        if entry.kind is Kind.SYMLINK and is_in_git(entry.target):
            raise BadRequest(
                f"the link {shown(entry.path)} leads into .git, which no version holds: "
                "write the file itself there, as `cp -L` does"
            )
    return tree


def is_in_git(path: bytes) -> bool:
    """Whether the path is a `.git`, or lies below one."""
    return b"/.git/" in b"/" + path + b"/"


def _target(manifest: Manifest, link: Entry, root: bytes) -> bytes:
    directory = parent_of(link.path)
    path = posixpath.normpath(manifest.linked_path(link) or posixpath.join(directory, link.target))
    if link.path == root or not (path + b"/").startswith(root + b"/"):
        raise BadRequest(
            f"the link {shown(link.path)} leads to {shown(link.target)}, outside {shown(root)}: "
            "write the file itself there, as `cp -L` does"
        )
    return posixpath.relpath(b"/" + path, b"/" + directory)


def root_of_output(generation: Manifest, output: str) -> bytes:
    """The path from the task directory of an output that a user names from the working directory. Raises: NotFound."""
    for top in (b"local/code/", b"local/"):
        root = top + output.encode(errors="surrogateescape")
        if generation.tree_below([root]):  # a directory that came with the upload has no entry of its own
            return root
    raise NotFound(f"the job has stored nothing at {output}")


def tree_entries(ranks: Sequence[Manifest], output: str = "") -> list[Entry]:
    """What a reader gets, by path. With an `output`, the manifests are a job's generation. Raises: UserError."""
    manifest = merge(ranks)
    if output:
        manifest = subtree(manifest, root_of_output(manifest, output))
    by_path = {entry.path: entry for entry in manifest.of(FileRole.UNCHANGED, FileRole.WRITTEN)}
    return [by_path[path] for path in sorted(by_path)]


def check_undeclared(ranks: Sequence[Manifest]) -> None:
    """As `check_ranks`, for the other files of a run whose outputs they are. Raises: BadRequest."""
    # A download has each rank's version of a link, and tools make links such as `wandb/latest-run` on every node.
    files = ([entry for entry in rank.of(FileRole.UNDECLARED) if entry.kind is Kind.FILE] for rank in ranks)
    if paths := contested([Manifest.plain(entries) for entries in files]):
        raise BadRequest(
            f"several ranks have written different contents to {listed(paths)}: "
            "let one rank write each file, put the rank into the file's name, or name the file with -scratch"
        )


def check_ranks(ranks: Sequence[Manifest], roots: Sequence[bytes], exempt: Sequence[bytes] = ()) -> None:
    """Raises: BadRequest if the merged tree would lack what a rank has written below `roots`, outside `exempt`."""
    if paths := [path for path in conflicting(ranks) if is_within(path, roots) and not is_within(path, exempt)]:
        raise BadRequest(
            f"several ranks have written different contents to {listed(paths)}: "
            "let one rank write each file, or put the rank into the file's name"
        )


def check_checkpoints(ranks: Sequence[Manifest]) -> None:
    """As `check_ranks`, for the one checkpoint that a gang's ranks share. Raises: BadRequest."""
    try:
        check_ranks(ranks, [rank.checkpoint for rank in ranks if rank.checkpoint])
    except BadRequest as error:
        raise BadRequest(f"{error}; with -restore-own-files, each rank has a checkpoint of its own") from None


def check_allocations(exits: Sequence[Manifest], roots: Sequence[bytes]) -> None:
    """As `check_ranks`, for a group without a gang. Each allocation has its own checkpoint and its own attempts."""
    own_files = []
    for manifest in exits:
        entries = tuple(replace(entry, is_restored=False, creator=0) for entry in manifest.entries)
        own_files.append(manifest.with_files({FileRole.WRITTEN: entries}))
    check_ranks(own_files, roots, [manifest.checkpoint for manifest in exits if manifest.checkpoint])


def contest_warning(name: str, ranks: Sequence[Manifest]) -> str:
    """Empty unless the merged tree lacks what an allocation has written, as in a version of release 0.6.0."""
    if len(ranks) < 2 or not (paths := contested(ranks)):
        return ""
    return (
        f"Warning: several allocations have written different versions of {listed(paths)}, and {name} has only one. "
        "Let one allocation write each file, or put the rank into the file's name"
    )
