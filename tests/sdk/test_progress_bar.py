"""The text of progress bars."""

import os
import subprocess
import sys

import pytest

from orch.sdk.progress_bar import BYTES, ProgressBar
from tests.support.transfer_progress import without_progress


@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
@pytest.mark.parametrize(("columns", "width"), [(120, 119), (30, 29), (0, 79)])
def test_a_bar_fits_the_terminal(monkeypatch, columns, width):
    import termios

    controller, terminal = os.openpty()
    with open(controller, "rb"), open(terminal, "w") as stderr, monkeypatch.context() as patch:
        termios.tcsetwinsize(terminal, (24, columns))
        patch.setattr(sys, "stderr", stderr)
        lines = [ProgressBar("Items", 1000, "item").drawn(done, "2 failed") for done in (0, 1000)]
    assert [len(line) for line in lines] == [width, width]


@pytest.mark.parametrize("done", [0, 1, 5000, 3 << 40])
def test_the_tests_filter_knows_each_line_of_a_transfer(done):
    bar = ProgressBar("Sending run data", 3 << 40, BYTES)
    assert without_progress(f"{bar.figures(done)}\n{bar.drawn(done)}\nkept\n") == "kept\n"


def test_tqdm_is_imported_only_for_a_bar_that_is_shown():
    program = """
import sys
import orch.cli.runs.array_run, orch.sdk.function.sweeps
from orch.sdk.launch import transfers
transfers.QUIET_SECONDS = 3600
with transfers.Meter("Uploading", 2) as meter:
    meter.advance(2)
sys.exit("tqdm" in sys.modules)
"""
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
