"""Reading py-spy's output."""

import subprocess
import sys
import time
import tracemalloc

import pytest

from orch.node.allocs import stacks
from tests.support.marks import needs_root

DEEP = """
import sys, threading
ready = threading.Barrier(21)
def descend(depth):
    descend(depth - 1) if depth else (ready.wait(), threading.Event().wait())
for _ in range(20):
    threading.Thread(target=descend, args=(900,), daemon=True).start()
ready.wait()
print(flush=True)
sys.stdin.read()
"""


@needs_root
def test_deep_stacks_take_only_the_memory_of_the_frames_that_are_shown():
    with subprocess.Popen([sys.executable, "-c", DEEP], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        program.stdout.readline()
        tracemalloc.start()
        try:
            threads = stacks._dump(program.pid, time.monotonic() + 60)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    shown = [stacks._thread_stack("task", 1, thread, is_stopped=False).frames for thread in threads]
    assert sum(len(frames) == stacks.MAX_FRAMES + 1 and frames[0] == "..." for frames in shown) == 20
    assert peak < 2 << 20


@pytest.mark.parametrize("output", ["", "[", '[{"frames": []}, {"frames": 1}]'])
def test_other_output_is_no_dump(output):
    script = f"import sys; print({output!r}, end=''); sys.exit('reason')"
    assert stacks._run([sys.executable, "-c", script], 60) == (None, "reason")
