"""Stores the checkpoint of a worker's running item, by the rules for a run's checkpoint."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from typing import final

from orch.rundata.core import tree
from orch.rundata.core.manifest import Manifest
from orch.rundata.core.saves import Ending
from orch.runtime.context import TaskContext
from orch.runtime.run_data.item_data import Item, item_generation, item_part
from orch.runtime.run_data.snapshot import FileChanged
from orch.runtime.run_data.storer import Storer, Subject
from orch.runtime.run_data.transfers import Notices


@final
class ItemSaves:
    """`initial` is the checkpoint at the item's start. One thread at a time calls the methods."""

    def __init__(
        self, context: TaskContext, notices: Notices, item: Item, initial: tree.Listing, is_running: Callable[[], bool]
    ) -> None:
        self.item = item
        self.has_stored = False
        self._notices = notices
        self._is_running = is_running
        baseline = tree.Baseline(listing=initial)
        subject = Subject(tree.Paths(item.checkpoint), item_part(context, item), baseline, self._as_stored)
        self._storer = Storer(context, notices, subject)

    def poll(self, is_over: threading.Event) -> float:
        """See `Storer.poll`."""
        return self._storer.poll(is_over)

    def _as_stored(self, manifest: Manifest) -> Manifest:
        if not self._is_running():  # the files may be those of the next item
            raise FileChanged(self.item.checkpoint)
        self.has_stored = True
        return item_generation(manifest, self.item, ())

    def is_torn(self, ending: Ending, open_at_stop: Collection[bytes], exited_at: float) -> bool:
        """Whether the item has ended during a save, which the user then learns. Raises: OSError."""
        if evidence := self._storer.interrupted_save(ending, open_at_stop, exited_at):
            self._notices.tell(
                f"Item {self.item.number} ended during a save ({evidence}): no attempt will continue from that save"
            )
        return bool(evidence)
