"""The input of a Python run: a ZIP archive of its plan, its files and the code that starts it."""

from __future__ import annotations

import functools
import io
import json
import marshal
import os
import stat
import sys
import zipfile
from collections.abc import Collection, Mapping
from importlib.util import MAGIC_NUMBER, source_hash
from pathlib import Path

from orch.model.errors import BadRequest
from orch.sdk.project_files import Tree, survey
from orch.sdk.task import runner
from orch.sdk.task.runner import MAX_BYTES


def files_of(root: Path) -> list[Path]:
    """The files of a directory that are uploaded, links to such files included. Raises: BadRequest."""
    tree = survey(root)
    return [*tree.files, *(link for link, target in tree.links.items() if target in tree.files)]


@functools.cache
def library(directory: Path, package: str) -> Mapping[str, bytes]:
    """A package of this program as archive entries. Its bytecode (PEP 552) saves each task the compilation."""
    entries = {}
    for path in directory.glob("*.py"):
        name, source = f"lib/{package}/{path.name}", path.read_bytes()
        header = MAGIC_NUMBER + (0b11).to_bytes(4, "little") + source_hash(source)
        code = marshal.dumps(compile(source, name, "exec", dont_inherit=True, optimize=0))
        entries[name] = source
        entries[f"lib/{package}/__pycache__/{path.stem}.{sys.implementation.cache_tag}.pyc"] = header + code
    return entries


def archive(plan: Mapping[str, object], entries: Mapping[str, bytes], tree: Tree | None) -> bytes:
    """Raises: BadRequest."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED, compresslevel=1, strict_timestamps=False) as bundle:
        own = library(Path(runner.__file__).parent, runner.PACKAGE)
        for name, data in {"plan.json": json.dumps(plan).encode(), **own, **entries}.items():
            bundle.writestr(name, data)
        if tree is not None:
            try:
                _write_tree(bundle, tree, entries.keys())
            except (OSError, UnicodeError) as error:
                raise BadRequest(f"cannot upload {tree.root}: {error}; list the file in .gitignore") from error
    if buffer.tell() > MAX_BYTES:
        raise BadRequest(f"code and arguments have {buffer.tell() >> 20} MiB, and the limit is {MAX_BYTES >> 20} MiB")
    return buffer.getvalue()


def _write_tree(bundle: zipfile.ZipFile, tree: Tree, written: Collection[str]) -> None:
    for path in (*tree.directories, *tree.files, *tree.links):
        name = f"code/{path.relative_to(tree.root).as_posix()}"
        if name in written:
            continue
        if path in tree.links:
            link = zipfile.ZipInfo(name)
            link.external_attr = stat.S_IFLNK << 16
            bundle.writestr(link, Path(os.path.relpath(tree.links[path], path.parent)).as_posix())
        else:
            bundle.write(path, name)
