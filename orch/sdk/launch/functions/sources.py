"""Decides which source text a loaded module has, so that a call runs the code that its caller has imported.

The answer is normally the text that `common/imported_files.py` has read during the import. The module's functions are
compared with that text where it may be wrong:

- The module was imported before orch, so its file was read later.
- The module was reloaded. A reload may fail, or use bytecode that looks current, and so leave the earlier code.
- The file has changed, and a tool such as IPython's autoreload may have patched the module without a reload.
"""

from __future__ import annotations

import functools
import importlib.util
import marshal
import os
import struct
import sys
import weakref
from contextlib import suppress
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Final, NamedTuple

from orch.common.imported_files import Load, SourceFile, is_installed, load_of, read_source
from orch.model.errors import BadRequest
from orch.model.values import SECOND
from orch.sdk.launch.functions.loaded_code import CompiledSource, LoadedFunction, functions_of, is_same_code
from orch.sdk.launch.uploads.project_files import Stamp, stamp_of

PYC_HEADER: Final = struct.Struct("<4sIII")
"""The magic number, the flags, and the time and the size of the source."""


class _Checked(NamedTuple):
    """What a load's source was last checked against."""

    stamp: Stamp | None
    codes: list[object] | None
    """The module's functions and imports, if the file differs from the source."""


_checked: Final[weakref.WeakKeyDictionary[Load, _Checked]] = weakref.WeakKeyDictionary()


def source_of(module: ModuleType) -> SourceFile | None:
    """The source of the module's loaded code; None for a module that has no `.py` file. Raises: BadRequest."""
    path = vars(module).get("__file__")
    if not (isinstance(path, str) and path.endswith(".py")):
        return None
    load = load_of(module)
    stamp = current = None
    with suppress(OSError):  # the file may be gone, and the load does not need it
        stamp = stamp_of(os.stat(path))  # noqa: PTH116 - runs for each module of each call
    checked = _checked.get(load)
    if checked and checked.stamp == stamp and (checked.codes is None or checked.codes == _codes(module)):
        return load.source
    with suppress(OSError):
        current = read_source(path)
    if not (load.is_observed or checked or is_installed(path)):
        _check_unobserved(module, load.source, current)
    if not (checked or is_installed(path)):
        load.source = _behind_bytecode(module, load)
    load.source = _best_source(module, load, current)
    load.earlier = None
    _checked[load] = _Checked(stamp, None if current == load.source else _codes(module))
    return load.source


def _codes(module: ModuleType) -> list[object]:
    functions = (function for _, function in functions_of(module))
    codes = [(function.__code__, id(function.__defaults__), id(function.__kwdefaults__)) for function in functions]
    imported = [id(value) for value in vars(module).copy().values() if callable(value) or type(value) is ModuleType]
    return [*codes, *imported]


@functools.lru_cache(maxsize=64)
def _compiled(data: bytes) -> CompiledSource | None:
    try:
        return CompiledSource(data)
    except SyntaxError, ValueError, RecursionError:
        return None


def _comparable(module: ModuleType) -> list[LoadedFunction]:
    """None of the functions, if a loader such as pytest's may have rewritten their code."""
    return functions_of(module) if type(vars(module).get("__loader__")) is SourceFileLoader else []


def _changed(module: ModuleType, how: str = "has changed since this program imported it") -> BadRequest:
    return BadRequest(
        f"{module.__file__} {how}, so a call would run other code than this program: restore the file, or reload the "
        f"module with importlib.reload({module.__name__})"
    )


def _check_unobserved(module: ModuleType, source: SourceFile | None, current: SourceFile | None) -> None:
    """Reject a source that was read after the import, unless it has the loaded code. Raises: BadRequest."""
    functions = [function for _, function in _comparable(module) if function.__code__.co_filename == module.__file__]
    if source is None:
        if functions:
            raise _changed(module, "cannot be read any more")
        return  # such as a module that a program has made up
    compiled = _compiled(source)
    if compiled is None or not all(map(compiled.defines, functions)):
        raise _changed(module)
    if current == source and _has_other_bytecode(module, compiled):
        raise _changed(module)


