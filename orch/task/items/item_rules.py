"""The decisions of a worker about an item: how an attempt has ended, and what follows from that.

These functions do no I/O. They are not in `core/`, because a task can import only this package.
"""

from __future__ import annotations

import signal

TIMED_OUT = 124
"""The exit code of an attempt that has exceeded its timeout, as the command `timeout` gives it."""
SIGNALLED = 128
"""A shell reports a process that a signal has ended as this number plus the signal's number."""
SIGKILL = 9
"""Windows has no `signal.SIGKILL`."""
FREE_KILLS = 1
"""A worker's first kill uses none of the item's retries, because the cause may lie outside the item."""


def attempt_result(status: int | None, timeout: float | None) -> tuple[int, str]:
    """The exit code as a shell reports it, and why the attempt has failed; the reason is empty after a success.

    `status` is the process's exit code, minus the signal that has ended the process, or None after the timeout.
    """
    if status is None:
        return TIMED_OUT, f"timed out after {timeout:g} s"
    if status == 0:
        return 0, ""
    if status > 0:
        return status, f"exit code {status}"
    number = -status
    reason = f"ended by signal {number} ({signal.strsignal(number)})"
    if number == SIGKILL:
        reason += ", perhaps at the memory limit"
    return SIGNALLED + number, reason


def error_text(reason: str, stderr: bytes) -> str:
    """The error of a failed item: the end of its stderr, with the reason at the start of the last line.

    The servers group failures by the last line, so two items with one message and different exit codes stay apart.
    """
    earlier_lines, _, last_line = stderr.decode(errors="replace").rstrip().rpartition("\n")
    if not last_line:
        return reason
    return f"{earlier_lines}\n{reason}: {last_line}".lstrip("\n")


def has_used_all_attempts(kills: int, retries: int) -> bool:
    """Whether an item must fail because its worker was killed so often during the item.

    With one retry the item has two attempts, and one kill is free. So the item fails at the third kill.
    """
    failed_attempts = kills - FREE_KILLS
    return failed_attempts > retries


def checkpoint_ending(*, has_failed: bool, was_killed: bool) -> str:
    """The `Ending` by which the node judges whether an attempt has left a whole checkpoint."""
    if not has_failed:
        return "deliberate"
    return "killed" if was_killed else "failed"


def must_store_checkpoint(*, is_restored: bool, is_changed: bool, has_failed: bool, is_named: bool) -> bool:
    """Whether the checkpoint of a finished item is worth a generation, which costs far more than a short item."""
    if is_restored:  # or the stored generation would pass for the item's last state
        return True
    # A failed item continues after `orch job retry`. A checkpoint that the user has named is also a result.
    return is_changed and (has_failed or is_named)
