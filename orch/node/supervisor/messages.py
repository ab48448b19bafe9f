"""What a node and its supervisors exchange, and what a supervisor records.

Supervisors outlive upgrades of the node, so a key keeps its name and meaning, and a new key is optional.
"""

from typing import Literal, NotRequired, TypedDict


class Logs(TypedDict):
    """Where a task's output goes: `<folder>/<name>.stdout.0` and so on."""

    folder: str
    name: str
    max_files: int
    max_bytes: int


class Confinement(TypedDict, total=False):
    """The user of a process and, on Linux, its network and limits."""

    uid: int
    gid: int
    groups: list[int]
    netns: str
    oom_score_adj: int
    memlock: int
    cgroups: list[str]
    """The task's own cgroups."""
    joined_cgroups: list[str]
    """Cgroups of the host."""
    home_cgroups: list[str]
    """Where the supervisor returns to from each of `cgroups`."""


class Command(Confinement):
    """A process to start. A command inside a running task inherits what it does not give."""

    path: str
    """The executable."""
    argv: list[str]
    env: dict[str, str]
    cwd: NotRequired[str]
    tty: NotRequired[bool]


class Launch(Command, total=False):
    """The main process of a task."""

    logs: Logs | None
    spares_children: bool
    """Whether the process's children survive its exit."""
    pid_file: str
    """If the program is a container runtime that detaches: the file that names the task's process."""
    error_file: str
    made_cgroups: list[str]
    """The cgroups that the container runtime creates."""


class State(TypedDict, total=False):
    """A running task, as `state.json` identifies it. A container has `container` for `pid` and `start`."""

    pid: int
    start: int
    container: str
    time: int
    supervisor: int
    supervisor_start: int
    boot_id: str


class Container(TypedDict):
    """A running container to follow."""

    daemon: str
    tls: NotRequired[list[str]]
    container: str
    tty: bool
    state: State
    logs: Logs | None


class Exit(TypedDict):
    """`exit.json`, and the exit of a command."""

    exit_code: int
    signal: int
    oom_killed: NotRequired[bool]
    lost_output: NotRequired[int]
    error: NotRequired[str]
    time: NotRequired[int]


class Start(Launch):
    op: Literal["start"]
    folder: str
    """The run directory."""


class Follow(Container):
    op: Literal["follow"]
    folder: str


class Exec(TypedDict):
    """Runs a command inside the task. On Windows the supervisor copies `handles` out of the process `pid`."""

    op: Literal["exec"]
    spec: Command
    pid: NotRequired[int]
    handles: NotRequired[list[int]]


class Signal(TypedDict):
    """Signals the main process. `stop` also kills all of the task's processes after `timeout` seconds."""

    op: Literal["signal", "stop"]
    signal: int
    timeout: NotRequired[float]


class Plain(TypedDict):
    """A request without arguments. `ping` and `quit` go to the zygote; `watch` subscribes to a task's exit."""

    op: Literal["ping", "quit", "watch"]


class Resize(TypedDict):
    """A new size for the terminal of a command on Windows. The message is sent without `op`."""

    op: NotRequired[None]
    rows: int
    columns: int


Request = Start | Follow | Exec | Signal | Plain | Resize


class Response(TypedDict, total=False):
    """A response, or the report of an exit."""

    started: State
    exited: Exit
    error: str
    may_pass: bool
    """Whether the cause of the error is temporary."""
    protocol: int
    pid: int
