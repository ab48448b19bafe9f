"""Start one process in exactly the requested environment.

`posix_spawn` starts a task without copying this process, which halves the cost of a start. It cannot set a network
namespace, cgroups, rlimits or an OOM score, so the supervisor takes these on before the call and gives them up after
it. Commands inside a running task are forked instead: the supervisor must not enter a cgroup that may be out of memory.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from typing import Final, NoReturn

from orch.common.platform import LINUX

from .kill import write_control
from .messages import Command

assert sys.platform != "win32"

CLONE_NEWNET: Final = 0x40000000
LIBC: Final = ctypes.CDLL(None, use_errno=True)
UMASK: Final = 0o022
"""Also the umask of supervisors, so a spawned child inherits it."""
IGNORED_BY_PYTHON: Final = (signal.SIGPIPE, signal.SIGXFSZ)
"""A child would inherit that these signals are ignored."""
OOM_SCORE: Final = "/proc/self/oom_score_adj"
OPEN_FILES: Final = 65_536
OPEN_FILES_ON_MACOS: Final = 10_240
"""What every macOS allows; a higher limit may be rejected."""
STACK: Final = 8 << 20
AT_HARD_LIMIT: Final = ("AS", "CPU", "DATA", "FSIZE", "MEMLOCK", "NPROC", "RSS")

SHORTAGES: Final = (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE)
"""Errors that mean the host is temporarily out of processes, memory or descriptors."""


class LaunchError(Exception):
    """The process could not be started; the message names the step and the reason."""

    def __init__(self, text: str, number: int | None = None) -> None:
        super().__init__(text)
        self.errno = number


def reset_inherited_state() -> None:
    """Discard the process state that tasks would inherit from Ray or from the shell that started the agent."""
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, *IGNORED_BY_PYTHON}:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for name in AT_HARD_LIMIT:
        _set_soft_limit(getattr(resource, f"RLIMIT_{name}"), resource.RLIM_INFINITY)
    _set_soft_limit(resource.RLIMIT_CORE, 0)
    _set_soft_limit(resource.RLIMIT_STACK, STACK)
    for wanted in (OPEN_FILES_ON_MACOS, OPEN_FILES):
        _set_soft_limit(resource.RLIMIT_NOFILE, max(resource.getrlimit(resource.RLIMIT_NOFILE)[0], wanted))
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, 0)
    if sys.platform == "linux" and LINUX:
        with contextlib.suppress(OSError):
            os.sched_setaffinity(0, range(os.sysconf("SC_NPROCESSORS_CONF")))
        write_control(OOM_SCORE, "0")


def _set_soft_limit(limit: int, wanted: int) -> None:
    hard = resource.getrlimit(limit)[1]
    finite = [value for value in (wanted, hard) if value != resource.RLIM_INFINITY]
    with contextlib.suppress(ValueError, OSError):
        resource.setrlimit(limit, (min(finite, default=resource.RLIM_INFINITY), hard))


def spawn(spec: Command, stdio: Sequence[int], *, is_command: bool = False) -> int:
    """Start the process with these three descriptors as stdin, stdout and stderr, and return its pid.

    `is_command`: the process joins a task that is already running. Raises: LaunchError, and leaves no process.
    """
    groups = spec.get("cgroups", ())
    homes = spec.get("home_cgroups", ())
    with _inside_network(spec.get("netns", "")), _with_limits(spec):
        if is_command or spec.get("tty") or spec.get("joined_cgroups"):
            return _fork(spec, stdio)
        with _inside_groups(groups, homes) as is_inside:
            if is_inside:
                return _spawn(spec, stdio)
        return _fork(spec, stdio)


def _spawn(spec: Command, stdio: Sequence[int]) -> int:
    """`posix_spawn` can neither change the user nor search the task's PATH; `subprocess` can."""
    is_plain = "uid" not in spec and "/" in spec["path"]
    try:
        return _posix_spawn(spec, stdio) if is_plain else _popen(spec, stdio)
    except (OSError, ValueError) as error:  # ValueError: a NUL character, or an invalid variable name
        raise _failure(spec, error) from None


def _posix_spawn(spec: Command, stdio: Sequence[int]) -> int:
    """The child inherits the working directory. Every other descriptor is close-on-exec."""
    places = [(os.POSIX_SPAWN_DUP2, handle, number) for number, handle in enumerate(stdio)]
    os.chdir(spec["cwd"])
    try:
        return os.posix_spawn(
            spec["path"], spec["argv"], spec["env"], file_actions=places, setpgroup=0, setsigdef=IGNORED_BY_PYTHON
        )
    finally:
        os.chdir("/")


def _popen(spec: Command, stdio: Sequence[int]) -> int:
    process = subprocess.Popen(
        spec["argv"],
        executable=spec["path"],
        env=spec["env"],
        cwd=spec["cwd"],
        stdin=stdio[0],
        stdout=stdio[1],
        stderr=stdio[2],
        umask=UMASK,
        process_group=0,
        user=spec.get("uid"),
        group=spec.get("gid"),
        extra_groups=spec.get("groups"),
    )
    process.returncode = 0  # the supervisor reaps all children itself
    return process.pid


