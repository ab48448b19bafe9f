"""A fixture's queued run of each kind, and the public objects in its pickles. `test_run_kinds.py` reads them.

The runs wait for the nodes that a test adds. Each of them reads a file of its upload, or has its code from there.
"""

import os
import random
import subprocess
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import orch
from orch.core.watchers import kept_calls
from orch.model.volumes.volume import ClientHostVolume
from orch.sdk.launch.functions.argument_parts import LARGE_BYTES
from tests.support.projects import write
from tests.support.wait import wait_until

TIMEOUT = 120
SHELL_POOL = "interactive"
"""`orch shell` takes no constraint, so a shell waits for a node of this pool."""
OWN_ORCH = ClientHostVolume(name="orch", path=str(Path(orch.__file__).parent), read_only=True)
"""A node that has orch from a wheel shows that orch to its tasks. A node in a checkout needs this volume for that."""
LARGE_ARGUMENT = bytes(range(251)) * 400
"""Too large for the call log, so a blob holds this argument."""
SHARED_ARGUMENT = random.Random(0).randbytes(LARGE_BYTES)
"""Large enough that an executor stores it once for several calls."""
LONG_LOG_LINES = 40_000
"""More than the end that history keeps of every log."""
PROJECT = {
    "greeting.txt": "Grüße",
    "greet.py": """
        import os, pathlib

        print(pathlib.Path("greeting.txt").read_text(), os.environ["STAGE"])
    """,
    "item.sh": """
        mkdir -p out
        echo $(cat greeting.txt) $ORCH_ARRAY_INDEX $STAGE > out/$ORCH_ARRAY_INDEX
    """,
    "app.py": """
        import os, pathlib
        from http.server import BaseHTTPRequestHandler, HTTPServer

        class Greet(BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(f"{pathlib.Path('greeting.txt').read_text()} {os.environ['STAGE']}".encode())

        HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Greet).serve_forever()
    """,
    "parent.py": """
        import orch

        small = {"cpu": 10, "memory": "200MiB"}
        print(orch.run_command("cat", "greeting.txt", **small).wait("complete", 100).id)
        print(orch.run_command("true", constraint=[orch.Constraint("${meta.absent}", "=", "1")], **small).id)
    """,
    "pinned_work.py": """
        import os
        import orch

        @orch.function
        def double(number):
            return 2 * number

        @orch.function
        def quadruple(number):
            return double(double(number)), os.environ["STAGE"]

        def load():
            return []

        @orch.function(setup=load, keep_warm="5s")
        def measure(lengths, value):
            print("measuring", type(value).__name__)
            lengths.append(len(value))
            return list(lengths), os.environ["STAGE"]
    """,
}


def launch(cluster, schedule_id):
    """Launch a schedule now, and return the handle of the launch."""
    forced = cluster.client.put(f"/v1/job/{schedule_id}/periodic/force").data
    return cluster.job(cluster.client.get(f"/v1/evaluation/{forced['EvalID']}").data["JobID"])


def public_objects():
    """An object of each public class that a function may plausibly take or return."""
    client = orch.Client("https://orch.example:4646", "a-token", "team")
    task = orch.Task("greet", orch.Driver("python", args=["-V"]), memory="64MiB")
    return {
        "tls": orch.TLS(ca="ca.pem"),
        "client": client,
        "cluster": orch.Cluster(client),
        "builder": orch.Job("report", orch.Group("main", task), type="batch"),
        "handle": orch.JobHandle(client, "report", "team"),
        "endpoint": orch.EndpointHandle(orch.JobHandle(client, "chat", "team")),
        "remote error": orch.RemoteError("division by zero", "the traceback", 3),
        "error": orch.NotFound("no such job"),
        "function": orch.save_complete,
    }


def images(version):
    """The files of the named data `images`. Version 2 removes a file, moves another and adds a third."""
    files = {f"train/{number}": random.Random(number).randbytes(1000) for number in range(10)}
    if version == 2:
        del files["train/0"]
        files["val/1"] = files.pop("train/1")
        files["new"] = b"new"
    return files


