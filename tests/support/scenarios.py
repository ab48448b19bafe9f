"""Runs job files on one shared cluster, and reports what their tasks saw.

A scenario is a function that takes a `Run`, submits job files and asserts. All selected scenarios of a test module run
concurrently on one in-process cluster:

    scenarios = Scenarios(options={"docker.volumes.enabled": "1"})     # settings of the node
    test_scenario = scenarios.test                                     # one test for each scenario

    @scenarios.add
    def greeting(run: Run) -> None:
        run.group("batch", task("main", "echo $WHO", 'env { WHO = "world" }'))
        assert run.output() == "world"

Scenarios use only the HTTP API. With `SCENARIO_ADDRESS=http://127.0.0.1:PORT` they run against a cluster of this host
that is already running, which may be Nomad's.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import tempfile
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable, Iterator, Mapping
from concurrent import futures
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest

from tests.support import wait
from tests.support.cluster import local_cluster

Json = Any
Scenario = Callable[["Run"], None]

CONCURRENCY = 16
TIMEOUT = float(os.environ.get("SCENARIO_TIMEOUT", wait.TIMEOUT))
FOREVER = "trap 'exit 0' INT TERM; sleep 1000 & wait"
"""The end of a script that runs until it is stopped."""
NO_RETRY = "restart {\nattempts = 0\n}\nreschedule {\nattempts = 0\nunlimited = false\n}\n"
"""Group blocks that make the first failure final."""
NODE: Mapping[str, Any] = {"network_interface": "lo", "meta": {"rack": "r1"}, "node_class": "compute"}
OPTIONS: Mapping[str, str] = {"cpu_total_compute": "200000", "memory_total_mb": "200000", "gc_max_allocs": "10000"}
MANAGEMENT = "5ce7a210-5ce7-4a21-85ce-7a2105ce7a21"
"""The token of every request; a cluster with ACLs is bootstrapped with this token."""
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class ApiError(Exception):
    """A response with an error status."""

    def __init__(self, status: int, text: str) -> None:
        self.status = status
        super().__init__(f"{status}: {text}")


def literal(text: str) -> str:
    """An HCL string in which `${...}` stays as it is when the job file is parsed."""
    return json.dumps(text, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")


def task(name: str, script: str, more: str = "", *, driver: str = "raw_exec", resources: str = "") -> str:
    """A task block that runs a shell script. The node interpolates `${...}` in the script, so write `$NAME`."""
    config = f'config {{\ncommand = "/bin/sh"\nargs = ["-c", {literal(script)}]\n}}'
    sizes = (
        f"resources {{\n{resources}\n}}"
        if "memory" in resources
        else f"resources {{\ncpu = 20\nmemory = 64\n{resources}\n}}"
    )
    return f'task "{name}" {{\ndriver = "{driver}"\n{config}\n{sizes}\n{more}\n}}\n'


def block(header: str, *lines: str, **attributes: Any) -> str:
    """An HCL block. Attribute values are Python values; `lines` are HCL."""
    values = [f"{name} = {_value(value)}" for name, value in attributes.items()]
    return "\n".join((f"{header} {{", *values, *lines, "}\n"))


def _value(value: Any) -> str:
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_value, value))}]"
    return literal(value) if isinstance(value, str) else json.dumps(value)


class Run:
    """One scenario's view of the cluster. In job files, `@JOB@` stands for `job` and `@DIR@` for `directory`."""

    def __init__(self, address: str, directory: Path) -> None:
        self.address = address
        self.job = f"s{uuid.uuid4().hex[:10]}"
        """A unique job id. Jobs whose id starts with it are purged afterwards."""
        self.directory = directory / self.job
        """A directory of the host that every user may write."""
        self.directory.mkdir()
        self.directory.chmod(0o777)
        self.cleanup = ExitStack()

    # --- requests ------------------------------------------------------------------------------------------

    def request(self, method: str, path: str, body: Json = None) -> bytes:
        """The body of the response to a request below /v1/. Raises: ApiError."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.address}/v1/{self.expand(path)}", data, method=method)
        request.add_header("X-Nomad-Token", MANAGEMENT)
        try:
            with _OPENER.open(request, timeout=TIMEOUT) as response:
                content: bytes = response.read()
                return content
        except urllib.error.HTTPError as error:
            with error:
                raise ApiError(error.code, error.read().decode()) from None

    def get(self, path: str) -> Json:
        return json.loads(self.request("GET", path))

    def put(self, path: str, body: Json = None) -> Json:
        return json.loads(self.request("PUT", path, {} if body is None else body) or "null")

    def expand(self, text: str) -> str:
        return text.replace("@JOB@", self.job).replace("@DIR@", str(self.directory))

    def submit(self, hcl: str, variables: str = "") -> Json:
        """Register a whole job file; the response."""
        parsed = self.put("jobs/parse", {"JobHCL": self.expand(hcl), "Variables": variables, "Canonicalize": False})
        return self.put("jobs", {"Job": parsed})

    def group(self, kind: str, *body: str, job: str = "", suffix: str = "") -> Json:
        """Register a job of this type with one group, `g`. `job` is more HCL for the job block."""
        group = "\n".join(body)
        return self.submit(f'job "@JOB@{suffix}" {{\ntype = "{kind}"\n{job}\ngroup "g" {{\n{group}\n}}\n}}\n')

    def variable(self, items: Mapping[str, str], path: str = "nomad/jobs/@JOB@") -> None:
        """Write a variable; by default the one that the job's tasks may read."""
        self.put(f"var/{path}", {"Path": self.expand(path), "Items": items})

    def stop(self, query: str = "") -> None:
        self.request("DELETE", f"job/@JOB@{query}")

    def restart(self, **body: Json) -> None:
        """Restart the newest allocation, as `alloc restart` does."""
        self.put(f"client/allocation/{self.alloc()['ID']}/restart", body)

    def host_volume(self, name: str = "@JOB@") -> Path:
        """Create a dynamic host volume; its path on the host."""
        modes = ("single-node-writer", "single-node-reader-only", "single-node-single-writer")
        capabilities = [{"AccessMode": mode, "AttachmentMode": "file-system"} for mode in modes]
        volume = {"Name": self.expand(name), "PluginID": "mkdir", "RequestedCapabilities": capabilities}
        created = self.put("volume/host/create", {"Volume": volume})["Volume"]
        self.until(lambda: self.get(f"volume/host/{created['ID']}")["State"] == "ready", "the volume")
        path = Path(created["HostPath"])
        path.chmod(0o777)
        return path

    # --- observations --------------------------------------------------------------------------------------

    def until[T](self, condition: Callable[[], T | None], what: str = "the condition") -> T:
        """Poll until `condition` returns a true value. A failure shows the task events."""
        deadline = time.monotonic() + TIMEOUT
        while not (value := condition()):
            assert time.monotonic() < deadline, f"timed out waiting for {what}\n{self.describe()}"
            time.sleep(0.15)
        return value

    def allocs(self, job: str = "@JOB@") -> list[Json]:
        """The job's allocations, oldest first."""
        return sorted(self.get(f"job/{job}/allocations"), key=lambda alloc: (alloc["CreateIndex"], alloc["Name"]))

    def alloc(self, *statuses: str, job: str = "@JOB@") -> Json:
        """The newest allocation, once it has one of these client statuses; a terminal one also has only dead tasks."""

        def newest() -> Json:
            for alloc in self.allocs(job)[-1:]:
                states = {state["State"] for state in (alloc["TaskStates"] or {}).values()}
                if alloc["ClientStatus"] in ("complete", "failed") and states != {"dead"}:
                    return None
                return alloc if not statuses or alloc["ClientStatus"] in statuses else None
            return None

        return self.until(newest, f"an allocation that is {' or '.join(statuses) or 'placed'}")

    def finished(self, job: str = "@JOB@") -> Json:
        return self.alloc("complete", "failed", job=job)

    def state(self, name: str = "main", alloc: Json = None) -> Json:
        """A task's state in the newest allocation; empty before the node's first report."""
        return ((alloc or self.alloc())["TaskStates"] or {}).get(name) or {"State": "", "Events": [], "Restarts": 0}

    def events(self, name: str = "main", alloc: Json = None) -> list[str]:
        """The types of a task's events."""
        return [event["Type"] for event in self.state(name, alloc)["Events"] or ()]

    def logs(self, name: str = "main", stream: str = "stdout", alloc: Json = None) -> str:
        """What a task has written so far."""
        path = f"client/fs/logs/{(alloc or self.alloc())['ID']}?task={name}&type={stream}&plain=true"
        try:
            return self.request("GET", path).decode()
        except ApiError:
            return ""

    def output(self, name: str = "main", job: str = "@JOB@") -> str:
        """A task's stripped stdout, once its allocation is complete."""
        alloc = self.finished(job)
        assert alloc["ClientStatus"] == "complete", self.describe()
        return self.until(lambda: self.logs(name, alloc=alloc), "output").strip()

    def lines(self, count: int = 0, file: str = "out") -> list[str]:
        """The lines of `@DIR@/out`, once there are at least `count`."""
        path = self.directory / file

        def read() -> list[str]:
            return path.read_text().splitlines() if path.exists() else []

        self.until(lambda: len(read()) >= count, f"{count} lines in {file}")
        return read()

    def touch(self, file: str) -> None:
        """Create a file in `@DIR@` that a task waits for."""
        (self.directory / file).touch()

    def services(self, name: str = "@JOB@") -> list[Json]:
        found: list[Json] = self.get(f"service/{name}") or []
        return found

    def checks(self) -> list[Json]:
        """The check results of the newest allocation, by name."""
        found = self.get(f"client/allocation/{self.alloc('running')['ID']}/checks") or {}
        return sorted(found.values(), key=lambda result: result["Check"])

    def describe(self) -> str:
        """The allocations of the scenario's jobs with their events and errors, and the files in `@DIR@`."""
        found = []
        for job in self.get("jobs?prefix=@JOB@"):
            for alloc in self.allocs(job["ID"])[-4:]:
                found.append(f"{alloc['Name']} {alloc['DesiredStatus']}/{alloc['ClientStatus']}")
                for name, state in (alloc["TaskStates"] or {}).items():
                    found += [f"  {name}: {one['Type']}: {one['DisplayMessage']}" for one in state["Events"] or ()]
                    found.append(f"  {name} stderr: {self.logs(name, 'stderr', alloc)[-500:]!r}")
            found += [str(one.get("FailedTGAllocs")) for one in self.get(f"job/{job['ID']}/evaluations")[:1]]
        files = [path for path in self.directory.iterdir() if path.is_file()]
        return "\n".join(found + [f"{path.name}: {path.read_bytes()[-500:]!r}" for path in files])

    def close(self) -> None:
        for job in self.get("jobs?prefix=@JOB@"):
            with suppress(ApiError):
                self.request("DELETE", f"job/{job['ID']}?purge=true&no_shutdown_delay=true")
        self.cleanup.close()


