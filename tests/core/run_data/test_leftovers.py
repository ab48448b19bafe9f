"""Which files of a published directory an attempt has inherited. The checkpoint is `c`, and `out` is published."""

from orch.core.run_data import leftovers
from orch.core.run_data.leftovers import Start
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.core.run_data.tree import Baseline, Paths, Status, ancestors
from tests.support.cases import cases

FOUND, REWRITTEN = Status(size=1, ctime_ns=1), Status(size=1, ctime_ns=2)


@cases(
    "files, fresh, checkpoint, left, removed",
    uploaded_file_is_no_leftover=({"out/a": "uploaded"}, "", "c", "", ""),
    restored_file_is_a_leftover=({"out/a": "restored"}, "", "c", "out/a", ""),
    file_of_an_earlier_start_is_a_leftover=({"out/a": "written"}, "", "c", "out/a", ""),
    fresh_directory_is_removed=({"out/a": "written", "log/b": "written"}, "out", "c", "log/b", "out out/a"),
    checkpoint_keeps_a_fresh_directory=({"out/a": "written", "c/w": "restored"}, "out", "c", "c/w out/a", ""),
    uploaded_checkpoint_keeps_nothing=({"out/a": "written", "c/w": "uploaded"}, "out", "c", "", "out out/a"),
    empty_checkpoint_directory_stays=({"out/a": "written"}, "out", "out/c", "", "out/a"),
)
def test_start(files, fresh, checkpoint, left, removed):
    origins = {name.encode(): origin for name, origin in files.items()}
    directories = dict.fromkeys(ancestors([*origins, checkpoint.encode() + b"/"]), Status(Kind.DIRECTORY))
    baseline = Baseline(
        listing={path: FOUND for path, origin in origins.items() if origin != "written"},
        restored={path: Entry(path) for path, origin in origins.items() if origin == "restored"},
    )
    listing = directories | dict.fromkeys(origins, FOUND)
    start, paths = leftovers.plan_start(listing, baseline, Paths(checkpoint.encode()), fresh.encode().split())
    assert (sorted(start.leftovers), paths) == (left.encode().split(), removed.encode().split())
    assert start.has_checkpoint == ("c/w" in left)


@cases(
    "kind, found, now, is_restored",
    untouched_leftover=(Kind.FILE, FOUND, FOUND, True),
    rewritten_leftover=(Kind.FILE, FOUND, REWRITTEN, False),
    new_file=(Kind.FILE, None, FOUND, False),
    new_file_that_has_vanished=(Kind.FILE, None, None, False),
    directory_keeps_its_mark=(Kind.DIRECTORY, None, FOUND, None),
)
def test_mark(kind, found, now, is_restored):
    start = Start(leftovers={b"a": found} if found else {})
    for mark in (False, True):
        final = Manifest(entries=(Entry(b"a", kind, is_restored=mark),))
        (entry,) = leftovers.with_leftovers(final, start, {b"a": now} if now else {}).entries
        assert entry.is_restored == (mark if is_restored is None else is_restored)


UPLOADED = Manifest(unchanged=(Entry(b"a", size=1), Entry(b"d", Kind.DIRECTORY, size=1)))
LEFT = Manifest(entries=(Entry(b"a", is_restored=True), Entry(b"d", Kind.DIRECTORY, is_restored=True), Entry(b"new")))


@cases(
    "version, has_checkpoint, origin, finding",
    written_file=(Manifest(entries=(Entry(b"a", size=1),)), False, "", ""),
    uploaded_file=(UPLOADED, False, "upload", "uploaded files that the run did not write: a"),
    uploaded_file_beside_a_checkpoint=(UPLOADED, True, "upload", "uploaded files that the run did not write: a"),
    empty_uploaded_file=(Manifest(unchanged=(Entry(b"a"),)), False, "upload", ""),
    leftover=(LEFT, False, "earlier attempt", "did not continue from a checkpoint: a"),
    leftover_of_continued_work=(LEFT, True, "earlier attempt", ""),
)
def test_warning(version, has_checkpoint, origin, finding):
    assert leftovers.origins(version) == ({b"a": origin} if origin else {})
    for root, advice in (
        (b"local/code/out", "use -publish model:out:fresh"),
        (b"local/out", 'add fresh = ["local/out"] beside publish'),
    ):
        warning = leftovers.warning_of("model", root, version, has_checkpoint=has_checkpoint)
        assert warning.endswith(f"{finding}. To leave them out, {advice}") if finding else not warning


@cases("checkpoint, warns", with_a_checkpoint=(b"local/c", False), without_a_checkpoint=(b"", True))
def test_the_leftovers_of_a_finished_run(checkpoint, warns):
    generation = Manifest(entries=(Entry(b"local/out/a", is_restored=True),), checkpoint=checkpoint)
    files, warning = leftovers.named_afterwards("model", generation, "out")
    assert (files.entries, bool(warning)) == ((Entry(b"a", is_restored=True),), warns)
