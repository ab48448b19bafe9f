"""Outputs, named data, inputs, checkpoints and backups, beside local copies of the same files."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks.streams import MB, System
from benchmarks.sweep.bench import Bench
from benchmarks.sweep.rows import REMOTE, Row

STORED: Final = "orch hashes the bytes, and stores them durably; the peer does not sync"
RESTORES: Final = (
    "orch verifies all chunks before it sends any, which takes twice tar's CPU time; the server takes six times tar's "
    "time to decrypt, hash, sync and read back the chunks"
)


def write_files(directory: Path, count: int, each: int) -> str:
    """Fill a directory with bytes that no store has seen. Returns the size for the table."""
    for number in range(count):
        (directory / f"f{number}").write_bytes(os.urandom(each))
    return f"{each // MB} MB" if count == 1 else f"{count:,} files"


def _shapes(bench: Bench) -> list[tuple[int, int]]:
    """Numbers of files, each with the bytes of one file."""
    return [(1, mb * MB) for mb in bench.sizes(2, 200)] + [(count, 2000) for count in bench.sizes(100, 10_000)]


def _writing(count: int, each: int) -> str:
    return f"mkdir -p out; head -c {count * each} /dev/urandom | split -a5 -b{each} - out/f"


def _in_new_directory(bench: Bench, system: System, name: str, size: str, ours: str, theirs: str) -> Row:
    """Both commands start in an empty directory."""
    own, other = bench.directory(), bench.directory()
    clear = bench.command(None, f"rm -rf {own}/* {other}/*")
    actions = bench.command(system, ours, own), "rclone copy", bench.command(None, theirs, other)
    return Row(name, size, *actions, before=clear, needs=("rclone",), extra_work=REMOTE)


def data(bench: Bench) -> Iterator[Row]:
    """One large file and many small files, on each of their ways."""
    system = bench.orch()
    for count, each in _shapes(bench):
        source, name, write = bench.directory(), f"set-{count}-{each}", _writing(count, each)
        size, copy = write_files(source, count, each), f"rclone copy {source} copy"
        row = partial(_in_new_directory, bench, system, size=size)
        yield row("run -output", ours=f"orch run -output out sh -c '{write}'", theirs=f"{write}; rclone copy out copy")
        put = row("data put", ours=f"orch data put {name} {source}", theirs=copy)
        yield put._replace(before=partial(write_files, source, count, each), extra_work=STORED)
        put.ours()
        yield row("data get", ours=f"orch data get {name} got", theirs=copy)._replace(extra_work="")
        read = row("run -input, first", ours=f"orch run -input {name}:in ls in", theirs=copy)
        yield read._replace(is_single=True)
        yield read._replace(name="run -input, again", before=None, warms_up=True)
        bench.sh(system, f"rm -r {source}")


def checkpoints(bench: Bench) -> Iterator[Row]:
    """A run that stores a checkpoint, and a run that resumes from it."""
    system = bench.orch()
    for count, each in _shapes(bench):
        source, write = bench.directory(), _writing(count, each)
        row = partial(_in_new_directory, bench, system, size=write_files(source, count, each))
        save = f"-checkpoint out sh -c '{write}'"
        yield row("run -checkpoint", ours=f"orch run {save}", theirs=f"{write}; rclone copy out copy")
        saved = bench.sh(system, f"id=$(orch run -detach {save}); orch wait $id >/dev/null; echo $id")
        resume = f"orch run -checkpoint out -resume {saved} sh -c 'test $(ls out | wc -l) = {count}'"
        yield row("run -resume", ours=resume, theirs=f"rclone copy {source} copy")
        bench.sh(system, f"rm -r {source}")


def backups(bench: Bench) -> Iterator[Row]:
    """The peer archives and extracts the backup's own files, and syncs them."""
    source, directory, mb = bench.directory(), bench.directory(), bench.size(2, 500)
    size, save = write_files(source, 1, mb * MB), "orch operator backup save"
    with ExitStack() as first:
        system = bench.orch(stack=first)
        bench.sh(system, f"orch data put sample {source}; {save} kept; tar -cf kept.tar kept", directory)
        ours = bench.command(system, f"{save} new", directory)
        theirs = bench.command(None, "tar -cf new.tar kept; sync new.tar", directory)
        yield Row("backup save", size, ours, "tar", theirs, before=bench.command(None, "rm -rf new*", directory))
        yield Row("backup save, again", size, bench.command(system, f"{save} kept", directory), "tar", theirs)
    ours = bench.command(bench.orch(), "orch operator backup restore kept", directory)
    theirs = bench.command(None, f"tar -xf {directory}/kept.tar; sync kept/*", bench.directory())
    yield Row("backup restore", size, ours, "tar", theirs, is_single=True, extra_work=RESTORES)
