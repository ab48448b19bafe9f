"""Real hooks, files and servers around a task without a process. The test plays the program and the task runner."""

import io
import os
import time
from contextlib import nullcontext
from types import SimpleNamespace

import orch
from orch.common.interfaces import TaskHandle, TaskStatus
from orch.common.run_data.packing import Packer, unpack
from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data import protocol
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.model.allocs.alloc import Allocation, GangAttempt
from orch.model.command import AllocClientUpdate, ApplyPlanResults
from orch.model.run_data.stored import INPUT_NAME
from orch.model.values import SECOND
from orch.node.config import ClientConfig
from orch.node.fs.alloc_dir import AllocDir
from orch.node.host.task_counters import TaskCounters
from orch.node.run_data.host.cache import UploadCache
from orch.node.run_data.host.input_trees import InputTrees
from orch.node.run_data.tasks import declarations
from orch.node.state.context import AllocContext, TaskContext
from orch.node.task_hooks.run_data import RunDataHook
from orch.sdk.client.sync_client import Client
from tests.node.run_data.clock import Clock, Timers
from tests.support import run_blocks
from tests.support.history import batch
from tests.support.state_commands import make_alloc, make_node
from tests.support.wait import wait_until

CHECKPOINT = {"Checkpoint": "local/code/c"}
OUTPUT = {"Outputs": ["local/code/out"]}


def text_files(directory):
    paths = (path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory).as_posix(): path.read_text() for path in paths}


