"""The time and the timers of a node's run data, which only the test moves."""

import threading
import time

from orch.model.values import SECOND

TIMED_MODULES = (
    *(f"run_data.tasks.{name}" for name in ("capture", "declarations", "pauses", "polls", "storer", "transfers")),
    "task_hooks.items",
    "task_hooks.run_data",
)


class Clock:
    """Stands in for the module `time`. The wall clock stays real, because the files' times come from the kernel."""

    def __init__(self, monkeypatch):
        self.now = 1000.0
        self.last_read = threading.local()
        for name in TIMED_MODULES:
            monkeypatch.setattr(f"orch.node.{name}.time", self)

    def monotonic(self):
        return self.now

    def thread_time(self):
        return 0.0

    def time_ns(self):
        self.last_read.ns = time.time_ns()
        return self.last_read.ns

    def sleep(self, seconds):
        self.now += seconds
        assert self.now < 10_000, "a wait never ends"


class Timers:
    """The node's timers, on a `Clock`."""

    def __init__(self, clock):
        self.clock = clock
        self.pending = {}

    def set(self, key, when, callback):
        self.pending.pop(key, None)
        if when is not None:
            self.pending[key] = self.clock.now + (when - self.clock.last_read.ns) / SECOND, callback

    def fire(self, key):
        _, callback = self.pending.pop(key)
        callback()

    def run(self, seconds):
        """Let this much time pass, and fire each timer at its time."""
        end = self.clock.now + seconds
        while due := sorted((when, key) for key, (when, _) in self.pending.items() if when <= end):
            when, key = due[0]
            self.clock.now = max(self.clock.now, when)
            self.fire(key)
        self.clock.now = max(self.clock.now, end)
