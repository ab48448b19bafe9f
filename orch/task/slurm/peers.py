"""The connections between the first node of a Slurm script and the other members of its gang.

The first node stores a token in a private blob, and each node gets a certificate for that token. Each other member then
listens on a port, which it stores in a blob too. The first node keeps one connection to each member for as long as the
script runs, and `srun` opens one for each step. All connections have mutual TLS.

    srun                         member
    REQUEST                  ->
                             <-  the listing of the files that both know
    changes, with contents   ->
    INPUT and SIGNAL frames  <-> OUTPUT and FAILED frames
                             <-  EXIT, and the step's changes with contents
"""

from __future__ import annotations

import io
import json
import os
import queue
import secrets
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, Any, TypedDict

from .. import node_api
from ..environment import PORT_LABEL
from ..processes.certificates import CertificateFiles, fetch_certificate
from ..processes.standard_input import poll_seconds
from . import shared_files
from .job import Node
from .tasks import SIGKILL, STDERR, Task, Tasks, feed, gpu_masks, on_signals
from .tls import TlsStream, context_of

HEADER = struct.Struct(">cIQ")
"""A frame's kind, a number such as a rank or a signal, and the size of its data."""
DOCUMENT, INPUT, SIGNAL, OUTPUT, ERROR_OUTPUT, FAILED, EXIT = b"D", b"I", b"S", b"1", b"2", b"F", b"X"
CONNECT_SECONDS = 60.0
OWN_VARIABLES = ("NOMAD_TASK_DIR", "PATH", "PYTHONPATH", "HOME")
"""Their values on the first node are replaced by a member's own, wherever they occur in what the script has set."""


class Request(TypedDict):
    """The part of a step on one node. `changed` has the variables that the script has set, or None if unset."""

    command: list[str]
    directory: str
    changed: dict[str, str | None]
    first: dict[str, str]
    """The `OWN_VARIABLES` of the first node, and under `real` its task directory without links."""
    tasks: list[Task]
    has_input: bool


class Channel:
    """Frames on a connection. Any thread may send. All methods raise OSError."""

    def __init__(self, stream: TlsStream) -> None:
        self._stream = stream
        self.reader: IO[bytes] = io.BufferedReader(stream)
        self._writer: IO[bytes] = io.BufferedWriter(stream)
        self._lock = threading.RLock()

    def send(self, kind: bytes, number: int = 0, data: bytes = b"") -> None:
        with self._lock:
            self._writer.write(HEADER.pack(kind, number, len(data)) + data)
            self._writer.flush()

    def receive(self) -> tuple[bytes, int, bytes]:
        kind, number, size = HEADER.unpack(shared_files.read_exactly(self.reader, HEADER.size))
        return kind, number, shared_files.read_exactly(self.reader, size)

    def send_document(self, document: object) -> None:
        self.send(DOCUMENT, data=json.dumps(document).encode())

    def receive_document(self) -> Any:
        """Skips the frames about a step's input that were on their way when the step ended."""
        while (frame := self.receive())[0] != DOCUMENT:
            pass
        return json.loads(frame[2])

    def send_files(self, changed: shared_files.Changes) -> None:
        with self._lock:
            self.send_document(changed)
            shared_files.write_contents(shared_files.top(), changed, self._writer)

    def close(self) -> None:
        self._stream.disconnect()


def own_address() -> str:
    return os.environ.get(f"NOMAD_IP_{PORT_LABEL}") or "127.0.0.1"


def _blob_of(rank: int) -> str:
    return f"private-slurm-{os.environ['ORCH_GANG_ATTEMPT']}-{os.environ['MASTER_PORT']}-{rank}"


def _await_blob(rank: int) -> bytes:
    """The member may still be installing packages."""
    since = time.monotonic()
    while (blob := node_api.find(_blob_of(rank))) is None:
        time.sleep(poll_seconds(since))
    return blob