def _bytecode(module: ModuleType) -> tuple[bytes, CodeType] | None:
    """The header and the code of the module's cached bytecode."""
    cached = vars(module).get("__cached__")
    if cached and type(vars(module).get("__loader__")) is SourceFileLoader:
        with suppress(OSError, EOFError, ValueError):
            data = Path(cached).read_bytes()
            if data.startswith(importlib.util.MAGIC_NUMBER):
                return data[: PYC_HEADER.size], marshal.loads(data[PYC_HEADER.size :])
    return None


def _has_other_bytecode(module: ModuleType, compiled: CompiledSource) -> bool:
    """Whether the last import of the file has compiled other code. This also shows an edit outside the functions."""
    bytecode = _bytecode(module)
    if bytecode is None or sys.dont_write_bytecode or not os.access(Path(vars(module)["__cached__"]).parent, os.W_OK):
        return False
    return not is_same_code(bytecode[1], compiled.code)


def _behind_bytecode(module: ModuleType, load: Load) -> SourceFile | None:
    """The load's source, or the earlier source if the import has run that source's bytecode. Raises: BadRequest.

    Python takes bytecode for current if the file's size is the same, and its time is the same to the second.
    """
    source, bytecode = load.source, _bytecode(module)
    if source is None or bytecode is None:
        return source
    header, code = bytecode
    if header != PYC_HEADER.pack(importlib.util.MAGIC_NUMBER, 0, source.mtime_ns // SECOND % 2**32, len(source)):
        return source
    for candidate in (source, load.earlier):
        compiled = None if candidate is None else _compiled(candidate)
        if compiled and is_same_code(code, compiled.code):
            return candidate
    raise BadRequest(
        f"{module.__file__} has changed, but Python has imported its earlier bytecode, so a call would run other code "
        f"than this program: delete {vars(module)['__cached__']}, and call importlib.reload({module.__name__})"
    )


def _best_source(module: ModuleType, load: Load, current: SourceFile | None) -> SourceFile | None:
    """The text with most of the loaded functions and imports. The load's own text wins a tie. Raises: BadRequest."""
    texts = list(dict.fromkeys(source for source in (load.source, load.earlier, current) if source is not None))
    if len(texts) <= 1:
        return texts[0] if texts else None
    candidates = {source: compiled for source in texts if (compiled := _compiled(source))}
    if not candidates:
        raise _changed(module)
    newest = next(iter(candidates.values()))
    namespace = vars(module)
    functions = [
        function
        for variable, function in _comparable(module)
        if newest.versions(function) or load.leftovers.get(variable) != id(namespace.get(variable))
    ]
    defined = {source: set(filter(compiled.defines, functions)) for source, compiled in candidates.items()}
    imported = set.intersection(*(set(compiled.imports) for compiled in candidates.values()))

    def score(source: SourceFile) -> tuple[int, int]:
        return len(defined[source]), sum(candidates[source].has_import(name, module) for name in imported)

    best = max(candidates, key=score)
    on_disk = None if current is None else _compiled(current)
    names = {function.__qualname__ for function in defined[best]}  # an alias may still have an earlier version
    for function in functions:
        if function.__qualname__ in names:
            continue
        # No text defines a function that a decorator has rewritten, so such a function counts only once it is edited.
        is_edited = on_disk is not None and _is_edited(function, candidates[best], on_disk)
        if is_edited or any(function in others for others in defined.values()):
            raise _changed(module, "has changed, and was reloaded only in part")
    return best


def _is_edited(function: FunctionType, before: CompiledSource, after: CompiledSource) -> bool:
    earlier, later = before.versions(function), after.versions(function)
    return bool(earlier) and not (len(earlier) == len(later) and all(map(is_same_code, earlier, later, strict=True)))
