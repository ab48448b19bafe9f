"""The program that `run_data.py` submits. Prints when it starts and ends, so that its work is not counted."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

MIB: Final = 1 << 20
FILE_MIB: Final = 1024


def _blocks(mib: int) -> Iterator[tuple[str, int, bytes]]:
    """The file, offset and content of each MiB. A key stream is quick to compute, incompressible and never repeats."""
    stream = Cipher(algorithms.AES(bytes(16)), modes.CTR(bytes(16))).encryptor()
    zeros = bytes(MIB)
    for number in range(mib):
        yield f"shard-{number // FILE_MIB}", number % FILE_MIB * MIB, stream.update(zeros)


def write_shards(directory: Path, mib: int) -> None:
    """Write large files, and leave no dirty page that would delay a measurement."""
    directory.mkdir()
    for name, _, block in _blocks(mib):
        with (directory / name).open("ab") as file:
            file.write(block)
    os.sync()


def verify_shards(directory: Path, mib: int) -> None:
    """Compare every byte with what `write_shards` wrote."""
    for name, offset, block in _blocks(mib):
        with (directory / name).open("rb") as file:
            assert os.pread(file.fileno(), MIB, offset) == block, f"{name} differs at offset {offset}"


def main() -> None:
    """Do what the arguments name."""
    print(time.time(), flush=True)
    match sys.argv[1:]:
        case ["wait"]:
            signal.pause()
        case ["save", mib]:
            write_shards(Path("draft"), int(mib))
            Path("draft").rename("checkpoint/save")
        case ["verify", directory, mib]:
            verify_shards(Path(directory), int(mib))
        case ["return"]:
            Path("draft").mkdir()
            for path in list(Path("data").iterdir()):
                path.rename(f"draft/{path.name[::-1]}")  # another order, so that no pack equals a pack of the upload
            Path("draft").rename("out")
    print(time.time())


if __name__ == "__main__":
    main()
