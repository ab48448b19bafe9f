"""A worker of a function run: claims calls from the leader, makes them, and reports their outcomes in batches."""

from __future__ import annotations

import json
import os
import sys
import time
from collections import deque
from typing import Any

assert sys.platform != "win32"

from .node_api import request  # noqa: E402
from .outcomes import Outcomes  # noqa: E402
from .plan import Plan  # noqa: E402
from .process import RESULT, UNUSABLE, CallProcess  # noqa: E402

BATCH_SECONDS = 0.5
"""A worker claims as many calls as it expects to make in this time."""
REPORT_SECONDS = 1.0
"""After this time, a worker reports its outcomes and gives up the calls that it has not started."""
BATCH_CALLS = 4096
IDLE_SECONDS = 0.1
EXIT_SECONDS = 5.0
"""How long a failed member of a gang may take to exit."""


class Worker:
    def __init__(self, plan: Plan) -> None:
        self._retries, self._timeout, self._reuses = plan["retries"], plan["timeout"], plan["reuse"]
        self._process = CallProcess(self._tick, preloads=plan["calls"] > 1 and not self._reuses)
        self._claimed: deque[int] = deque()
        self._running: list[int] = []
        self._outcomes = Outcomes()
        self._exchanged = time.monotonic()

    def run(self) -> int:
        """Make calls until none is left. The exit code is 1 if a call of the run has failed."""
        while not self._process.stops:
            if not self._claimed or self._outcomes.is_full or time.monotonic() - self._exchanged > REPORT_SECONDS:
                grant = self._exchange(self._batch_size())
                if not self._claimed and not grant.get("ShouldWait"):
                    self._process.close(self._timeout)
                    if grant.get("HasErrors"):
                        logs = f"orch job logs -stderr {os.environ.get('NOMAD_JOB_ID')}"
                        print(f"some calls have failed, on this or other workers: see `{logs}`", file=sys.stderr)
                    return int(grant.get("HasErrors", False))
                if not self._claimed:
                    time.sleep(IDLE_SECONDS)
                continue
            self._running = [number] = [self._claimed.popleft()]
            kind, data = self._attempts(number)
            self._running = []
            if kind == UNUSABLE and not self._process.stops:
                self._exchange(0)
                sys.exit("the function could not be loaded and set up: see the error above")
            if kind not in (RESULT, UNUSABLE):
                print(f"call {number} has failed", file=sys.stderr, flush=True)
            if kind != UNUSABLE:
                self._outcomes.add(number, data, is_error=kind != RESULT)
            del data  # a large value must not take memory during the next call
        self._exchange(0)
        self._process.close(None)
        return 128 + self._process.stops[0]

    def run_member(self) -> int:
        """Make the one call of a gang. An error is reported before the process exits, which makes its peers fail."""
        kind, data = self._process.call(0, self._timeout)
        if self._process.stops:
            self._process.close(None)
            return 128 + self._process.stops[0]
        rank = os.environ.get("RANK", "0")
        if kind == RESULT:
            self._process.close(self._timeout)
        if kind != RESULT or rank == "0":
            data = data if kind == RESULT else f"on rank {rank}:\n".encode() + data
            self._outcomes.add(0, data, is_error=kind != RESULT, attempt=int(os.environ.get("ORCH_GANG_ATTEMPT", "1")))
            self._exchange(0)
        self._process.close(EXIT_SECONDS)
        return int(kind != RESULT)

    def _attempts(self, number: int) -> tuple[bytes, bytes | bytearray]:
        for _ in range(self._retries + 1):
            kind, data = self._process.call(number, self._timeout)
            if self._process.stops:  # what an interrupted call returns or raises is not its outcome
                return UNUSABLE, b""
            if not self._reuses:
                self._process.close(self._timeout)
            if kind in (RESULT, UNUSABLE):
                break
            if self._process.stops:
                return UNUSABLE, b""
        return kind, data

    def _batch_size(self) -> int:
        made, seconds = self._outcomes.count, max(time.monotonic() - self._exchanged, 1e-6)
        return max(min(int(made * BATCH_SECONDS / seconds), 8 * made, BATCH_CALLS), 1)

    def _tick(self) -> None:
        """A slow call must hold back neither the outcomes before it nor the calls behind it."""
        is_due = self._process.stops or time.monotonic() - self._exchanged > REPORT_SECONDS
        if is_due and (self._outcomes.count or self._claimed):
            self._exchange(0)

    def _exchange(self, want: int) -> dict[str, Any]:
        body = {"Worker": os.environ["NOMAD_ALLOC_ID"], "Outcomes": self._outcomes.report(), "Holding": self._running}
        grant: dict[str, Any] = json.loads(request("PUT", "/v1/calls", json.dumps({**body, "Want": want}).encode()))
        self._claimed = deque(one for one in grant.get("Calls", ()) if one not in self._running)
        self._outcomes = Outcomes()
        self._exchanged = time.monotonic()
        return grant
