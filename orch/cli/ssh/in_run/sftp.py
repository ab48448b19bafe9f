"""An SFTP server on standard input and output: version 3 (draft-ietf-secsh-filexfer-02), with OpenSSH's extensions.

Few hosts and images have OpenSSH's `sftp-server`. Serving the protocol in the run, and not in the CLI, lets a client's
pipelined requests travel without a round trip for each.
"""

from __future__ import annotations

import errno
import itertools
import os
import stat
import struct
import sys
import time
from collections.abc import Callable, Iterator
from typing import BinaryIO, NamedTuple

assert sys.platform != "win32"

INIT, VERSION, STATUS, HANDLE, DATA, NAME, ATTRS, EXTENDED, EXTENDED_REPLY = 1, 2, 101, 102, 103, 104, 105, 200, 201
OK, END_OF_FILE, NO_SUCH_FILE, PERMISSION_DENIED, FAILURE, BAD_MESSAGE, UNSUPPORTED = 0, 1, 2, 3, 4, 5, 8
STATUS_OF_ERRNO = {
    errno.ENOENT: NO_SUCH_FILE,
    errno.ENOTDIR: NO_SUCH_FILE,
    errno.ELOOP: NO_SUCH_FILE,
    errno.EACCES: PERMISSION_DENIED,
    errno.EPERM: PERMISSION_DENIED,
    errno.EROFS: PERMISSION_DENIED,
}
HAS_SIZE, HAS_OWNER, HAS_MODE, HAS_TIMES = 1, 2, 4, 8
READS, WRITES = 1, 2
OPEN_FLAGS = {4: os.O_APPEND, 8: os.O_CREAT, 16: os.O_TRUNC, 32: os.O_EXCL}
MAX_PACKET = 256 << 10
MAX_DATA = MAX_PACKET - 1024
NAMES_PER_PACKET = 100


class Attributes(NamedTuple):
    """What a request sets. None leaves an attribute as it is."""

    size: int | None
    owner: tuple[int, ...] | None
    mode: int | None
    times: tuple[int, ...] | None


class Response(NamedTuple):
    """A packet without its length and its request's ID."""

    kind: int
    body: bytes


class Request:
    """Reads a packet's fields in order. Raises: struct.error if the packet is too short."""

    def __init__(self, packet: bytes) -> None:
        self._packet, self._offset = packet, 0

    def numbers(self, layout: str) -> tuple[int, ...]:
        values = struct.unpack_from(f">{layout}", self._packet, self._offset)
        self._offset += struct.calcsize(f">{layout}")
        return values

    def number(self, layout: str = "I") -> int:
        return self.numbers(layout)[0]

    def string(self) -> bytes:
        length = self.number()
        value: bytes = struct.unpack_from(f"{length}s", self._packet, self._offset)[0]
        self._offset += length
        return value

    def attributes(self) -> Attributes:
        flags = self.number()
        return Attributes(
            size=self.number("Q") if flags & HAS_SIZE else None,
            owner=self.numbers("II") if flags & HAS_OWNER else None,
            mode=stat.S_IMODE(self.number()) if flags & HAS_MODE else None,
            times=self.numbers("II") if flags & HAS_TIMES else None,
        )


def string(value: bytes) -> bytes:
    return struct.pack(">I", len(value)) + value


def status(code: int, text: str) -> Response:
    return Response(STATUS, struct.pack(">I", code) + string(text.encode()) + string(b"en"))


def encode_attributes(info: os.stat_result) -> bytes:
    times = [min(max(int(seconds), 0), 2**32 - 1) for seconds in (info.st_atime, info.st_mtime)]
    flags = HAS_SIZE | HAS_OWNER | HAS_MODE | HAS_TIMES
    return struct.pack(">IQIIIII", flags, info.st_size, info.st_uid, info.st_gid, info.st_mode, *times)


def set_attributes(target: bytes | int, wanted: Attributes) -> None:
    if wanted.size is not None:
        os.truncate(target, wanted.size)
    if wanted.mode is not None:
        os.chmod(target, wanted.mode)
    if wanted.times is not None:
        os.utime(target, (wanted.times[0], wanted.times[1]))
    if wanted.owner is not None:
        os.chown(target, *wanted.owner)


def one_name(path: bytes) -> Response:
    return Response(NAME, struct.pack(">I", 1) + string(path) + string(path) + struct.pack(">I", 0))


def directory_entries(path: bytes, names: list[bytes]) -> Iterator[bytes]:
    """Each name, its line in the format of `ls -l`, and its attributes."""
    for name in names:
        try:
            info = os.lstat(path + b"/" + name)
        except FileNotFoundError:  # deleted since the listing
            continue
        changed = time.strftime("%b %d %H:%M", time.localtime(info.st_mtime))
        line = f"{stat.filemode(info.st_mode)} {info.st_nlink:3} {info.st_uid:<8} {info.st_gid:<8} {info.st_size:8}"
        yield string(name) + string(f"{line} {changed} ".encode() + name) + encode_attributes(info)


def make_directory(request: Request) -> None:
    path, mode = request.string(), request.attributes().mode
    os.mkdir(path, 0o777 if mode is None else mode)


def rename_without_replacing(request: Request) -> None:
    old, new = request.string(), request.string()
    if os.path.lexists(new):
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST))
    os.rename(old, new)


def file_system(request: Request) -> Response:
    info = os.statvfs(request.string())
    blocks = info.f_bsize, info.f_frsize, info.f_blocks, info.f_bfree, info.f_bavail
    files = info.f_files, info.f_ffree, info.f_favail
    flags = info.f_flag & (os.ST_RDONLY | os.ST_NOSUID)
    return Response(EXTENDED_REPLY, struct.pack(">11Q", *blocks, *files, info.f_fsid % 2**64, flags, info.f_namemax))