def own_certificate(rank: int) -> CertificateFiles:
    """Call this once on each node of a gang. Exits if the servers issue no certificates."""
    token = _await_blob(0).decode() if rank else secrets.token_hex(32)
    files = fetch_certificate(token, own_address())
    if files is None:
        sys.exit(
            "a Slurm script with several nodes needs certificates for srun, which the servers issue only after "
            "`orch operator upgrade finalize`"
        )
    if not rank:
        node_api.put(_blob_of(0), token.encode())
    return files


def connect(node: Node, certificate: CertificateFiles, request: Request | None) -> Channel:
    """Without a request, the member lives for as long as the connection. Raises: OSError."""
    context = context_of(certificate, is_server=False)
    try:
        connection = socket.create_connection((node["address"], node["port"]), CONNECT_SECONDS)
    except OSError as error:
        raise OSError(
            f"cannot reach the job's node at {node['address']}, port {node['port']}: {error}. Nodes must reach each "
            "other on any port, at the address that the node option network_interface chooses"
        ) from None
    channel = Channel(TlsStream(connection, context, node["address"]))
    channel.send_document(request)
    return channel


def find_nodes(count: int) -> list[Node]:
    """Waits until all other members are ready."""
    return [{"address": own_address(), "port": 0}, *(json.loads(_await_blob(rank)) for rank in range(1, count))]


def start_tasks(
    request: Request, environment: Mapping[str, str], gpus: int, *, into: Tasks, stdin: int | None
) -> list[IO[bytes]]:
    """Start a node's tasks, and return their inputs. `environment` is the node's own. Raises: OSError."""
    first, local = request["first"], environment["NOMAD_TASK_DIR"]

    def moved(text: str) -> str:
        for form in (first["NOMAD_TASK_DIR"], first["real"]):
            if form in text:
                return text.replace(form, local)
        return text

    def own(name: str, value: str) -> str:
        if first.get(name) and first[name] in value:
            return environment.get(name, "").join(map(moved, value.split(first[name])))
        return moved(value)

    changed = request["changed"]
    shared = {name: value for name, value in environment.items() if name not in changed}
    shared.update((name, own(name, value)) for name, value in changed.items() if value is not None)
    command = list(map(moved, request["command"]))
    inputs = []
    for task in request["tasks"]:
        variables = {**shared, **task["variables"], **gpu_masks(environment, task["gpus"], gpus)}
        source = subprocess.PIPE if request["has_input"] else subprocess.DEVNULL if task["rank"] else stdin
        if target := into.start(task["rank"], command, variables, moved(request["directory"]), source):
            inputs.append(target)
    return inputs


