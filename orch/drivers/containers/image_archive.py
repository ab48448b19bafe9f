"""Rewrites an image archive on its way to the daemon, so that the archive's author chooses no tag."""

from __future__ import annotations

import json
import lzma
import posixpath
import tarfile
import zlib
from collections.abc import Callable, Iterator
from typing import IO, Any, Final

import zstandard

DOCKER_INDEX: Final = "manifest.json"
OCI_INDEX: Final = "index.json"
NAMING_FILES: Final = (DOCKER_INDEX, OCI_INDEX, "repositories")
NAME_ANNOTATIONS: Final = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
MAX_READ_BYTES: Final = 1 << 20
MAX_MEMBERS: Final = 20_000
MAX_HEADER_BYTES: Final = 8 << 10


class BadArchive(Exception):
    """The file is not an image archive."""


class _Member(tarfile.TarInfo):
    """A member of an image archive, with a limit on the size of its headers.

    `tarfile` reads an extended header into memory, whatever size the archive claims.
    """

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if self.size < 0 or (self.size > MAX_HEADER_BYTES and not self.isreg()):
            raise BadArchive("it has a header of an invalid size")
        return super()._proc_member(archive)  # type: ignore[misc]  # the hook that tarfile offers to subclasses


def retagged(file: IO[bytes], tag_for: Callable[[str], str]) -> Iterator[bytes]:
    """The archive as a plain tar stream, with `tag_for` applied to each image's names. Raises: BadArchive.

    Headers and indexes are rebuilt from known fields, so the daemon's parsers can find no name that this code missed.
    """
    indexes: dict[str, object] = {}
    try:
        with _opened(file) as archive:
            for count, member in enumerate(archive):
                name = posixpath.normpath("/" + member.name).lstrip("/")
                if count > MAX_MEMBERS or "\0" in name + member.linkname:
                    raise BadArchive("it has too many files, or an invalid file name")
                content = archive.extractfile(member) if member.isreg() else None
                if content is not None and name in (DOCKER_INDEX, OCI_INDEX):
                    rewrite = _docker_index if name == DOCKER_INDEX else _oci_index
                    indexes[name] = rewrite(json.loads(content.read(MAX_READ_BYTES)), tag_for)
                elif name and not _may_name_images(name) and not _may_name_images(member.linkname):
                    yield from _copy(name, member, content)
    except tarfile.TarError, EOFError, zlib.error, lzma.LZMAError, zstandard.ZstdError, OSError:
        raise BadArchive("it is not a complete tar file, plain or compressed with gzip, bzip2, xz or zstd") from None
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        raise BadArchive("its list of images is invalid") from None
    if not indexes:
        raise BadArchive(f"it has neither {DOCKER_INDEX} nor {OCI_INDEX}: write it with `docker save` or `podman save`")
    for name, index in indexes.items():
        data = json.dumps(index).encode()
        yield _header(name, tarfile.REGTYPE, size=len(data)) + _padded(data)
    yield bytes(2 * tarfile.BLOCKSIZE)


def _opened(file: IO[bytes]) -> tarfile.TarFile:
    is_zstd = file.read(len(zstandard.FRAME_HEADER)) == zstandard.FRAME_HEADER
    file.seek(0)
    if not is_zstd:
        return tarfile.open(fileobj=file, tarinfo=_Member)
    plain = zstandard.ZstdDecompressor().stream_reader(file, read_across_frames=True)
    return tarfile.open(fileobj=plain, mode="r|", tarinfo=_Member)


def _may_name_images(path: str) -> bool:
    """A link can lead from any directory to the top, so the directory of such a file does not matter."""
    return any(part in NAMING_FILES for part in path.lower().split("/"))


def _copy(name: str, member: tarfile.TarInfo, content: IO[bytes] | None) -> Iterator[bytes]:
    if content is not None:
        yield _header(name, tarfile.REGTYPE, size=member.size)
        while data := content.read(MAX_READ_BYTES):
            yield _padded(data)  # only the last read is short
    elif member.isdir() or member.issym() or member.islnk():
        yield _header(name, member.type, target=member.linkname)


def _header(name: str, kind: bytes, *, size: int = 0, target: str = "") -> bytes:
    header = tarfile.TarInfo(name)
    header.type = kind
    header.size = size
    header.linkname = target
    header.mode = 0o755
    return header.tobuf()


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % tarfile.BLOCKSIZE)


def _docker_index(images: Any, tag_for: Callable[[str], str]) -> object:
    return [
        {
            "Config": image["Config"],
            "Layers": image["Layers"],
            "RepoTags": [tag_for(name) for name in image.get("RepoTags") or [f"#{position}"]],
        }
        for position, image in enumerate(images)
    ]


def _oci_index(index: Any, tag_for: Callable[[str], str]) -> object:
    manifests = []
    for position, manifest in enumerate(index["manifests"]):
        annotations = manifest.get("annotations") or {}
        name = next(filter(None, map(annotations.get, NAME_ANNOTATIONS)), f"#{position}")
        kept = {key: manifest[key] for key in ("mediaType", "digest", "size", "platform") if key in manifest}
        manifests.append({**kept, "annotations": dict.fromkeys(NAME_ANNOTATIONS, tag_for(name))})
    return {"schemaVersion": 2, "manifests": manifests}
