"""A task's files in memory, handled by the pure functions with which a node restores, stores and publishes."""

from itertools import count

from orch.core.run_data import tree
from orch.core.run_data.data_trees import subtree
from orch.core.run_data.manifest import Entry, Kind, Manifest

OUT, CHECKPOINT = b"local/out", b"local/ckpt"
PATHS = tree.Paths(CHECKPOINT, (OUT,))
_clock = count(1)


def file_entry(path):
    return Entry(path, size=1, digest=path.ljust(32)[-32:], chunks=bytes(32))


class Disk:
    """The task directory of one allocation."""

    def __init__(self, upload, generation):
        stored = tree.mapped(generation, PATHS)
        self.entries, self.listing = {}, {}
        for entry in tree.overlay(upload, stored).values():
            self._put(entry)
        uploaded, restored = ({entry.path: entry for entry in one.entries} for one in (upload, stored))
        self.baseline = tree.Baseline(listing=dict(self.listing), uploaded=uploaded, restored=restored)

    def _put(self, entry):
        self.entries[entry.path] = entry
        self.listing[entry.path] = tree.Status(kind=entry.kind, size=entry.size, ctime_ns=next(_clock))

    def write(self, path):
        self._put(Entry(tree.parent_of(path), Kind.DIRECTORY))
        self._put(file_entry(path))

    def generation(self):
        entries = tuple(tree.generation_entries(self.baseline.written(self.listing), self.entries, self.baseline))
        unchanged = self.listing.keys() - {entry.path for entry in entries}
        return Manifest(
            entries=entries,
            removed=tuple(tree.removed_entries(self.listing, self.baseline)),
            unchanged=tuple(tree.unchanged_entries(unchanged, self.entries, self.baseline)),
            checkpoint=CHECKPOINT,
        )

    def published(self):
        return subtree(self.generation(), OUT)
