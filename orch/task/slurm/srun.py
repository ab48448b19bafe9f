"""Runs one step of a Slurm script: the tasks of a call of `srun`, on this node and on the others."""


# ruff: noqa: PTH100, PTH119 - paths travel as strings

from __future__ import annotations

import itertools
import json
import mmap
import os
import re
import shutil
import stat
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO

from ..processes.children import CHUNK_BYTES
from . import peers, shared_files
from .job import BASELINE_FILE, STATE, Job, digest, pattern_values
from .options import Unsupported, file_name
from .peers import Channel, Request
from .steps import Step, plan_step, read_call, task_variables, with_variables
from .tasks import SIGKILL, STDERR, STDOUT, Task, Tasks, feed, on_signals, open_log, write_all

WAIT_SECONDS = 0.1
_MPI_SYMBOL = re.compile(rb"\0(MPI_Init(_thread)?|mpi_init(_thread)?(_f08)?_)\0")
_MPI_IMPORT = re.compile(rb"(?m)^(from|import) mpi4py\b")


def srun(words: Sequence[str], job: Job) -> int:
    """Returns the highest exit code of the tasks. Raises: Unsupported, OSError."""
    plan = job["plan"]
    options, command = read_call(words, plan["ignored"])
    if not command:
        raise Unsupported("no command follows the options")
    addresses = [node["address"] for node in job["nodes"]]
    step = plan_step(with_variables(options, plan, os.environ), plan, addresses)
    if sum(step.tasks) > 1 and "mpi" not in plan["ignored"] and (program := _mpi_program(command)):
        raise Unsupported(
            f"{program} uses MPI, and orch's srun would start {sum(step.tasks)} separate copies of it. Start it with "
            "mpirun, or pass -slurm-ignore mpi if the tasks need no MPI"
        )
    overlaps = "overlap" in options or "SLURM_STEP_ID" in os.environ
    shares = _reserve(step, job, overlaps=overlaps)
    return _Step(job, options, step, shares).run(command)


def _mpi_program(command: Sequence[str]) -> str:
    """Without Slurm's process manager, each copy of such a program is rank 0 of 1, and may well succeed."""
    program = shutil.which(command[0]) or command[0]
    scripts = [word for word in command if word.endswith(".py")]
    for path, sign in ((program, _MPI_SYMBOL), *((script, _MPI_IMPORT) for script in scripts)):
        with suppress(OSError, ValueError), open(path, "rb") as file:  # noqa: SIM117 - Python 3.9
            with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                if sign.search(content):
                    return os.path.basename(path)
    return ""


