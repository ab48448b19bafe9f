"""Stores the checkpoint of a worker's running item, by the rules for a run's checkpoint."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection
from typing import NamedTuple, final

from orch.core.run_data import lineage as lineages
from orch.core.run_data import tree
from orch.core.run_data.items import Item, item_generation
from orch.core.run_data.lineage import Ending, Lineage
from orch.core.run_data.manifest import Manifest
from orch.node.processes.freezer import Freezer
from orch.node.run_data.tasks.item_data import item_part
from orch.node.run_data.tasks.snapshot import FileChanged
from orch.node.run_data.tasks.storer import Storer
from orch.node.run_data.tasks.transfers import Notices
from orch.node.run_data.tasks.uploader import Subject
from orch.node.state.context import TaskContext


class ItemStart(NamedTuple):
    """The checkpoint at an item's start."""

    listing: tree.Listing
    lineage: Lineage = Lineage()


@final
class ItemSaves:
    """Watches the checkpoint of one item, and stores each save while the item runs.

    `is_running` says whether the worker still runs this item. Only one thread at a time may call the methods.
    """

    def __init__(
        self,
        context: TaskContext,
        notices: Notices,
        item: Item,
        start: ItemStart,
        is_running: Callable[[], bool],
        find_freezer: Callable[[], Freezer | None],
    ) -> None:
        self.item = item
        self.has_stored = False
        """Whether a save from the time when the item ran has reached its commit."""
        self._notices = notices
        self._is_running = is_running
        subject = Subject(
            tree.Paths(item.checkpoint),
            item_part(context, item),
            tree.Baseline(listing=start.listing),
            lineages.started(start.lineage, time.time_ns()),
            as_stored=self._as_stored,
        )
        self._storer = Storer(context, notices, subject, find_freezer)

    def poll(self, is_over: threading.Event, may_have_ended: Callable[[], bool]) -> float:
        """Store the checkpoint if it has a new save. Returns the seconds until the next poll, as `Storer.poll`."""
        return self._storer.poll(is_over, may_have_ended)

    def _as_stored(self, manifest: Manifest) -> Manifest:
        """The manifest of a save under the item's own paths. Raises: FileChanged, which abandons the save."""
        if not self._is_running():  # the files may be those of the next item
            raise FileChanged(self.item.checkpoint)
        self.has_stored = True
        return item_generation(manifest, self.item, ())

    def note_retry(self, lineage: Lineage) -> None:
        """The item runs again on the same files. `lineage` is the state after its exit."""
        self._storer.lineage = lineage
        self._storer.note_start()

    def note_exit(
        self, ending: Ending, open_at_end: Collection[bytes], exited_at: float, *, was_stopped: bool
    ) -> Lineage:
        """Record how the item has ended, and tell the user if that was during a save. Raises: OSError."""
        evidence = self._storer.note_exit(ending, open_at_end, exited_at, was_stopped=was_stopped)
        if evidence:
            self._notices.tell(
                f"Item {self.item.number} ended during a save ({evidence}): the next attempt prefers an earlier save"
            )
        return self._storer.lineage
