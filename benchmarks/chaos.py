"""Chaos test on a real cluster: clients use three hosts while processes are killed and paused at random.

    python -m benchmarks.chaos [--seed 1] [--seconds 200]

Afterwards each job must match its last requested state, each task must have exactly one process, and terminal
allocations must have left nothing behind. A seed fixes the choices, but not their timing. The test needs root and
docker. On failure it exits with 1 and keeps its directory, which has the logs of all actors in `ray`.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any, Final

import psutil

from benchmarks.chaos_checks import differences, leftovers, tracebacks
from benchmarks.chaos_jobs import KINDS, document, variable_of
from orch.client.sync_client import Client
from orch.model.errors import OrchError, SystemFailure
from orch.model.values import SECOND
from tests.support.docker import PrivateDaemon, make_image
from tests.support.group import HOSTS, Group, is_responding
from tests.support.ray_cluster import RayCluster
from tests.support.wait import wait_until

SETTLE: Final = 200.0
"""Seconds after the last fault within which the cluster must have converged."""


def say(*words: object, sep: str = " ") -> None:
    """Print an event with its time."""
    print(time.strftime("%H:%M:%S"), *words, sep=sep, flush=True)


class Users:
    """Clients that submit, update, scale and stop jobs, and record each job's last requested state."""

    def __init__(self, group: Group, rng: Random) -> None:
        self.wanted: dict[str, dict[str, Any]] = {}
        self.stopped: set[str] = set()
        self.values: dict[str, str] = {}
        """The expected output of each job's template."""
        self._group = group
        self._rng = rng
        self._number = 0

    def ask(self, method: str, path: str, *body: Any) -> Any:
        """Retry a request on any server until it succeeds; None if it is rejected."""
        found: list[Any] = []

        def is_done() -> bool:
            client = Client(self._rng.choice(self._group.addresses), timeout=8.0)
            try:
                found.append(getattr(client, method)(path, *body).data)
            except SystemFailure:
                return False
            except OrchError as rejection:
                say("refused:", path, " ".join(str(rejection).split()))
                found.append(None)
            return True

        wait_until(is_done, f"a response to {path}", SETTLE)
        return found[0]

    def do_something(self) -> None:
        """Send one random request."""
        live = sorted(self.wanted.keys() - self.stopped)
        what = self._rng.choice((self.submit, self.submit, self.change, self.scale, self.stop, self.drain, self.tell))
        if what in (self.submit, self.drain):
            what("")
        elif live:
            what(self._rng.choice(live))

    def submit(self, _: str = "") -> None:
        self._number += 1
        job = document(self._rng.choice(KINDS), self._number, self._rng.randint(1, 4))
        if "Templates" in job["TaskGroups"][0]["Tasks"][0]:
            self.tell(job["ID"])
        self._send(job)

    def change(self, job_id: str) -> None:
        job = self.wanted[job_id]
        group = job["TaskGroups"][0]
        self._number += 1
        task = {**group["Tasks"][0], "Env": {**group["Tasks"][0]["Env"], "VERSION": str(self._number)}}
        if job["Type"] != "batch":
            self._send({**job, "TaskGroups": [{**group, "Tasks": [task]}]})

    def scale(self, job_id: str) -> None:
        job = self.wanted[job_id]
        if job["Type"] == "service":
            self._send({**job, "TaskGroups": [{**job["TaskGroups"][0], "Count": self._rng.randint(0, 5)}]})

    def tell(self, job_id: str) -> None:
        """Change the variable that a job's template reads."""
        if job_id.startswith("template"):
            self._number += 1
            say("  tell", job_id, self._number)
            self.ask("put", f"/v1/var/{variable_of(job_id)}", {"Items": {"value": str(self._number)}})
            self.values[job_id] = str(self._number)

    def stop(self, job_id: str) -> None:
        say("  stop", job_id)
        self.stopped.add(job_id)
        self.ask("delete", f"/v1/job/{job_id}")

    def drain(self, _: str = "") -> None:
        node = self._rng.choice(self.ask("get", "/v1/nodes"))["ID"]
        say("  drain", node)
        self.ask("put", f"/v1/node/{node}/drain", {"DrainSpec": {"Deadline": 10 * SECOND}})
        self.ask("put", f"/v1/node/{node}/drain", {"DrainSpec": None, "MarkEligible": True})

    def _send(self, job: dict[str, Any]) -> None:
        say("  run", job["ID"], job["TaskGroups"][0]["Count"])
        if self.ask("put", "/v1/jobs", {"Job": job}) is not None:
            self.wanted[job["ID"]] = job


