"""The files of an array's items, from listings of earlier releases and from manifests that a task may have forged."""

import asyncio
import json
from base64 import b64encode

import pytest

from orch.core.run_data import manifest as manifests
from orch.core.run_data.manifest import Role
from orch.formats.run_data.item_listings import ItemFile
from orch.model.errors import BadRequest, DataLost
from orch.model.runs.calls import VALUES_PREFIX, Outcome, OutcomePage
from orch.model.runs.item_records import INLINE
from orch.server.api.runs import files, item_files
from tests.server.lone_server import enter_request, register
from tests.server.lone_server import server as server
from tests.support import run_blocks
from tests.support.cases import cases

ROWS = (("out", "directory", 0), ("out/link", "link", 0), ("out/score", "file", 3))
LISTING = json.dumps([ItemFile(name, kind, 0o644, 0, size, "", "") for name, kind, size in ROWS]).encode()
FORGED = manifests.encode(manifests.Manifest.plain([manifests.Entry(b"out", size=1, chunks=b"d" * 32)]))
BLOBS = {
    f"{VALUES_PREFIX}data": b"log0.9" + LISTING,
    f"{VALUES_PREFIX}forged": FORGED,
    "result-0": manifests.encode(manifests.Manifest()),
}


@pytest.fixture
async def find(server, monkeypatch):
    """Reads a file of item 7, whose listing or manifest is at a place."""
    job = await register(server, "array", Orch=run_blocks.array(7, Outputs=["out"]))
    await server.run_data.contents.write(("default", "array", job.create_index), BLOBS, inline_bytes=0)

    async def read(place):
        enter_request(server)
        page = OutcomePage(
            outcomes=(Outcome(head=f"item 7 0 3 0 {VALUES_PREFIX}data.0 {len(LISTING)} {place}".encode()),)
        )
        monkeypatch.setattr(server.call_logs, "ask", lambda *_: asyncio.sleep(0, page))
        tree = await item_files.tree_of_items(server, job, (), 7, Role.OUTPUTS)
        (file,) = (file for file in tree.files if file.name == "out/score")
        content = b"".join([block async for block in tree.blocks(server, file)])
        return content, await item_files.item_outputs(server, job)

    return read


@cases("place", in_the_head=INLINE + b64encode(LISTING).decode(), in_a_blob=f"{VALUES_PREFIX}data.6")
async def test_a_listing(find, place):
    content, outputs = await find(place)
    assert (content, outputs.file_count, outputs.size) == (b"0.9", 2, 3)
    assert [(file.name, file.is_link) for file in outputs.files] == [("out/link", True), ("out/score", False)]


async def test_a_task_cannot_point_the_summary_at_other_data(find):
    for place in (f"@{VALUES_PREFIX}missing.0", "@result-0.0", f"@{VALUES_PREFIX}forged.0", f"{VALUES_PREFIX}data.7"):
        with pytest.raises(DataLost, match="is damaged"):
            await find(place)


async def test_a_server_reads_no_huge_listing_or_manifest(find, monkeypatch):
    monkeypatch.setattr(files, "MAX_MANIFEST_BYTES", 1)
    for place in (f"{VALUES_PREFIX}data.6", f"@{VALUES_PREFIX}forged.0"):
        with pytest.raises(BadRequest, match="too many files"):
            await find(place)
