"""Finds the objects of an import, and the path of each object's file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from orch.common.integrations.buckets import Rejection

if TYPE_CHECKING:
    from obstore import ObjectMeta
    from obstore.store import ObjectStore

LISTED_PER_LINE: Final = 100_000


class ImportFailed(Exception):
    """The message is for the user."""


class Listed(NamedTuple):
    """An object as it was at the start. obstore removes a slash from the start and the end of a `key`."""

    key: str
    size: int
    e_tag: str | None
    modified: float = 0

    @classmethod
    def of(cls, meta: ObjectMeta) -> Listed:
        return cls(meta["path"], meta["size"], meta["e_tag"], meta["last_modified"].timestamp())


def find_objects(store: ObjectStore, key: str) -> tuple[str, list[Listed]]:
    """The objects to import, and the start of their keys that is left out of the files' paths."""
    from obstore.exceptions import BaseError

    if key and not key.endswith("/"):
        try:
            found = store.head(key)
        except (FileNotFoundError, BaseError) as error:
            # A policy may allow only what is below the prefix. And only the listing's response can say what is wrong.
            if not isinstance(error, FileNotFoundError) and Rejection.of(error).status not in (400, 401, 403):
                raise
        else:
            if found["size"]:
                print(f"Importing the single object {key!r}; a URL that ends with a slash means a prefix")
                return key[: key.rfind("/") + 1], [Listed.of(found)]
    prefix = key.removesuffix("/")
    objects = []
    for page in store.list(prefix or None, chunk_size=1000):
        for entry in page:
            objects.append(Listed.of(entry))
            if len(objects) % LISTED_PER_LINE == 0:
                print(f"Listed {len(objects)} objects")
    return f"{prefix}/" if prefix else "", objects


def plan_files(top: str, objects: Sequence[Listed]) -> dict[str, Listed]:
    """The objects by their paths below `top`, without the markers of directories that have content.

    Raises: ImportFailed for a key that no file can have.
    """
    directories = {top.removesuffix("/")}
    for entry in objects:
        directories.update(_parents(entry.key))
    files: dict[str, Listed] = {}
    for entry in objects:
        if entry.key in directories and not entry.size:
            continue
        path = entry.key.removeprefix(top)
        is_repeated = path in files and bool(entry.size or files[path].size)
        if entry.key in directories or is_repeated:
            raise ImportFailed(f"{entry.key!r} is both an object and a directory: rename the object")
        if not entry.key.startswith(top) or not {"", ".", ".."}.isdisjoint(path.split("/")):
            raise ImportFailed(invalid_key(entry.key))
        files[path] = entry
    return files


def _parents(key: str) -> Iterator[str]:
    while "/" in key:
        key = key.rpartition("/")[0]
        yield key


def invalid_key(key: str) -> str:
    return (
        f"the key {key!r} is no file's path, because it has `//`, `.`, `..` or a control character: "
        "rename the object, or import a prefix without it"
    )


def is_same_object(listed: Listed, size: int, e_tag: str | None) -> bool:
    """Whether a response has the listed object. Some stores omit an ETag, or its quotes, in one of the two."""
    if listed.e_tag and e_tag and listed.e_tag.strip('"') != e_tag.strip('"'):
        return False
    return size == listed.size
