"""Lays the data of a file over a stored namespace, so that what the file does not name stays."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

_FREE_MAPS: Final = frozenset({"meta", "requiredextraclaims", "optionalextraclaims"})
"""Their keys are the user's own, so they match only exactly."""
_READ_IN_ANY_SPELLING: Final = frozenset({"policy", "nodepoolconfig", "nodepoolconfiguration"})
"""The errors in these blocks name a key as the file spells it."""
_LISTS_OF_BLOCKS: Final = frozenset({"runas"})
"""The order of these blocks matters, so a file gives the whole list."""


def plain(key: str) -> str:
    """The form in which a file's spelling of a key equals the API's."""
    return key.lower().replace("_", "")


def amended(stored: Mapping[str, Any], given: Mapping[str, Any], *, keeps_spelling: bool = False) -> dict[str, Any]:
    """The stored keys with the given values. An empty string or block becomes None.

    A given key takes the stored key's spelling, since a reader that ignored the key would lose the stored value too.
    """
    result, spellings = dict(stored), {plain(key): key for key in stored}
    for key, value in given.items():
        stored_key = spellings.pop(plain(key), key)
        is_as_given = keeps_spelling or plain(key) in _READ_IN_ANY_SPELLING
        old = result.pop(stored_key, None)
        result[key if is_as_given else stored_key] = _amended_value(plain(key), old, value, keeps_spelling=is_as_given)
    return result


def _amended_value(key: str, stored: Any, given: Any, *, keeps_spelling: bool) -> Any:
    if given in ("", {}):
        return None
    block = _single_block(given)
    if block is None or key in _LISTS_OF_BLOCKS:
        return given
    kept = stored if isinstance(stored, Mapping) else {}
    if not block:
        return None
    if key in _FREE_MAPS:
        removed = {name for name, value in block.items() if value in ("", None)}
        return {name: value for name, value in {**kept, **block}.items() if name not in removed}
    return amended(kept, block, keeps_spelling=keeps_spelling)


def _single_block(value: Any) -> Mapping[str, Any] | None:
    """A block, or the union of repeated blocks. None for other values, and for blocks that disagree."""
    blocks = value if isinstance(value, list) else [value]
    if not blocks or not all(isinstance(block, Mapping) for block in blocks):
        return None
    union = {key: inner for block in blocks for key, inner in block.items()}
    return None if any(union[key] != inner for block in blocks for key, inner in block.items()) else union