class Enemy:
    """Kills and pauses only the processes that this run has started."""

    def __init__(self, group: Group, daemon: PrivateDaemon, up: Callable[[], None], rng: Random) -> None:
        self._group = group
        self._daemon = daemon
        self._up = up
        self._rng = rng
        self._asleep: list[threading.Timer] = []

    def strike(self) -> None:
        """Inject one fault, and do any repair that an operator would have to do."""
        faults = (
            self.kill,
            self.kill,
            self.kill,
            self.stop,
            self.stop,
            self.kill_raylet,
            self.kill_docker,
            self.end_ray,
        )
        fault = self._rng.choice(faults)
        say("FAULT", fault.__name__)
        fault()
        self._group.ray.revive()

    def rest(self) -> None:
        """Resume all paused processes."""
        for timer in self._asleep:
            timer.join()

    def _actor(self) -> psutil.Process | None:
        workers = [one for one in self._group.ray.processes() if _name(one).startswith("ray::Orch")]
        return self._rng.choice(workers) if workers else None

    def kill(self) -> None:
        if (victim := self._actor()) is not None:
            victim.kill()

    def stop(self) -> None:
        if (victim := self._actor()) is None:
            return
        victim.suspend()
        timer = threading.Timer(self._rng.choice((1, 5, 15, 60)), _wake, (victim,))
        timer.start()
        self._asleep.append(timer)

    def kill_raylet(self) -> None:
        host = self._rng.choice(HOSTS[1:])
        for one in self._group.ray.processes(host):
            if _name(one) == "raylet":
                one.kill()
        wait_until(lambda: self._group.ray.hosts[host].poll() is not None, f"Ray to end on {host}")

    def kill_docker(self) -> None:
        self._daemon.kill()
        time.sleep(self._rng.uniform(0, 10))
        self._daemon.start()

    def end_ray(self) -> None:
        self._group.ray.kill()
        for host in HOSTS:
            self._group.ray.start(host)
        self._up()


def _name(process: psutil.Process) -> str:
    with suppress(psutil.Error):
        return str(process.name())
    return ""


def _wake(process: psutil.Process) -> None:
    with suppress(psutil.Error):
        process.resume()


@contextmanager
def cluster(folder: Path, daemon: PrivateDaemon) -> Iterator[tuple[Group, Callable[[], None]]]:
    """Three hosts with a server each, and a function that restarts orch on them."""
    ray = RayCluster(Path(tempfile.mkdtemp(prefix="r", dir="/tmp")), hosts=len(HOSTS))
    group = Group(ray, folder / "data")

    def up() -> None:
        options = ("--option", f"docker.endpoint={daemon.address}")
        wait_until(lambda: group.up(*options).returncode == 0, "orch to come up", SETTLE)

    try:
        for host in HOSTS:
            ray.start(host)
        up()
        yield group, up
    finally:
        shutil.copytree(ray.folder, folder / "ray", ignore=shutil.ignore_patterns("sockets"), symlinks=True)
        ray.orch("down", "--address", ray.address, "--stop-tasks", timeout=240)
        ray.kill()
        shutil.rmtree(ray.folder, ignore_errors=True)


def run(folder: Path, seed: int, seconds: float) -> list[str]:
    """Run the clients and the faults concurrently, and return the remaining problems."""
    with PrivateDaemon() as daemon, cluster(folder, daemon) as (group, up):
        make_image(daemon.address)
        users, enemy = Users(group, Random(seed)), Enemy(group, daemon, up, Random(-seed))
        wait_until(lambda: not list(differences(users)), "all nodes")
        end = time.monotonic() + seconds

        def work() -> None:
            while time.monotonic() < end:
                users.do_something()
                time.sleep(1)

        with ThreadPoolExecutor(1) as helper:
            work_is_done = helper.submit(work)
            while time.monotonic() < end:
                enemy.strike()
                time.sleep(2)
            work_is_done.result()
        enemy.rest()
        group.ray.revive()
        up()
        wait_until(lambda: all(map(is_responding, group.clients)), "all servers")
        wrong = settle(lambda: list(differences(users)))
        for job_id in users.wanted:
            users.ask("delete", f"/v1/job/{job_id}?purge=true")
        return [*wrong, *settle(lambda: [*clean_up(users), *leftovers(group.data)]), *tracebacks(group.ray)]


def clean_up(users: Users) -> tuple[str, ...]:
    """Garbage-collect everything that is terminal."""
    users.ask("put", "/v1/system/gc", None)
    return ()


def settle(look: Callable[[], list[str]]) -> list[str]:
    """The problems that remain after the settling time."""
    end = time.monotonic() + SETTLE
    while (wrong := look()) and time.monotonic() < end:
        time.sleep(1)
    return wrong


def main() -> None:
    """Run the test and print any problems."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=200.0)
    wanted = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="orch-chaos-"))
    directory.chmod(0o755)
    wrong = run(directory, wanted.seed, wanted.seconds)
    say(*wrong, f"{len(wrong)} thing(s) are wrong", sep="\n")
    if wrong:
        sys.exit(1)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
