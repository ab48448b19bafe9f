"""Runs a real worker as a process, without a cluster. The test's side of its sockets has the leader's `CallQueue`."""

import json
import os
import pickle
import shutil
import socket
import subprocess
import sys
import threading
from base64 import b64decode, b64encode
from contextlib import suppress
from pathlib import Path

from orch.core.watchers.calls import CallQueue
from orch.model.runs.calls import Exchange, LogEntry, Outcome, Submission
from orch.model.runs.item_records import decode_head
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.functions.module_state import TaskEnvironment
from orch.sdk.launch.uploads import libraries
from orch.task.calls import heads, pickling
from tests.support.wait import wait_until

TIMEOUT = 60
START = """
import importlib, json, os, sys
sys.path[0] = os.environ["NOMAD_TASK_DIR"] + "/lib"
from orch_task.calls import claims
claims.CHECK_SECONDS = 0
exec(sys.argv[2])
plan, local = json.loads(sys.argv[1]), os.environ["NOMAD_TASK_DIR"]
if "array" in plan:
    from pathlib import Path
    from orch_task.items.item_worker import ItemWorker
    sys.exit(ItemWorker(plan, plan["command"], Path(local)).run())
from orch_task.calls.start import run_calls
sys.exit(run_calls(plan, local))
"""


