"""Unpacking untrusted archives: no entry escapes the directory, and the unpacked size is bounded."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any, Final

import zstandard

MAX_FILES: Final = 4096
MAX_LINK: Final = 4096
CHUNK: Final = 1 << 20
ZSTD_INPUT: Final = 2048
"""Bytes decompressed at a time. zstd expands by up to 2^15, so this bounds the memory that a bomb can take."""

SUFFIXES: Final = {
    ".tar.gz": "tar", ".tgz": "tar", ".tar.bz2": "tar", ".tbz2": "tar", ".tar.xz": "tar", ".txz": "tar", ".tar": "tar",
    ".tar.zst": "tar.zst", ".tzst": "tar.zst", ".zip": "zip", ".gz": "gzip-compressed", ".bz2": "bzip2-compressed",
    ".xz": "xz-compressed", ".zst": "zstd-compressed",
}  # fmt: skip
_CORRUPT: Final = (
    tarfile.TarError, zipfile.BadZipFile, lzma.LZMAError, zlib.error, zstandard.ZstdError, EOFError, OSError,
    RuntimeError, KeyError, OverflowError, UnicodeError,
)  # fmt: skip


class BadArchive(ValueError):
    """An archive is corrupt, too large, or has an entry that escapes its directory."""


class _ZstdReader(io.RawIOBase):
    """Decompresses a file. Unlike zstandard's own reader, it fails on a truncated frame."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("rb")
        self._frame = zstandard.ZstdDecompressor().decompressobj()
        self._ready = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (count := self._ready.readinto(buffer)):
            data = (self._frame.unused_data if self._frame.eof else b"") or self._file.read(ZSTD_INPUT)
            if not data:
                if self._frame.eof:
                    return 0
                raise EOFError("the compressed data is truncated")
            if self._frame.eof:
                self._frame = zstandard.ZstdDecompressor().decompressobj()
            self._ready = io.BytesIO(self._frame.decompress(data))
        return count

    def close(self) -> None:
        self._file.close()
        super().close()


def _open_zstd(path: Path) -> IO[bytes]:
    return io.BufferedReader(_ZstdReader(path), CHUNK)


_SINGLE: Final[dict[str, Callable[[Path], Any]]] = {
    "gzip-compressed": gzip.open,
    "bzip2-compressed": bz2.open,
    "xz-compressed": lzma.open,
    "zstd-compressed": _open_zstd,
}


def kind_of(name: str) -> str:
    """The archive format that a file name implies; empty if none."""
    return next((kind for suffix, kind in SUFFIXES.items() if name.endswith(suffix)), "")


def is_single(kind: str) -> bool:
    """Whether the format holds exactly one file."""
    return kind in _SINGLE


def unpack_single(archive: Path, kind: str, target: Path, max_bytes: int) -> None:
    """Decompress a single file. Raises: BadArchive."""
    try:
        with _SINGLE[kind](archive) as source, target.open("xb") as file:
            _copy(source, file, max_bytes)
    except _CORRUPT as error:
        raise BadArchive(f"{archive.name} cannot be unpacked: {error}") from None
    target.chmod(0o644)


def unpack(archive: Path, kind: str, directory: Path, max_bytes: int, max_files: int = MAX_FILES) -> None:
    """Unpack an archive into a directory. `max_files` 0 is unlimited. Raises: BadArchive."""
    try:
        if kind == "zip":
            _unpack_zip(archive, directory, max_bytes, max_files)
        elif kind == "tar.zst":
            with _open_zstd(archive) as stream, tarfile.open(fileobj=stream, mode="r|") as tar:
                _unpack_tar(tar, directory, max_bytes, max_files)
                stream.read(CHUNK)  # the padding after the last entry, so that truncation there is noticed too
        else:
            with tarfile.open(archive) as tar:
                _unpack_tar(tar, directory, max_bytes, max_files)
    except _CORRUPT as error:
        raise BadArchive(f"{archive.name} cannot be unpacked: {error}") from None


def _check_limits(count: int, max_files: int, bytes_left: int) -> None:
    if 0 < max_files < count:
        option = "artifact.decompression_file_count_limit"
        raise BadArchive(f"the archive holds more than {max_files} entries (node option {option})")
    if bytes_left < 0:
        raise BadArchive("the unpacked artifact is larger than the node option artifact.max_size_mb allows")


def _unpack_tar(tar: tarfile.TarFile, directory: Path, max_bytes: int, max_files: int) -> None:
    left, root, links = max_bytes, directory.resolve(), []
    for count, member in enumerate(tar, 1):
        left -= member.size
        _check_limits(count, max_files, left)
        member.name = member.name.lstrip("/")
        _reject_escape(member, root)
        tar.extract(member, directory, set_attrs=False, filter="fully_trusted")  # `_reject_escape` is the filter
        if member.isfile():
            (directory / member.name).chmod(member.mode & 0o777)
            os.utime(directory / member.name, (member.mtime, member.mtime))
        elif member.issym():
            links.append(member)
    for link in links:  # a later symlink may have changed where an earlier one resolves
        _reject_escape(link, root)


def _reject_escape(member: tarfile.TarInfo, directory: Path) -> None:
    """Allow only files, directories and links between them. Raises: TarError, OSError."""
    path = directory / member.name
    targets = [path]
    if member.issym():
        targets.append(path.parent / member.linkname)
    elif member.islnk():
        targets.append(directory / member.linkname)
    elif not (member.isfile() or member.isdir()):
        raise tarfile.TarError(f"{member.name} is not a file, directory or link")
    # `Path.resolve` would pass over a loop of links, and over links below a path that is too long.
    resolved = (Path(os.path.realpath(target, strict=os.path.ALLOW_MISSING)) for target in targets)
    if not all(target.is_relative_to(directory) for target in resolved):
        raise tarfile.TarError(f"{member.name} escapes the archive")


def _unpack_zip(archive: Path, directory: Path, max_bytes: int, max_files: int) -> None:
    left, links = max_bytes, []
    with zipfile.ZipFile(archive) as pack:
        _check_limits(len(pack.infolist()), max_files, left)
        for member in pack.infolist():
            target = directory / member.filename
            mode = member.external_attr >> 16
            if ".." in Path(member.filename).parts or Path(member.filename).anchor:
                raise zipfile.BadZipFile(f"{member.filename} escapes the archive")
            if member.is_dir():
                target.mkdir(parents=True, exist_ok=True)
                continue
            target.parent.mkdir(parents=True, exist_ok=True)
            with pack.open(member) as source:
                if stat.S_ISLNK(mode):
                    links.append(_link(member.filename, source.read(MAX_LINK).decode()))
                    continue
                with target.open("wb") as file:
                    left -= _copy(source, file, left)
            target.chmod(mode & 0o777 or 0o644)
    for link in links:  # last, and their parents are directories by now: nothing is written through a link
        (directory / link.name).symlink_to(link.linkname)
    for link in links:
        _reject_escape(link, directory.resolve())


def _link(name: str, target: str) -> tarfile.TarInfo:
    link = tarfile.TarInfo(name)
    link.type, link.linkname = tarfile.SYMTYPE, target
    return link


def _copy(source: IO[bytes], target: IO[bytes], limit: int) -> int:
    """Copy at most `limit` bytes, whatever size the archive declares."""
    total = 0
    while data := source.read(CHUNK):
        total += len(data)
        _check_limits(0, 0, limit - total)
        target.write(data)
    return total