class Member:
    """A node other than the first. `environment` is what its tasks start from."""

    def __init__(self, environment: Mapping[str, str], gpus: int) -> None:
        self._environment = environment
        self._gpus = gpus
        self._root = shared_files.top()
        self._uploaded = shared_files.listing(self._root)
        self._known = dict(self._uploaded)
        """The files as this node has last sent or received them."""
        self._files_lock = threading.Lock()
        self._running: set[Tasks] = set()
        self._is_held = False
        self._is_stopped = False
        self._is_over = threading.Event()

    def serve(self, rank: int) -> int:
        """Run steps until the script has ended. Returns the exit code; that of the run is the script's."""
        context = context_of(own_certificate(rank), is_server=True)
        on_signals(self._note_signal)
        address = own_address()
        listener = socket.create_server((address, 0), family=socket.AF_INET6 if ":" in address else socket.AF_INET)
        node: Node = {"address": address, "port": listener.getsockname()[1]}
        node_api.put(_blob_of(rank), json.dumps(node).encode())
        threading.Thread(target=self._accept, args=(listener, context), daemon=True).start()
        self._is_over.wait()
        for tasks in tuple(self._running):
            tasks.signal(SIGKILL)
        while self._running:
            time.sleep(0.05)
        self._drop_copies()
        return int(self._is_stopped)

    def _note_signal(self, _: int) -> None:
        """The first node gets each signal too, and its `srun` passes the signal to the tasks here."""
        if not self._is_held:
            self._is_stopped = True
            self._is_over.set()

    def _drop_copies(self) -> None:
        """The first node has these files, perhaps in a newer form, and the run's outputs need only that one."""
        with self._files_lock:
            for path, stamp in reversed(shared_files.changes(self._uploaded, self._known).items()):
                if stamp and stamp == shared_files.stamp_of(f"{self._root}/{path}"):
                    shared_files.remove(f"{self._root}/{path}")

    def _accept(self, listener: socket.socket, context: ssl.SSLContext) -> None:
        while True:
            threading.Thread(target=self._handle, args=(listener.accept()[0], context), daemon=True).start()

    def _handle(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        connection.settimeout(CONNECT_SECONDS)
        try:
            channel = Channel(TlsStream(connection, context, None))
        except OSError:  # no member of this gang
            return
        try:
            if request := channel.receive_document():
                self._run_step(channel, request)
                return
            self._is_held = True
            with suppress(OSError):
                channel.reader.read()
            self._is_over.set()
        except OSError as error:
            if not isinstance(error, ConnectionError):
                print(f"a step has failed on this node: {error}", file=sys.stderr, flush=True)
        finally:
            channel.close()

    def _run_step(self, channel: Channel, request: Request) -> None:
        with self._files_lock:
            channel.send_document(self._known)
            changed = channel.receive_document()
            shared_files.apply(self._root, changed, channel.reader, {})
            self._remember(changed)

        def emit(rank: int, stream: int, data: bytes) -> None:
            channel.send(ERROR_OUTPUT if stream == STDERR else OUTPUT, rank, data)

        tasks = Tasks(emit)
        self._running.add(tasks)
        try:
            code = self._run_tasks(channel, request, tasks)
        finally:
            self._running.remove(tasks)
        with self._files_lock:
            changed = shared_files.changes(self._known, shared_files.listing(self._root))
            channel.send(EXIT, code)
            channel.send_document({path: self._known.get(path) for path in changed})
            channel.send_files(changed)
            while channel.receive()[0] != EXIT:  # only then does the first node have the files
                pass
            self._remember(changed)

    def _run_tasks(self, channel: Channel, request: Request, tasks: Tasks) -> int:
        inputs: list[IO[bytes]] = []
        code = reported = 0
        try:
            inputs = start_tasks(request, self._environment, self._gpus, into=tasks, stdin=subprocess.DEVNULL)
        except OSError as error:
            message = f"srun: cannot start {request['command'][0]} on {own_address()}: {error}\n"
            channel.send(ERROR_OUTPUT, request["tasks"][0]["rank"], os.fsencode(message))
            tasks.signal(SIGKILL)
            code = 127

        def report(highest: int) -> None:
            nonlocal reported
            if highest and not reported:
                reported = highest
                with suppress(OSError):
                    channel.send(FAILED, highest)

        listener = threading.Thread(target=_follow_srun, args=(channel, tasks, inputs), daemon=True)
        listener.start()
        code = max(code, tasks.wait(report))
        channel.send(DOCUMENT)  # srun returns this frame, and the listener leaves the connection to this thread
        listener.join()
        return code

    def _remember(self, changed: shared_files.Changes) -> None:
        for path, stamp in changed.items():
            if stamp is None:
                self._known.pop(path, None)
            else:
                self._known[path] = stamp


def _follow_srun(channel: Channel, tasks: Tasks, inputs: Sequence[IO[bytes]]) -> None:
    """A task that reads no input must not hold up a signal, so another thread writes the input."""
    parts: queue.Queue[bytes] = queue.Queue()

    def write_input() -> None:
        while data := parts.get():
            feed(inputs, data)
            with suppress(OSError):
                channel.send(INPUT)  # asks for the next part
        feed(inputs, b"")

    threading.Thread(target=write_input, daemon=True).start()
    try:
        while (frame := channel.receive())[0] != DOCUMENT:
            if frame[0] == SIGNAL:
                tasks.signal(frame[1])
            else:
                parts.put(frame[2])
    except OSError:  # srun was killed
        tasks.signal(SIGKILL)
    parts.put(b"")
