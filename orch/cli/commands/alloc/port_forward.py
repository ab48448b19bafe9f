"""`alloc port-forward`, and the forwarded ports of `run` and `shell`."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Final

from orch.cli.command import Call, command
from orch.cli.failure import Failure
from orch.cli.task_choice import GROUP, JOB, chosen_alloc
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.sdk.jobs.handle import JobHandle

RETRY_SECONDS: Final = 1.0


@command("[options] <allocation> [<local port>:]<label>...", JOB, GROUP, takes=(0, 65))
def port_forward(call: Call) -> None:
    """Forward ports on this machine's loopback to labelled ports of an allocation.

    Runs until Ctrl-C, or until the allocation ends. Without a local port, the task's own port number is used if it is
    free here.

    Example:
      $ orch alloc port-forward -job train 6006:tensorboard
    """
    from orch.sdk.jobs.forwarding import forward

    alloc, words = chosen_alloc(call)
    if not words:
        raise call.usage_error("Name a port label after the allocation")
    with ExitStack() as stack, call.trying("Error: cannot forward the port"), suppress(KeyboardInterrupt):
        for word in words:
            local, has_local, label = word.rpartition(":")
            if has_local and not (local.isdecimal() and len(local) <= 5):
                raise Failure(f'"{word}" is not LABEL or LOCAL_PORT:LABEL; the target is a label, never an address')
            forwarding = forward(call.client, alloc, label, int(local) if local else None, _reporter(call, label))
            call.say(f"Forwarding {stack.enter_context(forwarding)} to port {label} of {alloc['Name']}")
        status = wait_for_end(call, alloc["ID"])
        if status != "complete":
            raise Failure(f"The allocation is {status}")
        call.warn("The allocation is complete")


def wait_for_end(call: Call, alloc_id: str) -> str:
    """The status with which the allocation ends. Raises: OrchError."""
    index = 0
    while True:
        try:
            alloc, meta = api.get_allocation(alloc_id).exchange(call.client, index=index, wait="10s")
        except SystemFailure:  # new connections work again when the servers are back
            time.sleep(RETRY_SECONDS)
            continue
        if alloc["ClientStatus"] not in ("pending", "running", "unknown"):
            return alloc["ClientStatus"]
        index = meta.index


def _reporter(call: Call, label: str) -> Callable[[str], None]:
    """Prints the errors of connections, but not the same error twice in a row: browsers retry."""
    last = ""

    def report(text: str) -> None:
        nonlocal last
        if text != last:
            call.warn(f"Port {label}: {text}")
        last = text

    return report


def forward_run(call: Call, job: JobHandle, labels: Sequence[str], *, into: ExitStack) -> None:
    """Forward a run's ports from when it runs until `into` is closed. A failure is a warning, and the run continues."""
    if not labels:
        return  # before the import of aiohttp, which is slow
    from orch.sdk.jobs.forwarding import forward_job

    over = threading.Event()

    def keep(label: str) -> None:
        try:
            with forward_job(job, label, None, math.inf, _reporter(call, label)) as address:
                call.warn(f"Forwarding {address} to port {label}")
                over.wait()
        except OrchError as error:
            if not over.is_set():
                call.warn(f"Port {label} is not forwarded: {str(error).splitlines()[0]}")

    into.callback(over.set)
    for label in labels:
        threading.Thread(target=keep, args=(label,), daemon=True).start()
