"""Makes a generation cost the servers only what has changed: a node names its unchanged chunks by their addresses."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import final

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.run_data import folds, index_objects, protocol
from orch.model.errors import DataLost, NotFound
from orch.model.run_data import spans
from orch.model.run_data.segments import STRIDE
from orch.model.run_data.stored import DataRecord


@final
class Increments:
    """For the generations of one rank. Methods block, and raise OrchError."""

    def __init__(self, rank: int) -> None:
        self._rank = rank
        self._addresses: dict[bytes, int] = {}

    def keep(self, remote: Remote, sender: Sender, digests: Sequence[bytes]) -> set[bytes]:
        """As `Sender.keep`."""
        known = {digest: self._addresses[digest] for digest in digests if digest in self._addresses}
        if len(digests) - len(known) >= folds.MIN_ROWS:
            with suppress(NotFound, DataLost):  # a manifest was replaced or lost
                self._learn(remote, set(digests), into=known)
        if known:
            kept = spans.pack_spans((address, 1) for address in sorted(known.values()))
            doubted = {*remote.call(protocol.DOUBTED, kept)}
            known = {digest: address for digest, address in known.items() if address // STRIDE not in doubted}
        self._addresses = known
        return sender.keep([digest for digest in digests if digest not in known])

    def folded(self, record: DataRecord) -> DataRecord:
        """The form in which to commit the record that follows `keep`."""
        return spans.moved(record, self._addresses, {}) if self._addresses else record

    def _learn(self, remote: Remote, wanted: set[bytes], *, into: dict[bytes, int]) -> None:
        """Read the job's manifests, this rank's newest first, until few addresses are unknown."""

        def order(record: DataRecord) -> tuple[bool, int]:
            return record.part is None or record.part.rank != self._rank, -record.index

        seen: dict[int, int] = {}
        for record in sorted(remote.folded_records(), key=order):
            if len(wanted) - len(into) < folds.MIN_ROWS:
                return
            masks = {at: mask | seen.get(at, 0) for at, mask in spans.masks_in(record.spans).items()}
            if not masks.items() <= seen.items():
                seen |= masks
                addresses = index_objects.addresses_in(record, read_manifest(remote, record))
                into.update((digest, address) for digest, address in addresses.items() if digest in wanted)
