"""Compiles a directory's modules. An environment's own Python runs this text, with the arguments DIRECTORY WORKERS.

`compileall -j` takes a fifth longer for pandas: it starts new interpreters, and may take a large file last.

Directories named `tests` are left out: they are most of the code of packages such as pandas, and programs rarely import
them. A file that does not compile is no error, since the import reports that file if a program needs it.
"""

from __future__ import annotations

import compileall
import os
import sys
from collections.abc import Iterator


def modules_in(library: str) -> Iterator[str]:
    """The paths of the files to compile."""
    for directory, directories, names in os.walk(library):
        if "tests" in directories:
            directories.remove("tests")
        paths = (f"{directory}/{name}" for name in names if name.endswith(".py"))
        yield from filter(os.path.isfile, paths)


def main(library: str, workers: int) -> None:
    """Deal the files to the workers by size, so that all workers end together."""
    if sys.platform == "win32":
        raise NotImplementedError
    paths = sorted(modules_in(library), key=os.path.getsize, reverse=True)
    children = min(workers, len(paths))
    for number in range(children):
        if not os.fork():
            for path in paths[number::children]:
                compileall.compile_file(path, quiet=2)
            os._exit(0)
    for _ in range(children):
        os.wait()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
