"""`var lock`: run a program while holding a lock, so that only one host runs it at a time."""

from __future__ import annotations

import subprocess
import threading
import time
from typing import Any, Final
from urllib.parse import quote

from orch import platform
from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure, said
from orch.model.errors import Conflict, OrchError
from orch.spec.durations import parse_duration

SECOND: Final = 1_000_000_000


@command(
    "[options] <path> <command> [arguments]",
    option("ttl", "Time after the last renewal at which the lock expires, from 10s to 24h.", "15s", "time"),
    option("delay", "Time after an expiry during which the lock cannot be acquired.", "15s", "time"),
    option("max-retry", "Maximum number of attempts to acquire the lock.", 5, "n"),
    option("backoff", "Pause between two attempts to acquire the lock.", "1s", "time"),
    switch("early-return", "Make one attempt, and exit if the lock is held."),
    switch("shell", "Run the command through /bin/sh, or cmd.exe on Windows."),
    switch("verbose", "Report acquiring, renewing and releasing the lock on standard error."),
    takes=(2, 1000),
)
def lock(call: Call) -> int:
    """Run a program while holding a distributed lock.

    Waits for the lock on the variable, runs the program and exits with its exit code. The program is terminated if the
    lock is lost.
    """
    path, *program = call.args
    where = "/v1/var/" + quote(path, safe="/")
    held = _acquire(call, where)
    try:
        child = subprocess.Popen(" ".join(program) if call.on("shell") else program, shell=call.on("shell"))
    except OSError as error:
        _release(call, where, held)
        raise Failure(f"Error: cannot run {program[0]}: {error.strerror}") from None
    over = threading.Event()
    renewing = threading.Thread(target=_renew, args=(call, where, held, over, child), daemon=True)
    renewing.start()
    try:
        code = child.wait()
    finally:
        over.set()
        renewing.join()
        _release(call, where, held)
    return code if code >= 0 else 128 - code


def _acquire(call: Call, where: str) -> dict[str, Any]:
    """Acquire the lock, with retries. Raises: Failure."""
    try:
        pause = parse_duration(call.text("backoff")) / SECOND
    except ValueError as error:
        raise Failure(f"Invalid -backoff: {error}") from None
    wanted = {"Lock": {"TTL": call.text("ttl"), "LockDelay": call.text("delay")}}
    tries = 1 if call.on("early-return") else max(call.number("max-retry"), 1)
    for left in reversed(range(tries)):
        try:
            held: dict[str, Any] = call.client.put(where + "?lock-acquire", wanted).data["Lock"]
            _tell(call, f"holding the lock {held['ID']}")
            return held
        except Conflict:
            _tell(call, "the lock is held by another client")
            if left:
                time.sleep(pause)
        except OrchError as error:
            raise Failure(f"Error: cannot acquire the lock: {said(error)}") from error
    raise Failure("The lock is held by another client: try again later, or raise -max-retry")


def _renew(call: Call, where: str, held: dict[str, Any], over: threading.Event, child: subprocess.Popen[bytes]) -> None:
    """Renew the lock. If renewal fails for a whole TTL, another client may hold the lock: stop the program."""
    ttl = parse_duration(held["TTL"]) / SECOND
    sure_until = time.monotonic() + ttl
    while not over.wait(ttl / 3):
        try:
            asked = time.monotonic()
            call.client.put(where + "?lock-renew", {"Lock": held})
            sure_until = asked + ttl
        except OrchError as error:
            _tell(call, f"renewing failed: {said(error)}")
            if isinstance(error, Conflict) or time.monotonic() + ttl / 3 > sure_until:
                call.warn("The lock was lost: terminating the program")
                if platform.WINDOWS:  # it has no SIGTERM, and a shell's children would outlive the shell
                    platform.processes.kill_tree(child.pid)
                else:
                    child.terminate()
                return


def _release(call: Call, where: str, held: dict[str, Any]) -> None:
    try:
        call.client.put(where + "?lock-release", {"Lock": held})
        _tell(call, "released the lock")
    except OrchError as error:
        call.warn(f"The lock could not be released and will expire after its TTL: {said(error)}")


def _tell(call: Call, text: str) -> None:
    if call.on("verbose"):
        call.warn(f"==> {text}")
