"""The packages of this program that travel with a run. Their bytecode (PEP 552) saves each task the compilation."""

from __future__ import annotations

import functools
import io
import marshal
import sys
import zipfile
from collections.abc import Mapping
from importlib.machinery import SourceFileLoader
from importlib.util import MAGIC_NUMBER, source_hash
from pathlib import Path
from types import CodeType
from typing import Final

from orch.task import entry

CHECKED: Final = 0b11
"""The flags of bytecode that Python compares with its source."""
UNCHECKED: Final = 0b01
SAVING: Final = "lib/saving"
_INIT_SOURCE: Final = f"__path__.insert(0, __path__[0] + {entry.ARCHIVE!r})\n"


@functools.cache
def library(directory: Path, package: str) -> Mapping[str, bytes]:
    """A package as files of an input."""
    files = {}
    for path in sorted(directory.glob("*.py")):
        name = f"lib/{package}/{path.name}"
        files[name] = source = path.read_bytes()
        cached = f"lib/{package}/__pycache__/{path.stem}.{sys.implementation.cache_tag}.pyc"
        files[cached] = _bytecode(path, source, name, CHECKED)
    return files


@functools.cache
def task_package() -> Mapping[str, bytes]:
    """`orch.task` as files of an input. Its modules share an archive, because each file delays the start.

    Another version of Python skips the bytecode in the archive, and compiles the source.
    """
    script = Path(entry.__file__)
    package = f"lib/{entry.PACKAGE}"
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for path in sorted([*script.parent.glob("[!_]*.py"), *script.parent.glob("*/*.py")]):
            name = path.relative_to(script.parent).as_posix()
            source = path.read_bytes()
            archive.writestr(zipfile.ZipInfo(name), source)
            archive.writestr(zipfile.ZipInfo(f"{name}c"), _bytecode(path, source, f"{package}/{name}", UNCHECKED))
    return {
        f"{package}/__init__.py": _INIT_SOURCE.encode(),
        f"{package}/{script.name}": script.read_bytes(),
        package + entry.ARCHIVE: buffer.getvalue(),
    }


@functools.cache
def saving_package() -> Mapping[str, bytes]:
    """The files of an input with which a program declares its saves, and reports the exception that ends it."""
    path, name = Path(entry.__file__).with_name("exception_report.py"), f"{SAVING}/sitecustomize.py"
    source = path.read_bytes()
    cached = f"{SAVING}/__pycache__/sitecustomize.{sys.implementation.cache_tag}.pyc"
    return {
        f"{SAVING}/orch/__init__.py": path.with_name("saving.py").read_bytes(),
        name: source,
        cached: _bytecode(path, source, name, CHECKED),
    }


def _bytecode(path: Path, source: bytes, name: str, flags: int) -> bytes:
    header = MAGIC_NUMBER + flags.to_bytes(4, "little") + source_hash(source)
    return header + marshal.dumps(_code_of(path, source, name))


def _code_of(path: Path, source: bytes, name: str) -> CodeType:
    """From Python's own cache of bytecode, unless that is for -O, which drops assertions."""
    code = None if sys.flags.optimize else SourceFileLoader(path.stem, str(path)).get_code(path.stem)
    return compile(source, name, "exec", dont_inherit=True, optimize=0) if code is None else _renamed(code, name)


def _renamed(code: CodeType, name: str) -> CodeType:
    constants = tuple(_renamed(value, name) if isinstance(value, CodeType) else value for value in code.co_consts)
    return code.replace(co_filename=name, co_consts=constants)