class Runs:
    """One node, and the jobs of a new namespace."""

    def __init__(self, world, directory, monkeypatch):
        self.world = world
        self.directory = directory
        self.clock = Clock(monkeypatch)
        self.driver = SimpleNamespace(has_own_root=False, status=TaskStatus(state="running"))
        self.driver.inspect = lambda _: self.driver.status
        self.before_request = lambda method: None
        """Runs before each request to the servers. May raise, or return a response in their place."""
        self.committed = []
        self.uploads = UploadCache(directory / "uploads", 1 << 30)
        self.trees = InputTrees(directory / "inputs", directory / "alloc", "boot")
        self.namespace = self.new_namespace()
        self._last_write = time.time_ns(), self.clock.now
        monkeypatch.setattr("orch.node.run_data.host.scanner.time", SimpleNamespace(time_ns=self._time_of_files))

    def _time_of_files(self):
        """Files age with the test's clock, however slowly the test runs."""
        ctime_ns, written_at = self._last_write
        return ctime_ns + int((self.clock.now - written_at) * SECOND)

    def write(self, path, text):
        """A file's time is coarse, so the write is repeated until that time is later than all that came before."""
        began = time.time_ns()
        path.parent.mkdir(parents=True, exist_ok=True)

        def is_later():
            path.write_text(text)
            return path.stat().st_ctime_ns > began

        wait_until(is_later, interval=0.001)
        self._last_write = path.stat().st_ctime_ns, self.clock.now

    def new_namespace(self):
        name = f"n{os.urandom(4).hex()}"
        self.world.client.put(f"/v1/namespace/{name}", {"Name": name})
        return name

    def limit(self, size):
        document = {"Name": self.namespace, "Policy": {"MaxStoredBytes": size}}
        self.world.client.put(f"/v1/namespace/{self.namespace}", document)

    def put(self, name, files, namespace=""):
        """Add a version of named data, and return the data's API. A file that starts with `#!` is executable."""
        source = self.directory / f"put-{os.urandom(4).hex()}"
        for path, text in files.items():
            (source / path).parent.mkdir(parents=True, exist_ok=True)
            (source / path).write_text(text)
            (source / path).chmod(0o700 if text.startswith("#!") else 0o600)
        data = orch.Cluster(Client(self.world.cluster.address, namespace=namespace or self.namespace)).data
        data.put(name, source)
        return data

    def remote(self, job="run"):
        return self.world.node(job, self.namespace)

    def ask_store(self, method, request):
        response = self.before_request(method) or self.world.do(self.world.parts.server.run_data.ask(method, request))
        if method is protocol.COMMIT:
            self.committed += request.records
        return response

    def fail_requests(self, error, seconds=float("inf")):
        end = self.clock.now + seconds

        def fail(_):
            if self.clock.now < end:
                raise error

        self.before_request = fail

    def propose(self, command):
        self.world.do(self.world.parts.server.replica.propose(command))

    def submit(self, options=CHECKPOINT, upload=None, *, name="run", task=None, **fields):
        """Register a job. `options` are the task's run data, and the paths of `upload` start at `local/code`."""
        if upload is not None:
            block = {**run_blocks.script(), **fields.get("Orch", {})}
            fields["Orch"] = {**block, "Run": {**block["Run"], "FetchesUpload": False}}
            with self.remote(name) as remote, Sender(remote) as sender:
                packer = Packer(sender)
                for path, text in upload.items():
                    entry = Entry(f"local/code/{path}".encode(), mode=0o644, mtime_ns=SECOND, size=len(text))
                    packer.add_file(entry, io.BytesIO(text.encode()).read)
                remote.commit(sender.finish(Manifest.plain(packer.entries()), "input", INPUT_NAME))
        document = batch(name, "true", task={"Orch": options, **(task or {})}, Namespace=self.namespace, **fields)
        self.world.client.put("/v1/jobs", {"Job": document}, namespace=self.namespace)
        self.job = self.world.cluster.read(lambda state: state.job(self.namespace, name))

    def place(self, hook=RunDataHook, *, is_gang=True, **fields):
        """A new attempt of the last submitted job: the task of each rank, before its start."""
        job = self.job
        members = [(group.name, index) for group in job.task_groups for index in range(group.count)]
        fields |= {"namespace": self.namespace, "job_version": job.version}
        fields["gang"] = GangAttempt(number=1, size=len(members)) if is_gang and len(members) > 1 else None
        allocs = [
            make_alloc(os.urandom(8).hex(), job.id, name=f"{job.id}.{group}[{index}]", task_group=group, **fields)
            for group, index in members
        ]
        self.propose(ApplyPlanResults(job=job, allocs_updated=tuple(allocs)))
        placed = self.world.cluster.read(lambda state: [state.alloc(alloc.id) for alloc in allocs])
        return [Task(self, alloc, hook) for alloc in placed]

    def start(self, *arguments, hook=RunDataHook, **fields):
        """Submit a job as `submit` does, and start its only task."""
        self.submit(*arguments, **fields)
        (task,) = self.place(hook)
        return task.start()

    def start_gang(self, options=CHECKPOINT, upload=None, **job_options):
        self.submit(options, upload, group={"Count": 2}, Orch={"Nodes": 2, **job_options})
        return [task.start() for task in self.place()]

    def replace(self, *tasks):
        """Start the attempt that follows these tasks, in new directories."""
        return [task.start() for task in self.place_after(*tasks)]

    def place_after(self, *tasks):
        ended = (Allocation(id=task.alloc.alloc.id, node_id="n1", client_status="failed") for task in tasks)
        self.propose(AllocClientUpdate(alloc=tuple(ended)))
        return self.place(type(tasks[0].hook), previous_allocation=tasks[0].alloc.alloc.id)

    def parts(self):
        """The part of each committed generation, oldest first."""
        return [record.part for record in self.committed if record.part]

    def saves(self):
        """The files of each committed generation, oldest first."""
        return [self.files_of(self.manifest(record).entries) for record in self.committed if record.part]

    def manifest(self, record):
        with self.remote() as remote:
            return read_manifest(remote, record)

    def files_of(self, entries):
        with self.remote() as remote:
            return {
                entry.path.decode().removeprefix("local/code/"): b"".join(blocks).decode()
                for entry, blocks in unpack(remote, entries)
                if entry.kind is Kind.FILE
            }


