"""Gives the orch in this Python's environment the checkout's bytecode, for each module whose source is the same.

That is what pip would compile. Otherwise each process of each fresh host would compile its imports.
"""

import struct
import sysconfig
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path

ROOT = Path(__file__).parents[2]


def header_for(source):
    """The start of bytecode that is valid for this file (PEP 552)."""
    status = source.stat()
    return MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime), status.st_size)


def share_bytecode(site):
    for installed in site.glob("orch/**/*.py"):
        source = ROOT / installed.relative_to(site)
        compiled, target = Path(cache_from_source(source)), Path(cache_from_source(installed))
        if source.exists() and compiled.exists() and source.read_bytes() == installed.read_bytes():
            bytecode, header = compiled.read_bytes(), header_for(source)
            if bytecode.startswith(header):
                target.parent.mkdir(exist_ok=True)
                target.write_bytes(header_for(installed) + bytecode.removeprefix(header))


if __name__ == "__main__":
    share_bytecode(Path(sysconfig.get_path("purelib")))