def _failure(spec: Command, error: OSError | ValueError) -> LaunchError:
    if not isinstance(error, OSError):
        return LaunchError(f"cannot run {spec['path']}: {error}")
    step = f"enter directory {spec['cwd']}" if error.filename == spec["cwd"] else f"run {spec['path']}"
    return LaunchError(f"cannot {step}: {_reason(error)}", error.errno)


def _reason(error: OSError) -> str:
    return os.strerror(error.errno).lower() if error.errno else repr(error)


@contextlib.contextmanager
def _with_limits(spec: Command) -> Iterator[None]:
    """Hold the task's OOM score and locked-memory limit while the child is created."""
    with contextlib.ExitStack() as undo:
        if score := spec.get("oom_score_adj"):
            if not write_control(OOM_SCORE, str(score)):
                raise LaunchError(f"cannot set oom_score_adj to {score}: a negative value needs CAP_SYS_RESOURCE")
            undo.callback(write_control, OOM_SCORE, "0")
        if "memlock" in spec:
            before = resource.getrlimit(resource.RLIMIT_MEMLOCK)
            with contextlib.suppress(ValueError, OSError):  # the zygote may be older than the agent's privileges
                if spec["memlock"] == resource.RLIM_INFINITY or 0 <= before[1] < spec["memlock"]:
                    resource.setrlimit(resource.RLIMIT_MEMLOCK, (spec["memlock"], spec["memlock"]))
                    undo.callback(resource.setrlimit, resource.RLIMIT_MEMLOCK, before)
        yield


@contextlib.contextmanager
def _inside_network(path: str) -> Iterator[None]:
    """Be in another network namespace while the child is created."""
    if not path:
        yield
        return
    with contextlib.ExitStack() as undo:
        try:
            own = os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
            undo.callback(os.close, own)
            there = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            undo.callback(os.close, there)
        except OSError as error:
            raise LaunchError(f"cannot enter network namespace {path}: {_reason(error)}") from None
        _set_network(there, path)
        undo.callback(_set_network, own, "of the host")
        yield


def _set_network(handle: int, name: str) -> None:
    if LIBC.setns(handle, CLONE_NEWNET) != 0:
        reason = os.strerror(ctypes.get_errno() or errno.EINVAL).lower()
        raise LaunchError(f"cannot enter network namespace {name}: {reason}")


@contextlib.contextmanager
def _inside_groups(groups: Sequence[str], homes: Sequence[str]) -> Iterator[bool]:
    """Be in the task's cgroups while the child is created. Yields False if there is no way back out of them."""
    with contextlib.ExitStack() as undo:
        is_inside = len(groups) == len(homes)
        for group, home in zip(groups, homes, strict=False):
            try:  # opened first: a supervisor that stayed in the cgroup would be killed with the task
                back = _open_members(home)
            except OSError:
                is_inside = False
                break
            undo.callback(os.close, back)
            _join(group)
            undo.callback(os.write, back, b"0")
        yield is_inside


def _open_members(group: str) -> int:
    """With cgroup v1, moving the only thread through `tasks` avoids a lock over all processes of the host."""
    try:
        return os.open(f"{group}/tasks", os.O_WRONLY | os.O_CLOEXEC)
    except OSError:
        return os.open(f"{group}/cgroup.procs", os.O_WRONLY | os.O_CLOEXEC)


def _join(group: str) -> None:
    try:
        handle = _open_members(group)
        try:
            os.write(handle, b"0")
        finally:
            os.close(handle)
    except OSError as error:
        raise LaunchError(f"cannot enter cgroup {group}: {_reason(error)}", error.errno) from None


def _fork(spec: Command, stdio: Sequence[int]) -> int:
    report_read, report_write = os.pipe()
    with open(report_read, "rb") as report:
        try:
            pid = os.fork()
            if pid == 0:
                _become(spec, stdio, report_write)
        finally:
            os.close(report_write)
        problem = report.read().decode(errors="replace")
    if problem:
        os.waitpid(pid, 0)
        raise LaunchError(problem)
    return pid


def _become(spec: Command, stdio: Sequence[int], report: int) -> NoReturn:
    """In the forked child: take on the task's environment and execute the program."""
    try:
        import fcntl  # imported here to save memory in supervisors
        import termios

        for group in (*spec.get("cgroups", ()), *spec.get("joined_cgroups", ())):
            _join(group)
        for number, handle in enumerate([fcntl.fcntl(one, fcntl.F_DUPFD_CLOEXEC, 3) for one in stdio]):
            os.dup2(handle, number)
        if spec.get("tty"):
            os.setsid()
            fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        else:
            os.setpgid(0, 0)
        if "uid" in spec:
            os.setgroups(spec.get("groups", []))
            os.setgid(spec["gid"])
            os.setuid(spec["uid"])
        os.chdir(spec["cwd"])
        os.umask(UMASK)
        for signal_number in IGNORED_BY_PYTHON:
            signal.signal(signal_number, signal.SIG_DFL)
        os.execvpe(spec["path"], spec["argv"], spec["env"])
    except LaunchError as error:
        os.write(report, str(error).encode(errors="replace"))
    except (OSError, ValueError) as error:
        os.write(report, str(_failure(spec, error)).encode(errors="replace"))
    finally:
        os._exit(127)
