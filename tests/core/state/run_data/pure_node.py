"""A task's directory, handled by the functions with which a node restores, lists, stores and publishes files."""

from orch.core.run_data import tree
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.node.run_data.host.scanner import walk
from orch.node.run_data.tasks.undeclared import find_undeclared, watched_uploads

OUT, CHECKPOINT = b"local/code/out", b"local/code/ckpt"
SCRATCH = ["local/code/tmp", "local/tmp"]
OWN_FILES = {
    b"local/plan.json": b"plan",
    b"local/lib/orch_task.zip": b"modules",
    b"local/.orch/repository/HEAD": b"git",
}


def task_path(name):
    """The path in the task directory of a file that users know by this name."""
    if name.startswith(("home/", "parent/")):
        return f"local/{name.removeprefix('parent/')}".encode()
    return f"local/code/{name}".encode()


def user_name(path):
    """The reverse of `task_path`."""
    name = path.decode().removeprefix("local/")
    return name.removeprefix("code/") if name.startswith(("code/", "home/")) else f"parent/{name}"


def file_entry(path, content, contents):
    """A file of one chunk, which is added to `contents`."""
    contents[digest := digest_of(content)] = content
    return Entry(path, size=len(content), digest=digest, chunks=digest)


class Disk:
    """The task directory of one allocation. `contents` has the content of each chunk, by digest."""

    def __init__(self, root, contents, paths, upload, generation):
        self._root, self._contents, self._paths, self._entries = root, contents, paths, {}
        stored = tree.mapped(generation, paths)
        for entry in tree.overlay(upload, stored).values():
            if entry.kind is Kind.FILE:
                self._put(entry.path, contents[entry.digest])
        declared = {entry.path: entry for entry in upload.below(paths.roots)}
        others = [entry for entry in upload.entries if entry.path not in declared]
        self._baseline = tree.Baseline(
            listing=dict(walk(root, paths.roots)),
            uploaded=declared,
            restored={entry.path: entry for entry in stored.entries},
            other_uploads=tuple(entry.path for entry in others if entry.kind is not Kind.DIRECTORY),
            watched=watched_uploads(root, others),
        )

    def _put(self, path, content):
        file = self._root / path.decode()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        self._entries[path] = file_entry(path, content, self._contents)

    def write(self, files):
        for name, content in files.items():
            self._put(task_path(name), content)
        for path in (b"local/.orch/packages/own/bin/pip", b"local/.orch/repository/HEAD", b"local/.orch-starts"):
            self._put(path, b"written by orch")

    def undeclared(self, scratch):
        return find_undeclared(self._root, self._paths.roots, self._baseline, scratch)

    def generation(self, undeclared, *, declares_outputs):
        baseline, listing = self._baseline, dict(walk(self._root, self._paths.roots))
        entries = tuple(tree.generation_entries(baseline.written(listing), self._entries, baseline))
        unchanged = listing.keys() - {entry.path for entry in entries}
        return Manifest(
            files={
                FileRole.WRITTEN: entries,
                FileRole.DELETED: tuple(tree.removed_entries(listing, baseline)),
                FileRole.UNCHANGED: tuple(tree.unchanged_entries(unchanged, self._entries, baseline)),
                FileRole.UNDECLARED: tuple(tree.edited_entries(undeclared.kept, self._entries, baseline)),
                **undeclared.names(),
            },
            checkpoint=self._paths.checkpoint,
            outputs=self._paths.outputs,
            has_only_published=bool(self._paths.outputs) and not declares_outputs,
        )


def upload_of(files, contents):
    by_path = OWN_FILES | {task_path(name): data for name, data in files.items()}
    return Manifest.plain(file_entry(path, data, contents) for path, data in by_path.items())
