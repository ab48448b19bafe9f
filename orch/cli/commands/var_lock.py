"""`var lock`: run a program while holding a lock, so that only one host runs it at a time."""

from __future__ import annotations

import signal
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from typing import Final

from orch.cli.command import Call, command, option, switch
from orch.cli.commands.node.drain import duration_of
from orch.cli.commands.variables import variable_of
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import Failure, said
from orch.cli.late_flags import reject_late_flags
from orch.cli.locked_program import Lease, Program
from orch.model import responses
from orch.model.errors import Conflict, Forbidden, NotFound, OrchError, UserError
from orch.model.spec.files.durations import parse_duration
from orch.sdk.client import api

SECOND: Final = 1_000_000_000
TICK: Final = 0.05
RETRY_PAUSE: Final = 0.5
OUTAGE: Final = 60.0
"""Seconds for which the servers may be unavailable while the command waits for the lock."""
SIGNALS: Final = tuple(getattr(signal, name) for name in ("SIGTERM", "SIGINT", "SIGHUP") if hasattr(signal, name))


def _is_at_program(arguments: Sequence[str]) -> bool:
    """The program comes after the variable's path and file."""
    return len(arguments) > 1 and not arguments[-1].startswith("@")


@command(
    "[options] <path> [@<file>] <command> [arguments]",
    option("ttl", "Time after the last renewal at which the lock expires, from 10s to 24h.", "15s", "time"),
    option("delay", "Time after an expiry during which the lock cannot be acquired.", "15s", "time"),
    option("max-retry", "Maximum number of attempts to acquire the lock. Default: no limit.", 0, "n"),
    option("backoff", "Pause between two attempts to acquire the lock.", "1s", "time"),
    switch("early-return", "Make one attempt, and exit if the lock is held."),
    switch("shell", "Run the command through /bin/sh, or cmd.exe on Windows."),
    switch("verbose", "Report acquiring, renewing and releasing the lock on standard error."),
    takes=(2, 1000),
    forwards=_is_at_program,
)
def lock(call: Call) -> int:
    """Run a program while holding a distributed lock.

    Waits for the lock on the variable, runs the program and exits with its exit code. A variable file, as for `var
    put`, gives the variable's items, and may give its path. All words after the program are the program's.

    SIGTERM, SIGINT and SIGHUP go to the program and its descendants, and the lock is held until they have exited; a
    second signal kills them. If the lock cannot be renewed they get SIGTERM, and are killed before the lock expires.
    The exit code is then not 0.
    """
    if call.program != "nomad":
        reject_late_flags(call, lock.flags)
    variable, words = variable_of(call, call.args, reads_stdin=False)
    if words and words[0] == "--":  # in `@file path -- program`, the flags have ended at the path
        words = words[1:]
    if not words:
        raise call.usage_error("The command to run is missing")
    call.client.namespace = call.text("namespace") or variable.get("Namespace") or call.namespace
    where = variable["Path"]
    held, lease = _acquire(call, where, variable.get("Items"))
    over = threading.Event()
    try:
        with _caught_signals() as signals:
            try:
                program = Program(words, shell=call.on("shell"))
            except OSError as error:
                raise Failure(f"Error: cannot run {words[0]}: {error.strerror}") from None
            threading.Thread(target=_renew, args=(call, where, held, lease, over), daemon=True).start()
            return _supervise(call, program, lease, signals)
    finally:
        over.set()
        if not lease.is_ending(time.monotonic()):
            _release(call, where, held)


@contextmanager
def _caught_signals() -> Iterator[list[int]]:
    """The list receives the signals that ask this process to stop. A signal that is ignored, as by nohup, stays so."""
    caught: list[int] = []
    heeded = [number for number in SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    before = {number: signal.signal(number, lambda number, _: caught.append(number)) for number in heeded}
    try:
        yield caught
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _supervise(call: Call, program: Program, lease: Lease, signals: list[int]) -> int:
    """Wait for the program, whatever a request to the servers is doing meanwhile."""
    is_signalled = is_lost = False
    while (code := program.exit_code()) is None:
        now, number = time.monotonic(), signals.pop(0) if signals else 0
        if number == signal.SIGINT and is_terminal(sys.stdin):  # the terminal has sent it to the program too
            number = 0
        if lease.is_ending(now) and not is_lost:
            is_lost = True
            program.stop()
            call.warn("The lock was lost: terminating the program")
        if lease.is_over(now) or (number and is_signalled):
            program.kill()
        elif number:
            is_signalled = True
            program.stop(number)
        time.sleep(TICK)
    return code or int(is_lost)


def _acquire(call: Call, where: str, items: object) -> tuple[responses.VariableLock, Lease]:
    """Wait for the lock. The ID is chosen here, so that a repeated request finds its own lock. Raises: Failure."""
    pause = duration_of(call, "backoff") / SECOND
    wanted = {"ID": str(uuid.uuid4()), "TTL": call.text("ttl"), "LockDelay": call.text("delay")}
    limit = 1 if call.on("early-return") else max(call.number("max-retry"), call.has("max-retry"))
    reachable_until = 0.0
    for attempt in count(1):
        sent = time.monotonic()
        try:
            held = call.send(api.put_var(where, {"Lock": wanted, "Items": items}, lock_acquire=True))["Lock"]
            assert held is not None, "the response to an acquisition has the lock"
            _log(call, f"holding the lock {held['ID']}")
            return held, Lease(parse_duration(held["TTL"]) / SECOND, sent)
        except Conflict:
            _log(call, "the lock is held by another client")
            reachable_until = time.monotonic() + pause + OUTAGE
        except OrchError as error:
            if isinstance(error, UserError) or attempt == limit or sent > reachable_until:
                raise Failure(f"Error: cannot acquire the lock: {said(error)}") from error
        if attempt == limit:
            break
        time.sleep(pause)
    raise Failure("The lock is held by another client: try again later, or raise -max-retry")


def _renew(call: Call, where: str, held: responses.VariableLock, lease: Lease, over: threading.Event) -> None:
    """Renew the lock after a third of its TTL, and retry quickly while the servers are unavailable."""
    pause = lease.ttl / 3
    call.client.timeout = min(call.client.timeout, lease.ttl / 5)
    while not over.wait(pause):
        sent = time.monotonic()
        try:
            call.send(api.put_var(where, {"Lock": held}, lock_renew=True))
            lease.renewed(sent, time.monotonic())
            pause = lease.ttl / 3
        except OrchError as error:
            _log(call, f"renewing failed: {said(error)}")
            if isinstance(error, Conflict | NotFound | Forbidden):
                return lease.revoked(time.monotonic())
            pause = RETRY_PAUSE
    return None


def _release(call: Call, where: str, held: responses.VariableLock) -> None:
    try:
        call.send(api.put_var(where, {"Lock": held}, lock_release=True))
        _log(call, "released the lock")
    except OrchError as error:
        call.warn(f"The lock could not be released and will expire after its TTL: {said(error)}")


def _log(call: Call, text: str) -> None:
    if call.on("verbose"):
        call.warn(f"==> {text}")