@contextmanager
def shared_cluster(directory: Path, **node: Any) -> Iterator[str]:
    """The API address of an in-process cluster with one large node, whose event loop runs in a thread."""
    if address := os.environ.get("SCENARIO_ADDRESS"):
        yield address
        return
    settings = {**NODE, **node, "options": {**OPTIONS, **node.get("options", {})}}
    ready: Future[str] = Future()
    done = threading.Event()

    async def serve() -> None:
        async with local_cluster(directory, http=True, **settings) as cluster:
            ready.set_result(cluster.address)
            await asyncio.to_thread(done.wait)

    with ThreadPoolExecutor(1) as pool:
        served = pool.submit(asyncio.run, serve())
        served.add_done_callback(lambda _: ready.done() or ready.set_exception(served.exception()))
        try:
            yield ready.result()
        finally:
            done.set()
        served.result()


class Scenarios:
    """The scenarios of one test module. `node` are settings of the cluster's node.

    `site` starts what the node depends on, and yields more settings. `cluster` starts another kind of cluster.
    """

    def __init__(
        self,
        site: Callable[[], AbstractContextManager[Mapping[str, Any]]] = lambda: nullcontext({}),
        cluster: Callable[..., AbstractContextManager[str]] = shared_cluster,
        concurrency: int = CONCURRENCY,
        **node: Any,
    ) -> None:
        self._concurrency = concurrency
        self._cluster = cluster
        self._alone: set[str] = set()
        self._site = site
        self._node = node
        self._scenarios: dict[str, Scenario] = {}
        self._results: dict[str, Future[None]] = {}
        self.parameters: list[Any] = []

        def test(name: str, request: pytest.FixtureRequest) -> None:
            self._result(name, request).result()

        # Pytest reads the list when it collects the module, after every `add`.
        self.test = pytest.mark.parametrize("name", self.parameters)(test)

    def add(self, scenario: Scenario, *, alone: bool = False) -> Scenario:
        """Register a scenario. Pytest marks that are applied below this decorator count.

        A scenario that changes the whole cluster runs `alone`; add those last.
        """
        name = scenario.__name__
        assert alone or not self._alone, f"{name} follows a scenario that runs alone"
        self._alone |= {name} if alone else set()
        assert name not in self._scenarios, f"two scenarios are called {name}"
        self._scenarios[name] = scenario
        self.parameters.append(pytest.param(name, marks=getattr(scenario, "pytestmark", ())))
        return scenario

    def _result(self, name: str, request: pytest.FixtureRequest) -> Future[None]:
        """The first test starts the cluster and every scenario that is selected; the module's end stops them."""
        if name in self._results:
            return self._results[name]
        items = [item for item in request.session.items if getattr(item, "function", None) is request.function]
        selected = [item.callspec.params["name"] for item in items if not _is_skipped(item)]  # type: ignore[attr-defined]
        stack = ExitStack()
        request.node.getparent(pytest.Module).addfinalizer(stack.close)
        stack.callback(self._results.clear)
        # Not below pytest's directory: other users cannot enter that, and tasks run as other users.
        directory = Path(tempfile.mkdtemp(prefix="orch-scenarios-"))
        directory.chmod(0o755)
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        address = stack.enter_context(self._cluster(directory, **self._node, **stack.enter_context(self._site())))
        pool = ThreadPoolExecutor(self._concurrency)
        stack.callback(pool.shutdown, cancel_futures=True)
        for one in selected[selected.index(name) :]:
            earlier = tuple(self._results.values()) if one in self._alone else ()
            self._results[one] = pool.submit(_play, self._scenarios[one], address, directory, earlier)
        return self._results[name]


def _is_skipped(item: pytest.Item) -> bool:
    return any(mark.args[0] for mark in item.iter_markers("skipif")) or bool(item.get_closest_marker("skip"))


def _play(scenario: Scenario, address: str, directory: Path, earlier: tuple[Future[None], ...]) -> None:
    futures.wait(earlier)
    run = Run(address, directory)
    try:
        scenario(run)
    except AssertionError as error:
        if "timed out" not in str(error):
            error.add_note(run.describe())
        raise
    finally:
        run.close()
