"""The output files of an array's items, as manifests that an ordinary download applies."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import read_content, read_generation
from orch.core.run_data import manifest as manifests
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.item_manifests import outputs_by_item, with_item_names
from orch.core.run_data.manifest import Entry, Manifest
from orch.core.run_data.tree import ancestors
from orch.formats.run_data.listed_blocks import ListedBlocks, sha256
from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.model.responses.job_blocks import ArrayRun
from orch.model.run_data.stored import JobKey
from orch.model.runs.item_records import INTERRUPTED
from orch.model.runs.run_json import run_of
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.function.results import OutcomeReader
from orch.sdk.launch.downloads import outputs as stored
from orch.sdk.launch.downloads.checkout import Checkout, decoded
from orch.sdk.launch.downloads.outputs import Download, Stored
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import OUTAGE_SECONDS, listed, open_store, shown

_CODE: Final = b"local/code"


class _Output(NamedTuple):
    """One output file of an array's item.

    The entry's path is from the working directory. `is_listed`: the item has a listing, and no manifest.
    """

    item: int
    entry: Entry
    is_listed: bool = False


def _array_of(client: Client, job: JobKey, *, checkpoint: bool, item_directories: bool) -> ArrayRun | None:
    """The block of an array with outputs; None for any other download. Raises: BadRequest."""
    request = api.get_job(job[1], namespace=job[0] or None, history=True)
    with suppress(Forbidden, NotFound):
        array = None if checkpoint else run_of(patiently(lambda: request.send(client))).get("Array")
        if array is not None and array.get("Outputs"):
            return {**array, "ItemDirectories": True} if item_directories else array
        if item_directories:
            raise BadRequest("item directories apply only to the outputs of an array")
    return None


def describe(
    client: Client, job: JobKey, *, checkpoint: bool, item_directories: bool = False, generation: str = ""
) -> Stored:
    """As `outputs.describe`, but also for an array."""
    if not (
        array := _array_of(client, job, checkpoint=checkpoint or bool(generation), item_directories=item_directories)
    ):
        return stored.describe(client, job, generation=generation)
    with open_store(client, job, OUTAGE_SECONDS) as remote:
        return Stored(manifests=_ItemOutputs(client, job, remote, array).manifests)


def download(
    client: Client,
    job: JobKey,
    directory: Path,
    *,
    checkpoint: bool,
    warn: Callable[[str], None],
    item_directories: bool = False,
    generation: str = "",
) -> Download:
    """As `outputs.download`, but also for an array."""
    if not (
        array := _array_of(client, job, checkpoint=checkpoint or bool(generation), item_directories=item_directories)
    ):
        return stored.download(client, job, directory, checkpoint=checkpoint, warn=warn, generation=generation)
    names = []
    with open_store(client, job, OUTAGE_SECONDS) as remote:
        outputs = _ItemOutputs(client, job, remote, array)
        for manifest, is_listed in zip(outputs.manifests, (False, True), strict=True):
            if written := Stored(manifests=[manifest]).changes(checkpoint=False)[0]:
                checkout = Checkout(directory, job[1], digest_block=sha256 if is_listed else digest_of)
                names += stored.check_out(checkout, outputs.blocks if is_listed else remote, written, {}, warn)
    for note in outputs.notes:
        warn(note)
    return Download(names, bool(names), Stored(manifests=outputs.manifests))


@final
class _ItemOutputs:
    """What the items wrote, under local names. The second of `manifests` has the files that `blocks` serves."""

    def __init__(self, client: Client, job: JobKey, remote: Remote, array: ArrayRun) -> None:
        self._reader = OutcomeReader(client, *job, math.inf)
        self._remote = remote
        self._declared = array.get("Outputs") or []
        self._items = self._reader.items()
        self.blocks = ListedBlocks(self._reader.contents)
        self.notes: list[str] = []
        outputs = list(self._finished())
        if len(self._items) < array["Items"]:
            outputs += self._interrupted()
        paths = {output.entry.path for output in outputs}
        present = set(map(decoded, paths | ancestors(paths)))
        named = list(_in_directories(outputs) if array.get("ItemDirectories") else self._merged(outputs))
        self.manifests = [_manifest(named, is_listed=False), _manifest(named, is_listed=True)]
        if unwritten := [name for name in self._declared if name not in present]:
            self.notes.append(f"Warning: no item has written the output {listed(unwritten)}")

    def _finished(self) -> Iterator[_Output]:
        contents = self._reader.contents
        by_blob: dict[str, dict[int, list[Entry]]] = {}
        for item in self._items:
            if not (blob := item._head.manifest):
                entries = self.blocks.entries(item._head, self._declared)
                yield from (_Output(item.index, entry, is_listed=True) for entry in entries)
                continue
            if blob not in by_blob:
                manifest = manifests.decode(b"".join(read_content(self._remote, contents.locate(blob))))
                by_blob[blob] = outputs_by_item(manifest, self._declared)
            yield from (_Output(item.index, entry) for entry in by_blob[blob].pop(item.index, ()))

    def _interrupted(self) -> Iterator[_Output]:
        """What the items without an outcome had written when their workers ended."""
        newest: dict[int, list[Entry]] = {}
        for generation in reversed(self._remote.describe().generations):
            with suppress(NotFound):  # a running item has replaced the generation
                newest |= outputs_by_item(read_generation(self._remote, generation), self._declared, INTERRUPTED + b"/")
        indexes = sorted(newest.keys() - {item.index for item in self._items})
        if indexes:
            self.notes.append(
                f"Warning: the files of interrupted items are not final: {listed(list(map(str, indexes)))}"
            )
        return (_Output(index, entry) for index in indexes for entry in newest[index])

    def _merged(self, outputs: Sequence[_Output]) -> Iterator[_Output]:
        entries, renamed = with_item_names([(output.item, output.entry) for output in outputs])
        if renamed:
            shared = listed(sorted({decoded(path) for _, path in renamed}))
            self.notes.append(
                f"Several items wrote {shared}, so each file has its item's index in the name, "
                f"as in {shown(decoded(next(iter(renamed.values()))))}; -item-directories keeps the names"
            )
        return (output._replace(entry=entry) for output, entry in zip(outputs, entries, strict=True))


def _in_directories(outputs: Sequence[_Output]) -> Iterator[_Output]:
    for item, entry, is_listed in outputs:
        yield _Output(item, replace(entry, path=b"item-%d/%s" % (item, entry.path)), is_listed)


def _manifest(outputs: Sequence[_Output], *, is_listed: bool) -> Manifest:
    by_path = {output.entry.path: output.entry for output in outputs if output.is_listed == is_listed}
    entries = tuple(replace(by_path[path], path=_CODE + b"/" + path) for path in sorted(by_path))
    encoded = manifests.encode(Manifest(entries=entries, outputs=(_CODE,)))
    return manifests.decode(encoded)  # which rejects a path that leads elsewhere