def _lock(name: str, *, waits: bool = False) -> int | None:
    """A lock that lasts until it is closed or this process exits; None if another step has the lock."""
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl

    descriptor = os.open(f"{os.environ[STATE]}/lock-{name}", os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor


def _reserve(step: Step, job: Job, *, overlaps: bool) -> dict[int, list[int]]:
    """The step's nodes, each with the step's GPUs there.

    Steps that each need only a part of the job, as in `srun -n1 ... &`, get different parts, and wait for a free one.
    """
    plan = job["plan"]
    takes_tasks = sum(step.tasks) < sum(plan["tasks"])
    takes_gpus = 0 < max(step.gpus) < plan["gpus"]
    if overlaps or not (takes_tasks or takes_gpus):
        return {node: list(range(step.gpus[at])) for at, node in enumerate(step.candidates[: len(step.tasks)])}
    while True:
        turn = _lock("turn", waits=True)
        assert turn is not None
        held: list[int] = []
        shares: dict[int, list[int]] = {}
        for node in step.candidates:
            if len(shares) == len(step.tasks):
                break
            tasks = step.tasks[len(shares)] if takes_tasks else 0
            gpus = step.gpus[len(shares)]
            slots = _take(f"task-{node}", tasks, max(plan["tasks"][node], tasks))
            cards = _take(f"gpu-{node}", gpus, plan["gpus"]) if takes_gpus else {}
            if len(slots) == tasks and (len(cards) == gpus or not takes_gpus):
                shares[node] = list(cards or range(gpus))
                held += [*slots.values(), *cards.values()]
            else:
                _release([*slots.values(), *cards.values()])
        if len(shares) == len(step.tasks):
            os.close(turn)
            return shares
        _release([*held, turn])
        time.sleep(WAIT_SECONDS)


def _take(kind: str, count: int, total: int) -> dict[int, int]:
    """The locks of up to `count` free units, by the units' numbers."""
    locks = ((unit, _lock(f"{kind}-{unit}")) for unit in range(total))
    return dict(itertools.islice(((unit, lock) for unit, lock in locks if lock is not None), count))


def _release(locks: Sequence[int]) -> None:
    for lock in locks:
        os.close(lock)


def _next_number() -> int:
    """Each step adds a byte to a file."""
    with open(f"{os.environ[STATE]}/steps", "ab", buffering=0) as file:
        file.write(b".")
        return file.tell() - 1


def _exported(options: Mapping[str, str]) -> dict[str, str]:
    assignments = (entry.partition("=") for entry in options.get("export", "").split(","))
    cpus = {"SLURM_CPUS_PER_TASK": options["cpus-per-task"]} if "cpus-per-task" in options else {}
    return {**cpus, **{name: value for name, equals, value in assignments if equals}}


class _Step:
    """Starts the tasks, and connects them to this process's streams and signals."""

    def __init__(self, job: Job, options: Mapping[str, str], step: Step, shares: Mapping[int, Sequence[int]]) -> None:
        self._job = job
        self._options = options
        self._number = _next_number()
        self._tasks = self._tasks_by_node(step, shares)
        is_plain = sum(step.tasks) == 1 and {"label", "output", "error"}.isdisjoint(options)
        self._local = Tasks(None if is_plain else self._emit)
        self._channels: list[Channel] = []
        self._has_room: dict[Channel, threading.Semaphore] = {}
        """Whether a node has taken the last part of the input."""
        self._ended: set[Channel] = set()
        self._files: dict[str, int] = {}
        self._open_lines: set[tuple[int, int]] = set()
        self._output_lock = threading.Lock()
        self._merging = threading.Lock()
        self._codes: list[int] = []
        self._errors: list[str] = []
        self._first_failure = 0
        self._signals: list[int] = []

    def _tasks_by_node(self, step: Step, shares: Mapping[int, Sequence[int]]) -> dict[int, list[Task]]:
        addresses = [self._job["nodes"][node]["address"] for node in shares]
        variables = task_variables(step.tasks, addresses, self._number)
        by_node: dict[int, list[Task]] = {}
        for at, (node, cards) in enumerate(shares.items()):
            by_node[node] = []
            for local, named in enumerate(variables[at]):
                size = step.gpus_per_task
                own = list(cards[local * size : (local + 1) * size] if size else cards)
                gpus = None if len(own) == self._job["plan"]["gpus"] else own
                by_node[node].append({"rank": int(named["SLURM_PROCID"]), "variables": named, "gpus": gpus})
        return by_node

    def run(self, command: list[str]) -> int:
        source = self._input()
        has_input = source is not None and [len(self._tasks.get(0, ())), len(self._tasks)] != [1, 1]
        requests = {node: self._request(command, tasks, has_input=has_input) for node, tasks in self._tasks.items()}
        local = requests.pop(0, None)
        on_signals(self._signals.append)
        for stream, tasks in itertools.product((STDOUT, STDERR), self._tasks.values()):
            for task in tasks:  # a task without output has its file too
                self._target(task["rank"], stream)
        followers = self._start_remote(requests)
        inputs: list[IO[bytes]] = []
        if local:
            own = {name: value for name, value in os.environ.items() if name != "SLURM_NTASKS_PER_NODE"}
            local = {**local, "changed": dict(_exported(self._options))}
            try:
                inputs = peers.start_tasks(local, own, self._job["plan"]["gpus"], into=self._local, stdin=source)
            except OSError as error:
                print(f"srun: cannot start {command[0]}: {error}", file=sys.stderr)
                self._first_failure = 127
                self._signals.append(SIGKILL)
        if has_input:
            threading.Thread(target=self._broadcast, args=(source, inputs), daemon=True).start()
        self._codes.append(self._local.wait(self._check))
        for follower in followers:
            while follower.is_alive():
                self._check(0)
                follower.join(WAIT_SECONDS)
        if self._errors:
            raise OSError("; ".join(self._errors))
        return self._first_failure or max(self._codes)

    def _input(self) -> int | None:
        """What to give all tasks. None for the run's own input, which only a program that wants it may read."""
        name = self._options.get("input", "all")
        if name != "all":
            return os.open(os.devnull if name == "none" else name, os.O_RDONLY)
        status = os.fstat(0)
        return None if [status.st_dev, status.st_ino] == self._job["input"] or stat.S_ISCHR(status.st_mode) else 0

    def _request(self, command: list[str], tasks: list[Task], *, has_input: bool) -> Request:
        before = self._job["digests"]
        changed: dict[str, str | None] = dict.fromkeys(before.keys() - os.environ.keys())
        changed.update((name, value) for name, value in os.environ.items() if before.get(name) != digest(value))
        return {
            "command": command,
            "directory": os.path.abspath(self._options.get("chdir", ".")),
            "changed": {**changed, "SLURM_NTASKS_PER_NODE": None, **_exported(self._options)},
            "first": self._job["paths"],
            "tasks": tasks,
            "has_input": has_input,
        }

    def _start_remote(self, requests: Mapping[int, Request]) -> list[threading.Thread]:
        if not requests:
            return []
        certificate = self._job["certificate"]
        assert certificate is not None
        with open(f"{os.environ[STATE]}/{BASELINE_FILE}", "rb") as file:
            uploaded = json.load(file)
        files = shared_files.listing(shared_files.top())
        followers = []
        for node, request in requests.items():
            channel = peers.connect(self._job["nodes"][node], certificate, request)
            known = channel.receive_document()
            differing = shared_files.changes(known, files).items()
            # An uploaded file has another time on each node.
            channel.send_files(
                {
                    path: stamp
                    for path, stamp in differing
                    if not (stamp and stamp == uploaded.get(path) and path in known)
                }
            )
            self._channels.append(channel)
            self._has_room[channel] = threading.Semaphore()
            followers.append(threading.Thread(target=self._follow, args=(node, channel, files), daemon=True))
            followers[-1].start()
        return followers

    def _check(self, highest: int) -> None:
        """Pass signals on, and end the step at a failure if it asks for that."""
        ends_early = self._options.get("kill-on-bad-exit", "0") != "0"
        if (failure := max([highest, *self._codes])) and (ends_early or self._errors) and not self._first_failure:
            self._first_failure = failure
            if not self._local.is_stopping:  # or the other tasks could not finish their saves
                self._signals.append(SIGKILL)
        while self._signals:
            number = self._signals.pop(0)
            self._local.signal(number)
            for channel in self._channels:
                with suppress(OSError):
                    channel.send(peers.SIGNAL, number)

    def _follow(self, node: int, channel: Channel, files: shared_files.Listing) -> None:
        try:
            while (frame := channel.receive())[0] != peers.EXIT:
                kind, number, data = frame
                if kind == peers.FAILED:
                    self._codes.append(number)
                elif kind == peers.INPUT:
                    self._has_room[channel].release()
                elif kind == peers.DOCUMENT:
                    channel.send(peers.DOCUMENT)
                else:
                    with suppress(BrokenPipeError):  # as with `| head`, the reader wants no more
                        self._emit(number, STDOUT if kind == peers.OUTPUT else STDERR, data)
            self._codes.append(frame[1])
            self._merge(node, channel, files)
            channel.send(peers.EXIT)
        except OSError as error:
            self._errors.append(f"the step has failed on node {node}, {self._job['nodes'][node]['address']}: {error}")
            self._codes.append(1)
        finally:
            self._ended.add(channel)
            self._has_room[channel].release()

    def _merge(self, node: int, channel: Channel, files: shared_files.Listing) -> None:
        """Take over a node's changes. `files` are this node's at the start of the step."""
        root = shared_files.top()
        known = channel.receive_document()
        changed = channel.receive_document()
        with self._merging:
            contested = {
                path: f"{path}.node-{node}"
                for path in changed
                if shared_files.stamp_of(f"{root}/{path}") not in (files.get(path), known[path])
            }
            for path in shared_files.apply(root, changed, channel.reader, contested):
                print(f"srun: several nodes wrote {path}, so that of node {node} is {contested[path]}", file=sys.stderr)

    def _broadcast(self, source: int, inputs: Sequence[IO[bytes]]) -> None:
        data = b"-"
        while data:
            data = os.read(source, CHUNK_BYTES)
            for channel in set(self._channels) - self._ended:
                self._has_room[channel].acquire()
                with suppress(OSError):
                    channel.send(peers.INPUT, data=data)
            feed(inputs, data)

    def _target(self, rank: int, stream: int) -> int:
        """As in Slurm, stderr goes with `--output` unless it has a file of its own."""
        pattern = self._options.get("output", "")
        pattern = self._options.get("error", pattern) if stream == STDERR else pattern
        if pattern in ("", "all"):
            return stream
        task = next(task for tasks in self._tasks.values() for task in tasks if task["rank"] == rank)
        index = os.environ.get("ORCH_ARRAY_INDEX")
        values = pattern_values(self._job["plan"], int(index) if index else None)
        node = int(task["variables"]["SLURM_NODEID"])
        values.update(J=f"{values['j']}.{self._number}", s=self._number, t=rank, n=node, N=f"node{node}")
        name = os.devnull if pattern == "none" else file_name(pattern, values)
        if name not in self._files:
            mode = self._options.get("open-mode", "append" if self._job["plan"]["appends"] else "")
            self._files[name] = open_log(name, appends=mode.lower().startswith("a"))
        return self._files[name]

    def _emit(self, rank: int, stream: int, data: bytes) -> None:
        with self._output_lock:
            if "label" in self._options:
                label = b"%d: " % rank
                start = b"" if (rank, stream) in self._open_lines else label
                data = start + data[:-1].replace(b"\n", b"\n" + label) + data[-1:]
                self._open_lines.discard((rank, stream))
                if not data.endswith(b"\n"):
                    self._open_lines.add((rank, stream))
            write_all(self._target(rank, stream), data)
