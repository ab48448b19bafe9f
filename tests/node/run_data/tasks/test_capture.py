"""Which files a rank must read again, although their status is the same."""

import mmap
from types import SimpleNamespace

from orch.core.run_data.lineage import Lineage
from orch.core.run_data.pacing import Timing
from orch.core.run_data.tree import Baseline, Paths
from orch.model.run_data.stored import Part
from orch.node.run_data.tasks.capture import Capture
from orch.node.run_data.tasks.uploader import Subject
from tests.support.wait import wait_until


def test_a_mapped_file_is_never_taken_for_unchanged(tmp_path):
    (directory := tmp_path / "local/c").mkdir(parents=True)
    subject = Subject(Paths(b"local/c", ()), Part(slot="0", attempt=1, number=1), Baseline(), Lineage())
    capture = Capture(tmp_path, subject, None, Timing(), lambda: None)

    def has_settled(path):
        capture.scan()
        return path not in capture.unsettled()

    (directory / "table").write_bytes(bytes(4096))
    with (directory / "table").open("r+b") as file, mmap.mmap(file.fileno(), 0) as table:
        table[0] = 1
        (directory / "newer").write_bytes(b"closed")
        wait_until(lambda: has_settled(b"local/c/newer"))
        assert capture.unsettled() == {b"local/c/table"}
    wait_until(lambda: has_settled(b"local/c/table"))


def test_a_file_from_the_clock_tick_of_the_scan_is_read_again(tmp_path, monkeypatch):
    (path := tmp_path / "model").write_bytes(b"closed")
    capture = Capture(
        tmp_path, Subject(Paths(b"model", ()), Part(), Baseline(), Lineage()), None, Timing(), lambda: None
    )
    for age_ms, unsettled in ((19, {b"model"}), (21, set())):
        now = path.stat().st_ctime_ns + age_ms * 10**6
        monkeypatch.setattr("orch.node.run_data.host.scanner.time", SimpleNamespace(time_ns=lambda now=now: now))
        capture.scan()
        assert capture.unsettled() == unsettled