class Bench:
    """One task directory, with the leader and the node as its worker sees them."""

    def __init__(self, root):
        self.local = root / "task/local"
        self.code = self.local / "code"
        self.shared = root / "alloc"
        """Outside the directories that are reset. Items find it as `$NOMAD_ALLOC_DIR`."""
        self.secrets = root / "task/secrets"
        for directory in (self.code, self.local / "home", self.shared / "tmp", self.secrets):
            directory.mkdir(parents=True)
        self.queue = CallQueue(0)
        self.outcomes = {}
        self.exchanges = []
        self.grant = {}
        """Added to each grant."""
        self.blobs = {}
        self.manifests = []
        """The files of each stored spool."""
        self.requests = []
        """What the worker has asked the node about checkpoints."""
        self.rejected = set()
        """The actions that the node rejects; `results` stands for all blobs."""
        self.environment = {}
        self.prelude = ""
        """Python code that runs before the worker."""
        self.process = None
        self._listeners = []
        self.arguments = None
        """For a kept worker, those of each call so far."""
        self.is_closed = False
        self.connections = 0
        self._lock = threading.Condition()

    def close(self):
        self.dismiss()
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.communicate()
        for listener in self._listeners:
            with suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def start_array(self, script, *, ranges=((0, 1, 1),), retries=0, grace=TIMEOUT, plan=(), **array):
        defaults = {"has_lines": False, "timeout": None, "outputs": ["out"], "checkpoint": "", "final_exit_codes": []}
        command = [shutil.which("sh"), "-c", f"i=$ORCH_ARRAY_INDEX; shared=$NOMAD_ALLOC_DIR; {script}"]
        whole = {"array": {**defaults, "ranges": ranges, **array}, "command": command, "retries": retries}
        self.start({**whole, "stop": ("SIGTERM", grace), **dict(plan)}, sum(len(range(*bounds)) for bounds in ranges))
        return self

    def start_calls(self, function, count=1, *, setup=None, **plan):
        entries, paths, *_ = bundle.pickle_calls(function, [((number,), {}) for number in range(count)], setup=setup)
        self._write(entries)
        python = "{}.{}".format(*sys.version_info)
        defaults = {"calls": count, "paths": paths, "timeout": None, "reuse": False, "retries": 0, "python": python}
        self.start({**defaults, **plan}, count)
        return self

    def start_kept(self, function, *, setup=None, **plan):
        environment = TaskEnvironment()
        code, _ = bundle.pickle_kept_call(function, ((), {}), setup=setup, working_dir=None, environment=environment)
        self._write(code.entries)
        self.arguments = []
        python = "{}.{}".format(*sys.version_info)
        defaults = {"calls": 0, "paths": code.paths, "timeout": None, "reuse": True, "retries": 0, "python": python}
        self.start({**defaults, "keep_warm": True, "stop": ("SIGINT", TIMEOUT), **plan}, 0)
        return self

    def submit(self, argument, head=None):
        """Add a call for a kept worker, and return its number."""
        with self._lock:
            self.arguments.append(head or heads.inline(pickle.dumps(((argument,), {}))))
            self.queue.apply(LogEntry(submission=Submission()))
            self._lock.notify_all()
            return len(self.arguments) - 1

    def dismiss(self):
        with self._lock:
            self.is_closed = True
            self._lock.notify_all()

    def start(self, plan, total):
        """A second start is a restart of the same allocation."""
        if not self._listeners:
            self.queue = CallQueue(total)
            self._write(libraries.task_package())
            self._listen("api.sock", self._serve_api)
            self._listen("results.sock", self._serve_results)
            self._listen("items.sock", self._serve_items)
        names = {"TASK_DIR": self.local, "ALLOC_DIR": self.shared, "SECRETS_DIR": self.secrets, "ALLOC_ID": "worker"}
        names |= {"JOB_ID": "job", "NAMESPACE": "default", "TOKEN": "token"}
        environment = {f"NOMAD_{name}": str(value) for name, value in names.items()}
        environment |= {"PATH": os.environ["PATH"], "HOME": str(self.local / "home"), **self.environment}
        command = [sys.executable, "-c", START, json.dumps(plan), self.prelude]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, cwd=self.code, env=environment, stdout=pipe, stderr=pipe, text=True)

    def finish(self):
        """The worker's exit code."""
        self.stdout, self.stderr = self.process.communicate(timeout=TIMEOUT)
        return self.process.returncode

    def break_disk(self):
        """The worker's probe of the disk fails from now on."""
        (self.shared / "tmp").rmdir()
        self.prelude += "import errno; claims.DISK_FAULTS = [errno.ENOENT]\n"

    def await_file(self, name):
        wait_until((self.shared / name).exists, name)

    def cancel(self, call):
        self._exchange(Exchange(worker="caller", outcomes=(Outcome(call=call, is_error=True, head=b"cancelled"),)))

    def claims(self):
        return self.queue.grant("worker", lambda _: "live").calls

    def item(self, position=0):
        head = decode_head(self.outcomes[position].head)
        assert self.outcomes[position].is_error == bool(head.error)
        return head

    def stored_files(self):
        return {name: text for manifest in self.manifests for name, text in manifest.items()}

    def log(self, position=0):
        """An item's stdout, which must be short."""
        return self.item(position).stdout.inline().decode()

    def value(self, call=0):
        """A call's value, or its traceback."""
        data = heads.join(self.outcomes[call].head, lambda name: [self.blobs[name]])
        return data.decode() if self.outcomes[call].is_error else pickling.loads(data)

    def _write(self, entries):
        for name, content in entries.items():
            (self.local / name).parent.mkdir(parents=True, exist_ok=True)
            (self.local / name).write_bytes(content.read_bytes() if isinstance(content, Path) else content)

    def _listen(self, name, serve):
        listener = socket.socket(socket.AF_UNIX)
        directory = os.open(self.secrets, os.O_RDONLY)
        listener.bind(f"/proc/self/fd/{directory}/{name}")  # the full path may be too long for a socket
        os.close(directory)
        listener.listen()
        self._listeners.append(listener)

        def respond(connection):
            self.connections += 1
            with connection, connection.makefile("rb") as stream, suppress(ConnectionError):
                while stream.peek(1):
                    response = serve(stream)
                    connection.sendall(response)
                    if b"Connection: keep-alive" not in response:
                        return

        def accept():
            with suppress(OSError):
                while True:
                    connection, _ = listener.accept()
                    threading.Thread(target=respond, args=(connection,), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def _exchange(self, exchange):
        with self._lock:
            finished = [call for call in exchange.holding if not self.queue.is_open(call)]
            entry = None if exchange.only_asks else self.queue.decide(exchange, 1, lambda _: "live")
            if entry is not None:
                self.queue.apply(entry)
                self.outcomes |= {outcome.call: outcome for outcome in entry.outcomes}
            return {"Calls": self.claims(), "HasErrors": bool(self.queue.failed), "Finished": finished, **self.grant}

    def _serve_api(self, stream):
        headers = dict(line.split(b": ", 1) for line in list(iter(stream.readline, b"\r\n"))[1:])
        body = json.loads(stream.read(int(headers[b"Content-Length"])))
        self.exchanges.append(body)
        outcomes = tuple(
            Outcome(
                call=row["Call"], is_error=row["IsError"], head=b64decode(row["Head"]), attempt=row.get("Attempt", 0)
            )
            for row in body.get("Outcomes", ())
        )
        exchange = Exchange(
            worker=body["Worker"],
            outcomes=outcomes,
            holding=tuple(body["Holding"]),
            want=body.get("Want", 0),
            only_asks=body.get("OnlyAsks", False),
        )
        grant = self._exchange(exchange)
        if self.arguments is not None and exchange.want:
            with self._lock:
                self._lock.wait_for(lambda: self.queue.open_calls or self.is_closed)
                grant = self._exchange(Exchange(worker="worker", want=1))
                grant["HasErrors"] = False
                for call in grant["Calls"]:
                    grant["Arguments"] = b64encode(self.arguments[call]).decode()
        data = json.dumps(grant).encode()
        connection = headers.get(b"Connection", b"close\r\n")
        return b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\nConnection: %b\r\n%b" % (len(data), connection, data)

    def _serve_results(self, stream):
        content = stream.read(int.from_bytes(stream.read(8)))
        if "results" in self.rejected:
            return b"400 over the quota"
        name = f"values-{len(self.blobs)}"
        self.blobs[name] = content
        return f"200 {name}".encode()

    def _serve_items(self, stream):
        request = json.loads(stream.read(int.from_bytes(stream.read(8))))
        action = request["action"]
        directory = self.local.parent / request.get("paths", [""])[0]
        response = None
        if action == "restore_checkpoint":
            (directory / "restored").write_text("")
        if action.endswith("checkpoint"):
            details = [request[key] for key in ("ending", "is_optional") if key in request]
            self.requests.append((action.removesuffix("_checkpoint"), request["index"], *details))
        if action in self.rejected:
            return b"400 over the quota"
        if action == "describe":
            response = {}
        elif action == "store_outputs":
            files = (path for path in directory.rglob("*") if path.is_file())
            self.manifests.append({str(path.relative_to(directory)): path.read_text() for path in files})
            response = f"manifest-{len(self.manifests)}"
        return b"200 " + json.dumps(response).encode()