def put_images(cluster, directory):
    for version in (1, 2):
        for name, content in images(version).items():
            path = directory / str(version) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        cluster.data.put("images", directory / str(version))


class KindRecorder:
    """Starts the runs. `settings` place a run, and `jobs` has the runs' IDs by kind."""

    def __init__(self, project, settings):
        self.jobs = {}
        self.endpoint_token = ""
        self._project = project
        self._settings = settings
        environment = {**settings["env"], "PYTHONPATH": "/node"}
        self._with_orch = {**settings, "env": environment, "volumes": [f"{OWN_ORCH.name}:/node/orch:ro"]}
        self._client = settings["cluster"].client
        write(project, PROJECT)
        sys.path.insert(0, str(project))
        self._work = import_module("pinned_work")

    def finish_runs(self):
        """Needs a node that fits the settings."""
        objects = public_objects()
        returned = orch.function(**self._with_orch)(lambda: objects).submit()
        returned.result(TIMEOUT)
        script = "mkdir -p logs/deep; cp greeting.txt logs/deep/copy.txt; seq 3 > score.txt"
        creator = orch.run_command("sh", "-c", script, working_dir=self._project, **self._settings)
        creator.wait("complete", timeout=TIMEOUT)
        kept = self._call_kept_worker()
        kept.wait("complete", timeout=TIMEOUT)
        # Long items make the leader ask for more workers than an array starts with.
        widened = orch.run_command("sleep", "8", array=range(5), working_dir=self._project, **self._settings)
        widened.wait("complete", timeout=TIMEOUT)
        self.jobs["widened array"] = widened.id
        self.jobs |= {"public objects": returned.id, "new files": creator.id, "kept worker": kept.id}
        self._fail_runs()
        self._finish_executor()
        self._start_children()
        self._schedule()
        self._hold()

    def _fail_runs(self):
        """A script with an exception and a log of several pieces, and three arrays that fail in different ways."""
        uploading = {"working_dir": self._project, **self._settings}
        program = f"print(*range({LONG_LOG_LINES}), sep='\\n'); raise ValueError('loss is NaN')"
        runs = {
            "exception": orch.run_command("python", "-c", program, scratch=["tmp"], **uploading),
            "array without output": orch.run_command("true", array=range(2), outputs=["out"], **uploading),
            "exit codes": orch.run_command("sh", "-c", "exit $((5 - ORCH_ARRAY_INDEX))", array=range(2), **uploading),
            "cancelled range": orch.run_command("sleep", "600", array=range(1000), max_parallel=1, **uploading),
        }
        runs["cancelled range"].cancel_items("0-999")
        for kind, run in runs.items():
            wait_until(lambda run=run: run.state()["IsFinished"], f"the end of the {kind}", TIMEOUT, 0.2)
            self.jobs[kind] = run.id

    def _finish_executor(self):
        """A call that raises, a call that prints, and then so many calls that a summary replaces their entries."""
        with patch.object(kept_calls, "SUMMARY_ENTRIES", 8), orch.Executor(1, **self._settings) as executor:
            first = executor.submit(int, "four")
            executor.submit(print, "Grüße").result(TIMEOUT)
            for number in range(2, 12):
                executor.submit(abs, -number).result(TIMEOUT)
        self.jobs["executor"] = self._settings["cluster"].job(first.handle().id).wait("complete", TIMEOUT).id

    def _start_children(self):
        """One child finishes. The other child fits on no node, and outlasts the stop of its parent."""
        settings = {**self._settings, "memory": "400MiB"}
        parent = orch.run_script(self._project / "parent.py", working_dir=self._project, **settings)
        finished, kept = parent.wait("complete", TIMEOUT).logs()
        self._client.delete(f"/v1/job/{parent.id}", keep_children=True)
        self.jobs |= {"parent": parent.id, "child": finished, "kept child": kept}

    def _schedule(self):
        """Its time lies so far ahead that the only launches are those that are forced."""
        settings = {"name": "rare", "cron": "0 0 2 1 1 * 2099", "time_zone": "Europe/Berlin", **self._settings}
        script = "echo $(cat greeting.txt) $STAGE $KEY"
        orch.run_command("sh", "-c", script, secrets={"KEY": "sesame"}, working_dir=self._project, **settings)
        launched = launch(self._settings["cluster"], "rare").wait("complete", TIMEOUT)
        self.jobs |= {"schedule": "rare", "launch": launched.id}

    def _hold(self):
        """The run stays in its hold. Its webhook takes nothing, so the notification of the failure stays too."""
        settings = {"keep_on_failure": "1h", "time_limit": "2h", "notify": ["team"], **self._settings}
        run = orch.run_command("sh", "-c", "exit 3", working_dir=self._project, **settings)
        wait_until(lambda: run.state()["State"] == "held", "the hold", TIMEOUT, 0.2)
        run.extend("2h")
        self.jobs["held"] = run.id

    def queue_runs(self):
        """Needs a cluster in which no node fits the settings."""
        objects = public_objects()
        remote = orch.function(**self._settings)
        uploading = {"working_dir": self._project, **self._settings}
        endpoint = orch.serve(self._project / "app.py", name="greeter", network="host", wait=False, **uploading)
        self.endpoint_token = endpoint.create_token("laptop")
        self._client.put(f"/v1/node/pool/{SHELL_POOL}", {"Name": SHELL_POOL})
        runs = {
            "script": orch.run_script(self._project / "greet.py", **uploading),
            "shell": self._queue_shell(),
            "detached shell": self._queue_detached_shell(),
            "function": self._work.quadruple.options(**self._with_orch).submit(3),
            "public objects": orch.function(**self._with_orch)(lambda: objects).submit(),
            "map": remote(lambda number: (12 // number, os.environ["STAGE"])).map([1, 0, 4], max_parallel=2),
            "array": orch.run_command("sh", "item.sh", array=range(3), max_parallel=2, outputs=["out"], **uploading),
            "kept worker": self._call_kept_worker(),
            "executor": self._queue_executor(),
            "endpoint": endpoint.job,
        }
        self.jobs |= {f"queued {kind}": run.id for kind, run in runs.items()}

    def _call_kept_worker(self):
        """Three calls of one worker. The second call fails."""
        measure = self._work.measure.options(**self._settings)
        (job_id,) = {measure.submit(value).id for value in ("four", None, LARGE_ARGUMENT)}
        return self._settings["cluster"].job(job_id)

    def _queue_executor(self):
        """Three small calls, which gather in one submission while the job starts, and two calls that share data."""
        with suppress(KeyboardInterrupt), orch.Executor(1, **self._settings) as executor:
            futures = [executor.submit(abs, -number) for number in range(3)]
            futures += [executor.submit(bytes.count, SHARED_ARGUMENT, byte) for byte in range(2)]
            (job_id,) = {future.handle(TIMEOUT).id for future in futures}
            raise KeyboardInterrupt  # after any other exit, the executor waits for its calls
        return self._settings["cluster"].job(job_id)

    def _queue_shell(self):
        """The command gets a terminal. It is killed while it waits, because an interrupt would stop its job."""
        master, terminal = os.openpty()
        with self._start_shell(stdin=terminal) as shell:
            try:
                (job,) = wait_until(lambda: self._client.get("/v1/jobs", prefix="shell-").data, "the shell's job")
            finally:
                shell.kill()
        os.close(master)
        os.close(terminal)
        return self._settings["cluster"].job(job["ID"])

    def _queue_detached_shell(self):
        with self._start_shell("-detach", stdin=subprocess.DEVNULL) as shell:
            return self._settings["cluster"].job(shell.communicate(timeout=TIMEOUT)[0].strip())

    def _start_shell(self, *flags, stdin):
        command = [Path(sys.executable).with_name("orch"), "shell", "-node-pool", SHELL_POOL, "-memory", "200MiB"]
        environment = {**os.environ, "ORCH_ADDR": self._client.address, "ORCH_TOKEN": self._client.token}
        streams = {"stdin": stdin, "stdout": subprocess.PIPE, "text": True}
        return subprocess.Popen([*command, *flags], cwd=self._project, env=environment, **streams)
