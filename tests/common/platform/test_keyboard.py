"""How a process that reads single keys ends."""

import signal
import subprocess
import sys

import pytest

HUNG_UP_TWICE = """
import signal
from orch.common.platform.posix.terminal import Keyboard

def leave():
    print("leaving", flush=True)
    signal.raise_signal(signal.SIGHUP)
    print("left", flush=True)

signal.signal(signal.SIGHUP, signal.SIG_DFL)
with Keyboard(has_signals=True, on_leave=leave):
    signal.raise_signal(signal.SIGHUP)
"""


@pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX signals")
def test_a_second_hang_up_does_not_interrupt_the_first():
    done = subprocess.run([sys.executable, "-c", HUNG_UP_TWICE], stdin=subprocess.DEVNULL, capture_output=True)
    assert (done.stdout.split(), done.returncode) == ([b"leaving", b"left"], -signal.SIGHUP)