class Server:
    """One session, with its open files and directories. A handler that returns None has succeeded."""

    def __init__(self) -> None:
        self._numbers = itertools.count()
        self._files: dict[bytes, int] = {}
        self._directories: dict[bytes, Iterator[bytes]] = {}
        self._handlers: dict[int, Callable[[Request], Response | None]] = {
            3: self._open,
            4: self._close,
            5: self._read,
            6: self._write,
            7: lambda request: Response(ATTRS, encode_attributes(os.lstat(request.string()))),
            8: lambda request: Response(ATTRS, encode_attributes(os.fstat(self._file(request)))),
            9: lambda request: set_attributes(request.string(), request.attributes()),
            10: lambda request: set_attributes(self._file(request), request.attributes()),
            11: self._open_directory,
            12: self._read_directory,
            13: lambda request: os.unlink(request.string()),
            14: make_directory,
            15: lambda request: os.rmdir(request.string()),
            16: lambda request: one_name(os.path.realpath(request.string())),
            17: lambda request: Response(ATTRS, encode_attributes(os.stat(request.string()))),
            18: rename_without_replacing,
            19: lambda request: one_name(os.readlink(request.string())),
            # Clients follow OpenSSH, which has the target first, and not the draft.
            20: lambda request: os.symlink(request.string(), request.string()),
        }
        self._extensions: dict[bytes, Callable[[Request], Response | None]] = {
            b"posix-rename@openssh.com": lambda request: os.rename(request.string(), request.string()),
            b"hardlink@openssh.com": lambda request: os.link(request.string(), request.string()),
            b"fsync@openssh.com": lambda request: os.fsync(self._file(request)),
            b"statvfs@openssh.com": file_system,
            b"limits@openssh.com": lambda _: Response(
                EXTENDED_REPLY, struct.pack(">4Q", MAX_PACKET, MAX_DATA, MAX_DATA, 0)
            ),
        }

    def respond(self, packet: bytes) -> bytes:
        """The response to a packet of at least five bytes. Both are without their lengths."""
        kind, request_id = struct.unpack_from(">B4s", packet)
        if kind == INIT:
            offers = (string(name) + string(b"2" if b"statvfs" in name else b"1") for name in self._extensions)
            return struct.pack(">BI", VERSION, 3) + b"".join(offers)
        try:
            response = self._perform(kind, Request(packet[5:]))
        except OSError as error:
            response = status(STATUS_OF_ERRNO.get(error.errno or 0, FAILURE), error.strerror or "Failure")
        except (struct.error, ValueError, OverflowError) as error:
            response = status(BAD_MESSAGE, str(error))
        return struct.pack(">B4s", response.kind, request_id) + response.body

    def _perform(self, kind: int, request: Request) -> Response:
        handler = self._extensions.get(request.string()) if kind == EXTENDED else self._handlers.get(kind)
        if handler is None:
            return status(UNSUPPORTED, "Operation unsupported")
        return handler(request) or status(OK, "Success")

    def _new_handle(self) -> bytes:
        return b"%d" % next(self._numbers)

    def _file(self, request: Request) -> int:
        """The kernel rejects -1, and so an unknown handle, with EBADF."""
        return self._files.get(request.string(), -1)

    def _open(self, request: Request) -> Response:
        path, wanted, mode = request.string(), request.number(), request.attributes().mode
        flags = {READS | WRITES: os.O_RDWR, WRITES: os.O_WRONLY}.get(wanted & (READS | WRITES), os.O_RDONLY)
        flags |= sum(flag for bit, flag in OPEN_FLAGS.items() if wanted & bit)
        handle = self._new_handle()
        self._files[handle] = os.open(path, flags, 0o666 if mode is None else mode)
        return Response(HANDLE, string(handle))

    def _close(self, request: Request) -> None:
        handle = request.string()
        if self._directories.pop(handle, None) is None:
            os.close(self._files.pop(handle, -1))

    def _read(self, request: Request) -> Response:
        descriptor = self._file(request)
        offset, length = request.numbers("QI")
        data = os.pread(descriptor, min(length, MAX_DATA), offset)
        return Response(DATA, string(data)) if data or not length else status(END_OF_FILE, "End of file")

    def _write(self, request: Request) -> None:
        descriptor, offset, data = self._file(request), request.number("Q"), request.string()
        written = 0
        while written < len(data):
            written += os.pwrite(descriptor, data[written:], offset + written)

    def _open_directory(self, request: Request) -> Response:
        path, handle = request.string(), self._new_handle()
        self._directories[handle] = directory_entries(path, [b".", b"..", *os.listdir(path)])
        return Response(HANDLE, string(handle))

    def _read_directory(self, request: Request) -> Response:
        listing = self._directories.get(request.string())
        if listing is None:
            return status(FAILURE, "No open directory has this handle")
        entries = list(itertools.islice(listing, NAMES_PER_PACKET))
        if not entries:
            return status(END_OF_FILE, "End of file")
        return Response(NAME, struct.pack(">I", len(entries)) + b"".join(entries))


def serve(requests: BinaryIO, responses: BinaryIO) -> None:
    """Runs until the requests end."""
    server = Server()
    while header := requests.read(4):
        length = int.from_bytes(header, "big")
        if not 5 <= length <= MAX_PACKET:
            sys.exit(f"sftp: a packet has 5 to {MAX_PACKET} bytes, not {length}")
        packet = requests.read(length)
        if len(packet) < length:
            sys.exit("sftp: the last packet is incomplete")
        responses.write(string(server.respond(packet)))
        responses.flush()


if __name__ == "__main__":
    serve(sys.stdin.buffer, sys.stdout.buffer)
