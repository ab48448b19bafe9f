"""The time from a request for a sleeping endpoint to its response, beside the start of the bare program."""

from __future__ import annotations

import shlex
import shutil
import ssl
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from statistics import median
from typing import Final
from urllib.parse import urlsplit

from benchmarks import serving_program
from benchmarks.serving_parts import HOST, TOKEN, judge, ray_serve
from benchmarks.support import report
from tests.support import smollm
from tests.support.team_cluster import RELAY, Team, processes, team_cluster
from tests.support.wait import TIMEOUT, wait_until

MAX_EXTRA_SECONDS: Final = 1.0
SETTLE_SECONDS: Final = 1.0
"""For the clean-up after the previous replica, which would compete for the cores."""
SERVE: Final = "orch serve -memory 1GiB -port 8000 -check /health -replicas 0..1 -idle-timeout 2s"


def is_healthy(url: str, token: str = "", trust: ssl.SSLContext | None = None) -> bool:
    parts = urlsplit(url)
    connect = partial(HTTPSConnection, context=trust) if trust else HTTPConnection
    with closing(connect(parts.netloc, timeout=TIMEOUT)) as connection, suppress(ConnectionError):
        connection.request("GET", f"{parts.path}/health", headers={"Authorization": f"Bearer {token}"})
        return connection.getresponse().status == 200
    return False


def wake(url: str, token: str, trust: ssl.SSLContext | None = None) -> float:
    began = time.monotonic()
    assert is_healthy(url, token, trust), url
    return time.monotonic() - began


def start_bare(team: Team, command: list[str]) -> float:
    url, began = f"http://{team.net.address('laptop')}:{serving_program.PORT}", time.monotonic()
    with subprocess.Popen(
        ["nsenter", f"--net={team.net.path('laptop')}", *command],
        cwd=team.project.parent,
        env=team.hosts.environment("laptop"),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as process:
        try:
            wait_until(lambda: is_healthy(url), "the bare program", interval=0.01)
            return time.monotonic() - began
        finally:
            process.kill()


def deploy(team: Team) -> dict[str, Callable[[], float]]:
    """Each function starts a program, and returns the seconds until the program's first response."""
    team.operator("python -m compileall -q -j0 ../venv/lib/*/site-packages/orch")  # as pip does by default
    shutil.copy(serving_program.__file__, team.project / "app.py")
    smollm.write_model(team.project.with_name("weights"))
    llama = smollm.install_server(team.hosts, team.servers[0])
    team.member("orch data put model ../weights")
    script = team.member(f"{SERVE} -name script app.py")
    model = team.member(f"{SERVE} -name model -input model:weights -- {shlex.join(llama)}")
    return {
        "script.bare": partial(start_bare, team, ["python", "project/app.py"]),
        "script.orch": partial(wake, script, *team.access("script")),
        "model.bare": partial(start_bare, team, llama),
        "model.orch": partial(wake, model, *team.access("model")),
    }


def measure(options: Namespace) -> bool:
    with team_cluster("a", others=(HOST,)) as team, ray_serve(team.net, options.serve_python, 0) as peer:

        def all_sleep() -> bool:
            return not (team.running(RELAY) or processes(team.net, HOST, "ray::ServeReplica"))

        wake(peer, TOKEN)  # warms the caches, as a rollout does for orch
        starts = {**deploy(team), "script.ray_serve": partial(wake, peer, TOKEN)}
        seconds: dict[str, list[float]] = {name: [] for name in starts}
        for name in [*starts] * options.turns:
            wait_until(all_sleep, "all replicas to stop", interval=0.2)
            time.sleep(SETTLE_SECONDS)
            seconds[name].append(round(starts[name](), 3))
    for name, turns in seconds.items():
        report(f"serving.wake.{name}", median(turns), "s", turns=turns)
    extra = {name: median(seconds[f"{name}.orch"]) - median(seconds[f"{name}.bare"]) for name in ("script", "model")}
    verdicts = [judge(f"wake.{name}.extra", value, "s", MAX_EXTRA_SECONDS) for name, value in extra.items()]
    return all(verdicts)