class Task:
    """One task with one hook. Paths start at `local/code`."""

    def __init__(self, runs, alloc, hook):
        self.runs = runs
        self.events = []
        self.timers = Timers(runs.clock)
        self.shared = SimpleNamespace(
            config=ClientConfig(data_dir=runs.directory),
            node=make_node,
            drivers=dict.fromkeys(("raw_exec", "exec", "python"), runs.driver),
            uploads=runs.uploads,
            inputs=runs.trees,
            workers=SimpleNamespace(submit=lambda work: work()),
            timers=self.timers,
            servers=runs,
            closing=SimpleNamespace(is_set=lambda: False, wait=runs.clock.sleep),
            counters=TaskCounters(),
            boot_id="boot",
        )
        directories = AllocDir(runs.directory / "alloc" / alloc.id)
        directories.build()
        directories.build_task("main", None)
        self.alloc = AllocContext(alloc, runs.job, runs.job.group(alloc.task_group), directories, self.shared)
        self.code = directories.task("main") / "local/code"
        self.requests = directories.task("main") / declarations.DIRECTORY
        self._load(hook)

    def _load(self, hook):
        self.context = TaskContext(self.alloc, self.alloc.group.tasks[0])
        self.context.note = self.events.append
        self.hook = hook(self.context)
        self.watch = None

    def running(self):
        return self.runs.driver, TaskHandle(driver="raw_exec", id="not-a-process")

    def start(self):
        self.context.cancellation = type(self.context.cancellation)()
        self.hook.prestart()
        self.context.has_run = True
        self.context.boot_id = self.shared.boot_id
        self.watch = self.hook.poststart(self, is_restored=False)
        return self

    def restart_agent(self, *, is_running=False, has_rebooted=False):
        """A new agent adopts the task if that `is_running`."""
        self.timers.pending.clear()
        self._load(type(self.hook))
        self.context.has_run = self.alloc.has_run = True
        if has_rebooted:
            self.shared.boot_id += " again"
        if is_running:
            self.hook.restore()
            self.watch = self.hook.poststart(self, is_restored=True)

    def exit(self, code=0, *, was_stopped=False, **fields):
        self.context.cancellation.set()
        if self.watch is not None:
            self.watch.stop()
        return self.hook.exited(ExitResult(exit_code=code, **fields), was_stopped=was_stopped)

    def run(self, seconds):
        self.timers.run(seconds)

    def poll(self, after=0):
        """Poll once after so many seconds, without the polls in between."""
        self.runs.clock.now += after
        self.timers.fire(self.context.timer("run data"))

    def write(self, files):
        for path, text in files.items():
            self.runs.write(self.code / path, text)

    def save(self, files):
        """Write files, and let the node find them quiet when the next generation is due."""
        self.write(files)
        self.poll(after=61)

    def files(self):
        return text_files(self.code)

    def declare(self, name="1", mode="captured", processes=1):
        (self.requests / f"{name}.request").write_text(f"{mode} {processes}\n")

    def answers(self):
        return {path.stem: path.read_text().strip() for path in self.requests.glob("*.answer")}

    def stderr(self):
        return "".join(path.read_text() for path in self.alloc.directories.logs.glob("main.stderr.*"))

    def messages(self):
        return [event.display_message for event in self.events]


def before_each_call(monkeypatch, owner, name, action):
    original = getattr(owner, name)

    def call(*arguments, **settings):
        action()
        return original(*arguments, **settings)

    monkeypatch.setattr(owner, name, call)


def record_sharing(task, monkeypatch):
    """Returns the list that gets the topic and the tree of each fetch of the task, however small."""

    def sharing(topic, tree, store, _check):
        offered.append((topic, tree))
        return nullcontext(store)

    offered = []
    monkeypatch.setattr("orch.node.run_data.tasks.transfers.SHARED_FROM_BYTES", 1)
    task.shared.peers = SimpleNamespace(sharing=sharing)
    return offered
