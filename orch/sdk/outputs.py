"""Downloads the outputs that a job's tasks have stored."""

from __future__ import annotations

import logging
import posixpath
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Final

import msgspec

from orch.client import api
from orch.client.sync_client import Client
from orch.model.errors import NotFound, OrchError, SystemFailure
from orch.model.run_data import Archive, Head, layers, read_archive

log: Final = logging.getLogger("orch.sdk")

OUTAGE_SECONDS: Final = 120.0
TOPS: Final = ("local/code/", "local/")
"""A run's outputs are named from its working directory, and those of a job file from `local/`."""

Progress = Callable[[int, int], None]
"""Receives the bytes so far, and the total."""


def download(client: Client, job: tuple[str, str], directory: Path, progress: Progress | None = None) -> list[Path]:
    """Write the outputs below the directory, replacing files of the same names. Returns the files."""
    written: dict[Path, None] = {}
    with _archives(client, job, progress) as archives:
        for archive in archives:
            for member in archive:
                renamed = member.replace(name=_name(member.name), deep=False)
                if member.islnk():
                    renamed.linkname = _name(member.linkname)
                if _extract(archive, renamed, directory) and not member.isdir():
                    written[directory / renamed.name] = None
    return list(written)


def listing(client: Client, job: tuple[str, str]) -> dict[str, int]:
    """The size of each output file, by name."""
    with _archives(client, job, None) as archives:
        return {_name(one.name): one.size for archive in archives for one in archive if not one.isdir()}


def _name(stored: str) -> str:
    return next((stored.removeprefix(top) for top in TOPS if stored.startswith(top)), posixpath.basename(stored))


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, directory: Path) -> bool:
    """A task is not trusted to write outside the directory, or through a link that leaves it."""
    target = directory / member.name
    try:
        if member.isreg() and target.is_symlink():
            target.unlink()
        archive.extract(member, directory, filter="data")
    except tarfile.FilterError as error:
        if not member.issym():
            raise OrchError(f"cannot write the output {member.name}: {error}; choose another directory") from None
        log.warning("Not downloaded: %s links to %s, outside the outputs", member.name, member.linkname)
        return False
    except OSError as error:
        raise OrchError(f"cannot write the output {target}: {error.strerror}; the servers still have it") from None
    return True


@contextmanager
def _archives(client: Client, job: tuple[str, str], progress: Progress | None) -> Iterator[list[tarfile.TarFile]]:
    """The current archives, verified before any is read. A running task may replace one during the download."""
    deadline, replaced = time.monotonic() + OUTAGE_SECONDS, 0
    while True:
        with ExitStack() as stack:
            try:
                files = [stack.enter_context(one) for one in _fetch(client, job, progress)]
            except (NotFound, SystemFailure) as error:
                replaced += isinstance(error, NotFound)
                if replaced > 2 or time.monotonic() > deadline:
                    raise
                time.sleep(0.25)
                continue
            except OSError as error:
                raise OrchError(f"cannot download the outputs to a temporary file: {error.strerror}") from None
            yield [stack.enter_context(tarfile.open(fileobj=file, mode="r:")) for file in files]
            return


def _fetch(client: Client, job: tuple[str, str], progress: Progress | None) -> Iterator[IO[bytes]]:
    def get(name: str) -> bytes:
        return b"".join(client.read(f"/v1/blob/{name}", namespace=job[0] or None, job=job[1]))

    names = api.get_blobs(namespace=job[0] or None, job=job[1]).send(client)
    current: list[Archive] = [one for one in layers(names) if one.kind == "output"]
    heads = {one: msgspec.json.decode(get(one.name), type=Head) for one in current}
    done, total = 0, sum(head.size for head in heads.values())
    for archive, head in heads.items():
        file = tempfile.TemporaryFile()  # noqa: SIM115  (the caller closes it)
        try:
            for part in read_archive(archive, head, get):
                done += file.write(part)
                if progress is not None:
                    progress(done, total)
        except BaseException:
            file.close()
            raise
        file.seek(0)
        yield file
