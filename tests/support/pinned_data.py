"""The data that earlier releases wrote, in `tests/compat`."""

from __future__ import annotations

import gzip
import json
import tarfile
from pathlib import Path

import zstandard

PINNED = sorted(path.parent for path in Path(__file__).parents[1].glob("compat/*/expected.json.gz"))


def read_expected(fixtures):
    return json.loads(gzip.decompress((fixtures / "expected.json.gz").read_bytes()))


def unpack(path, directory):
    with zstandard.open(path) as packed, tarfile.open(fileobj=packed, mode="r|") as tar:
        tar.extraction_filter = lambda member, _: member
        tar.extractall(directory)
    return directory
