"""One rank of a checkpointing gang: `trainer.py LOG SAVES EXIT_CODE`. Imports little, so that a rank starts fast.

A shard is named by its *stamp*: the time just before the shard was saved. All hosts share the monotonic clock.
"""

from __future__ import annotations

import hashlib
import os
import sys
import time
from pathlib import Path

RANKS = 3
CHECKPOINT = "checkpoint"
SHARD_BYTES = 300_000
"""Too large for a control message."""
SAVE_SECONDS = 8
"""Leaves the pause that a node takes for the end of a save."""
ABSENT = 0
DAMAGED = -1


def shard(rank: int, stamp: int) -> bytes:
    """The content of a shard."""
    return stamp.to_bytes(8) + hashlib.shake_128(f"{rank} {stamp}".encode()).digest(SHARD_BYTES)


def stamps_of(files: dict[str, bytes]) -> tuple[int, ...]:
    """The stamp of each rank's shard among a checkpoint's files."""
    stamps = [ABSENT] * RANKS
    for name, content in files.items():
        rank = int(name)
        stamp = int.from_bytes(content[:8])
        stamps[rank] = stamp if content == shard(rank, stamp) else DAMAGED
    return tuple(stamps)


def train(log: Path, saves: int) -> None:
    """Log what was restored, and each save."""
    rank = int(os.environ["RANK"])
    attempt = f"{os.environ['MASTER_ADDR']}:{os.environ['MASTER_PORT']}"
    local = Path(os.environ["NOMAD_TASK_DIR"])

    def note(event: str, *numbers: int) -> None:
        with log.open("a") as file:
            file.write(" ".join(map(str, (event, attempt, rank, *numbers))) + "\n")

    if (local / "started").exists():
        sys.exit("a restart within the allocation restores nothing")
    _write(local / "started", b"")
    checkpoint = local / CHECKPOINT
    checkpoint.mkdir(exist_ok=True)
    note("start", time.monotonic_ns(), *stamps_of({path.name: path.read_bytes() for path in checkpoint.iterdir()}))
    for number in range(saves):
        if number:
            time.sleep(SAVE_SECONDS - time.monotonic() % SAVE_SECONDS)
        stamp = time.monotonic_ns()
        note("saving", stamp)
        _write(local / "draft", shard(rank, stamp))
        (local / "draft").replace(checkpoint / str(rank))
        note("saved", time.monotonic_ns())
    time.sleep(2)


def _write(path: Path, content: bytes) -> None:
    with path.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


if __name__ == "__main__":
    train(Path(sys.argv[1]), int(sys.argv[2]))
    sys.exit(int(sys.argv[3]))
