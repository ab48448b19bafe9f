"""A damaged file gives an error with a message, or counts as absent. With a checksum, it never gives other content."""

import ast
import re
import sys

import pytest

from orch.model.errors import OrchError
from tests.security.stored_files import SAMPLES
from tests.support.paths import ROOT

SOURCE = ROOT / "orch"
MAX_OFFSETS = 200
"""Of a larger file, which is a database, so many of the bytes that are not zero are damaged."""
READS = re.compile(r"read_bytes\b|read_text\(|\.read\(|json\.load\(")
DECODES = re.compile(r"json\.loads?\(|(json|msgpack)\.decode\(|(?<![.\w])(unpack|decode)\(")
WITHOUT_SAMPLE = (
    # the files of users and of other programs
    "cli/", "sdk/launch/imports/", "common/run_data/bucket.py:read_key", "drivers/containers/files_limit.py",
    "drivers/containers/image_archive.py", "drivers/containers/registry_login.py", "node/gpu/cdi.py",
    "node/networking/cni.py:_described", "node/artifacts/fetch/gcs.py",
    # messages
    "common/platform/windows/sockets.py", "node/artifacts/fetch/__main__.py", "node/artifacts/fetch/child.py",
    "node/supervisor/windows/", "sdk/launch/downloads/versions.py", "sdk/launch/pins/",
    "server/api/", "server/regions/",
    # blobs, which the store has verified as chunks
    "server/run_data/call_",
    # files in a task's own directory, whose damage fails only that task
    "task/",
    # files that take a whole running task to write
    "formats/node/old_baseline.py", "node/run_data/tasks/upload_tree.py",
)  # fmt: skip
"""The starts of the functions that no sample reaches."""


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def damaged_forms(intact):
    """What was done, the resulting bytes, and whether a crash during a write could have left them."""
    offsets = range(len(intact.rstrip(b"\0")))
    if len(offsets) > 1000:
        written = [offset for offset in offsets if intact[offset]]
        offsets = written[:: -(-len(written) // MAX_OFFSETS)]
    for offset in offsets:
        for bit in (0x01, 0x80):  # another character, and no UTF-8
            flipped = intact[:offset] + bytes([intact[offset] ^ bit]) + intact[offset + 1 :]
            yield f"bit {bit:#x} of byte {offset} flipped", flipped, False
        yield f"cut at byte {offset}", intact[:offset], True
    yield "all zeros", bytes(len(intact)), False
    yield "written twice", intact * 2, False


def fault_of(stored, expected, is_cut):
    try:
        found = stored.read()
    except OrchError:
        return None
    except Exception as error:
        return f"raises {type(error).__name__}"
    if stored.instead is not None and found not in (expected, *stored.instead, *(stored.if_cut if is_cut else ())):
        return "gives other content"
    return None


@pytest.mark.parametrize("write", SAMPLES, ids=lambda write: write.__name__)
def test_damage_is_reported_or_counts_as_absence(write, tmp_path):
    stored = write(tmp_path)
    intact, neighbours = stored.file.read_bytes(), set(stored.file.parent.iterdir())
    expected, faults = stored.read(), {}
    for what, damaged, is_cut in damaged_forms(intact):
        for leftover in set(stored.file.parent.iterdir()) - neighbours:
            leftover.unlink()
        stored.file.write_bytes(damaged)
        if fault := fault_of(stored, expected, is_cut):
            faults.setdefault(fault, what)
    assert faults == {}


def decoders_of_files():
    """Each function that both reads and decodes, as `PATH:NAME`."""
    for path in SOURCE.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if READS.search(source) and DECODES.search(source):  # parsing all is slow
            lines = source.splitlines()
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                    body = "\n".join(lines[node.body[0].lineno - 1 : node.end_lineno])
                    if READS.search(body) and DECODES.search(body):
                        yield f"{path.relative_to(SOURCE).as_posix()}:{node.name}"


def test_every_function_that_decodes_a_file_has_a_sample(tmp_path):
    called = set()
    for write in SAMPLES:
        directory = tmp_path / write.__name__
        directory.mkdir()
        read = write(directory).read
        sys.setprofile(lambda frame, *_: called.add(f"{frame.f_code.co_filename}:{frame.f_code.co_name}"))
        try:
            read()
        finally:
            sys.setprofile(None)
    unreached = {name for name in decoders_of_files() if str(SOURCE / name) not in called}
    assert {name for name in unreached if not name.startswith(WITHOUT_SAMPLE)} == set(), "add a sample"
    assert [prefix for prefix in WITHOUT_SAMPLE if not any(name.startswith(prefix) for name in unreached)] == []
