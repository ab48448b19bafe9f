"""Checkpoints and outputs as release 0.3.0 stored them."""

import hashlib
import io
import tarfile
from random import Random

import msgspec

from orch.formats.run_data.archive_names import Archive, Head

CHECKPOINT, OUTPUT = (Archive(kind, "0" * 8, 1, 0) for kind in ("checkpoint", "output"))


def member(name, size=0, **fields):
    info = tarfile.TarInfo(name)
    for field, value in {"size": size, "mode": 0o640, "mtime": 12.5, "uid": 3, "gid": 4, **fields}.items():
        setattr(info, field, value)
    return info


def packed(*members):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for info in members:
            archive.addfile(info, io.BytesIO(Random(info.name).randbytes(info.size)))
        end = stream.tell() + 2 * tarfile.BLOCKSIZE
    return stream.getvalue()[:end]


def blobs_of(archive, data, work="w"):
    head = Head(parts=2, size=len(data), sha256=hashlib.sha256(data).hexdigest(), work=work)
    return {archive.name: msgspec.json.encode(head), archive.part(0): data[:99], archive.part(1): data[99:]}
