"""A call and an item get SIGTERM if they handle it, and otherwise SIGINT: at a stop, and at their timeout."""

import signal
import sys

import pytest

from orch.task.environment import AUTO_SIGNAL, KILL_SIGNAL
from tests.task.bench import TIMEOUT
from tests.task.small_functions import function

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
STOP = ("SIGINT", TIMEOUT)
HANDLED = {"SIGTERM": ["INT", "TERM"], "SIGINT": ["INT"]}


def received(bench):
    return [path.name for path in bench.shared.glob("SIG*")]


@pytest.mark.parametrize("timeout", [None, 1])
@pytest.mark.parametrize("name", HANDLED)
@pytest.mark.parametrize("kind", ["call", "item"])
def test_the_signal_of_a(bench, kind, name, timeout):
    bench.environment[KILL_SIGNAL] = AUTO_SIGNAL
    if kind == "call":
        handler = "lambda number, _: count(signal.Signals(number).name) and os._exit(0)"
        handlers = [f"signal.signal(signal.SIG{short}, {handler})" for short in HANDLED[name]]
        bench.start_calls(function(", ".join([*handlers, "forever()"])), timeout=timeout, stop=STOP)
    else:
        traps = "".join(f"trap 'touch $shared/SIG{short}; exit' {short}; " for short in HANDLED[name])
        script = f"{traps}touch $shared/started; while :; do sleep 0.05; done"
        bench.start_array(script, timeout=timeout, plan={"stop": STOP})
    if timeout is None:
        bench.await_file("started")
        bench.process.send_signal(signal.SIGINT)
    bench.finish()
    assert received(bench) == [name]
