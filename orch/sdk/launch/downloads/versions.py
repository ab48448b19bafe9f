"""Reads the list and the content of a version of named data, of the caller's team or of another team."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import chain
from typing import Final, final
from urllib.parse import quote

import msgspec

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Source, read_content, read_files
from orch.core.run_data import manifest as manifests
from orch.core.run_data.data_trees import contest_warning
from orch.core.run_data.manifest import Entry, Manifest
from orch.core.run_data.manifest_pages import joined, read_pages
from orch.core.run_data.reuse import PackedFiles
from orch.core.run_data.sharing import is_intact
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound, StorageError
from orch.model.run_data.data_refs import DataRef
from orch.model.run_data.owners import UploadOwner, key_of
from orch.model.run_data.stored import DIGEST_BYTES, Content
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import OUTAGE_SECONDS, open_store

log: Final = logging.getLogger("orch.sdk")


@contextmanager
def open_version(client: Client, pinned: DataRef) -> Iterator[tuple[Source, list[Manifest]]]:
    """A source of the version's content, and the manifest of each rank. Raises: OrchError."""
    if pinned.namespace:
        shared = SharedVersion(client, str(pinned))
        yield shared, [shared.manifest]
        return
    with open_chunks(client) as remote:
        ranks = read_files(remote, own_manifests(client, str(pinned)))
        if warning := contest_warning(str(pinned), ranks):
            log.warning("%s", warning)
        yield remote, ranks


def open_chunks(client: Client) -> AbstractContextManager[Remote]:
    """The chunks of the client's namespace. The store's requests name an owner, so this names an empty upload."""
    return open_store(client, (client.namespace or "default", key_of(UploadOwner(upload_id=""))), OUTAGE_SECONDS)


def own_manifests(client: Client, ref: str) -> list[Content]:
    """Where the manifest of each rank is, for a version of the client's namespace. Raises: OrchError."""
    reply = patiently(lambda: client.get(f"/v1/run-data/version/{quote(ref)}"))
    return msgspec.convert(reply.data, list[Content])


def packed_files(client: Client, name: str) -> PackedFiles:
    """The small files of a name's newest version; none if the caller cannot read a version. Raises: OrchError."""
    with suppress(NotFound, Forbidden, BadRequest, DataLost), open_chunks(client) as remote:
        encoded = (read_content(remote, content) for content in own_manifests(client, name))
        pages = chain.from_iterable(map(read_pages, encoded))
        return PackedFiles(entry for page in pages for entry in page.stored_entries)
    return PackedFiles()


@final
class SharedVersion:
    """Another team's version, and a `Source` for the blocks of its `manifest`. Raises: OrchError.

    The parameter `joined` is for servers of release 0.6.0, which otherwise list each small file as a block.
    """

    def __init__(self, client: Client, ref: str) -> None:
        self._client = client
        self._ref = quote(ref)
        self.manifest = patiently(lambda: joined(self._pages()))
        self._files: dict[bytes, list[Entry]] = {}
        """Of each block that has a serial number."""
        for entry in self.manifest.entries:
            if len(entry.chunks) == DIGEST_BYTES and entry.chunks != entry.digest:
                self._files.setdefault(entry.chunks, []).append(entry)

    def _pages(self) -> Iterator[Manifest]:
        for line in _lines(self._client.read(f"/v1/run-data/version/{self._ref}", joined=True)):
            if element := line.strip(b"[,]"):
                yield manifests.decode(msgspec.json.decode(element, type=Content).inline)

    def prepare(self, digests: Sequence[bytes]) -> None:
        """The server locates each block."""

    def get(self, digest: bytes) -> bytes:
        path, query = f"/v1/run-data/shared/{self._ref}", {"digest": digest.hex(), "joined": True}
        content = patiently(lambda: b"".join(self._client.read(path, **query)))
        if not is_intact(digest, content, self._files.get(digest, ())):
            raise StorageError(f"block {digest.hex()[-16:]} does not match its manifest")
        return content


def _lines(parts: Iterable[bytes]) -> Iterator[bytearray]:
    line = bytearray()
    for part in parts:
        *ends, rest = part.split(b"\n")
        for end in ends:
            yield line + end
            line.clear()
        line += rest
    yield line
