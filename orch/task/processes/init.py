"""Stays as the parent of a run's program on Linux, to take a stop to the right processes and to wait for them.

In an isolated run this is process 1. The kernel drops every signal that process 1 has no handler for, so a program in
that place would survive its own SIGKILL and a stop's SIGTERM, and would have to reap orphans.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress

from ..exception_report import SIGNALLED, write_as_launcher
from .standard_input import finish_input, open_input

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

POLL_SECONDS = 0.05


def leave_process_one() -> None:
    """Continue in a child, with the run's input. The parent passes on all signals, and exits as a shell would."""
    stdin = open_input()
    if sys.platform == "linux":
        before = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        if child := os.fork():
            exit_like(finish_input(_wait_for(child)))
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
    if stdin is not None:
        os.dup2(stdin, 0)


def _wait_for(child: int) -> int:
    """The child's exit code, or minus its signal."""
    if sys.platform != "linux":
        raise NotImplementedError
    # After the fork, so that the program does not wait for the import.
    from .stopping import Stop, session_commands, stop_signals

    every = signal.valid_signals()
    code: int | None = None
    stop: Stop | None = None
    while (stop is not None and stop.advance()) or code is None:
        received = signal.sigwaitinfo(every) if stop is None else signal.sigtimedwait(every, POLL_SECONDS)
        if received is None:
            continue
        running = [child] if code is None else []
        if received.si_signo == signal.SIGCHLD:
            with suppress(ChildProcessError):
                while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                    if ended[0] == child:
                        code = os.waitstatus_to_exitcode(ended[1])
        elif received.si_signo in stop_signals():
            stop = Stop(received.si_signo, [*running, *session_commands()], stop)
        elif running:
            os.kill(child, received.si_signo)
    return code


def exit_like(code: int) -> NoReturn:
    """Exit as a child has, whose code is minus its signal if it has died of one."""
    if code >= 0:
        os._exit(code)
    if sys.platform == "linux" and os.getpid() != 1:  # the supervisor reports the signal
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(OSError):  # SIGKILL has no handler
            signal.signal(-code, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [-code])
        os.kill(os.getpid(), -code)
    if -code not in (signal.SIGINT, signal.SIGTERM):
        print(f"the program was ended by signal {-code}: {signal.strsignal(-code)}", file=sys.stderr, flush=True)
    write_as_launcher(SIGNALLED - code)
    os._exit(SIGNALLED - code)
