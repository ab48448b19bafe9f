"""How soon tasks start: by driver, with templates, and in containers."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from benchmarks.clusters import poll
from benchmarks.streams import MB, System
from benchmarks.sweep.bench import Bench, allocs, beside, put_variable, repeated, shell_job, submit
from benchmarks.sweep.rows import DURABLE, STARTS_PYTHON, Elapsed, Row
from tests.support.docker import IMAGE, PrivateDaemon, make_image

CLOCK: Final = "date +%s%3N"
PYTHON_CLOCK: Final = ["-c", "import time; print(time.time_ns() // 10**6)"]
JAVA_CLOCK: Final = ["-Xlog:gc:stdout:timemillis", "-version"]
ANY_REQUEST: Final = "orch serves HTTP in Python: a request for the leader's address takes two thirds of this time"
READ_VARIABLES: Final = 'namespace "default" { variables { path "*" { capabilities = ["read", "list"] } } }'
ALL_VARIABLES: Final = '{{ range nomadVarList "%s" }}{{ with nomadVar .Path }}{{ .v }}{{ end }}\n{{ end }}'
ALL_SERVICES: Final = (
    "{{ range nomadServices }}{{ range nomadService .Name }}{{ .Address }}:{{ .Port }}\n{{ end }}{{ end }}"
)


def first_line(system: System, script: str = CLOCK, *, count: int = 1, **task: Any) -> Elapsed:
    """From the submission of a batch job until the last of its tasks has printed the time in ms."""
    job_id, began = f"clock-{time.time_ns()}", time.time()
    submit(system, shell_job(job_id, script, kind="batch", count=count, task=task))
    logs = (
        b"".join(system.client.read(f"/v1/client/fs/logs/{alloc}", task="main", type="stdout", plain=True))
        for alloc in allocs(system, job_id, "complete", count)
    )
    return Elapsed(max(int(re.findall(rb"\d{13}", log)[0]) for log in logs) / 1e3 - began)


def drivers(bench: Bench) -> Iterator[Row]:
    """The peer runs each program with `raw_exec`."""
    both = orch, nomad = bench.orch_and_nomad()
    shell = {"command": "/bin/sh", "args": ["-c", CLOCK]}
    for driver, config, plain in (
        ("raw_exec", shell, shell),
        ("exec", shell, shell),
        ("python", {"args": PYTHON_CLOCK}, {"command": sys.executable, "args": PYTHON_CLOCK}),
        ("java", {"class": "Unused", "jvm_options": JAVA_CLOCK}, {"command": "java", "args": JAVA_CLOCK}),
    ):
        ours, theirs = partial(first_line, orch, Driver=driver, Config=config), partial(first_line, nomad, Config=plain)
        needs = ("java",) if driver == "java" else ()
        yield Row(f"a task's first line, {driver}", "", ours, "Nomad raw_exec", theirs, needs=needs)
    for count in bench.sizes(2, 20):
        yield beside(both, "the first lines of all tasks", f"{count} tasks", partial(first_line, count=count))


def templates(bench: Bench) -> Iterator[Row]:
    """Variables and services, and a task whose template reads them all."""
    both = bench.orch_and_nomad()
    policy = {"Name": "tasks", "Rules": READ_VARIABLES, "JobACL": {"Namespace": "default"}}
    both[0].client.put("/v1/acl/policy/tasks", policy)  # Nomad's development agent has no ACLs
    for count in bench.sizes(10, 500):
        prefix, size = f"of{count}/", f"{count} variables"
        for system in both:
            _put_variables(prefix, count, system)
        text = ALL_VARIABLES % prefix
        yield beside(both, "a task's start with a template", size, partial(_start_with, text, count))
        yield beside(both, "var list", size, partial(bench.sh, command=f"$CLI var list {prefix}"))
        get = partial(_get_variable, f"{prefix}0", count)
        yield beside(both, "HTTP var get", size, get, per=count, extra_work=ANY_REQUEST)
        yield beside(both, "HTTP var put", size, partial(_put_variables, prefix, count), per=count, extra_work=DURABLE)
    for count in bench.sizes(5, 250):
        size, register = f"{count} services", partial(_register_services, count)
        yield beside(both, "register services", size, register, before=partial(_stop_services, both))
        for system in both:
            register(system)
        yield beside(both, "a task's start with a template", size, partial(_start_with, ALL_SERVICES, count))


def _put_variables(prefix: str, count: int, system: System) -> None:
    for number in range(count):
        put_variable(system, f"{prefix}{number}")


def _get_variable(path: str, count: int, system: System) -> None:
    repeated(count, partial(system.client.get, f"/v1/var/{path}"))


def _start_with(template: str, lines: int, system: System) -> Elapsed:
    script = f"{CLOCK}; test $(grep -c . local/list) = {lines}"
    blocks = [{"DestPath": "local/list", "EmbeddedTmpl": template}]
    return first_line(system, script, Templates=blocks, RestartPolicy={"Attempts": 0})


def _register_services(count: int, system: System) -> None:
    services = [{"Name": f"s{number}", "Provider": "nomad", "PortLabel": "api"} for number in range(count)]
    group = {"Services": services, "Networks": [{"DynamicPorts": [{"Label": "api"}]}]}
    submit(system, shell_job("services", group=group))
    _await_services(system, count)


def _stop_services(systems: tuple[System, System]) -> None:
    for system in systems:
        submit(system, shell_job("services", count=0))
        _await_services(system, 0)


def _await_services(system: System, count: int) -> None:
    def listed() -> int:
        return sum(len(namespace["Services"]) for namespace in system.client.get("/v1/services").data)

    poll(lambda: listed() == count, f"{count} services", interval=0.02)


def containers(bench: Bench) -> Iterator[Row]:
    """The docker driver beside docker's own command, on a private daemon without a network."""
    daemon = bench.stack.enter_context(PrivateDaemon(flags=("--bridge=none", "--iptables=false", "--ip6tables=false")))
    make_image(daemon.address)
    orch = bench.orch(f"-option=docker.endpoint={daemon.address}", drivers="docker")
    docker = f"docker --host {daemon.address}"

    def container(*words: str) -> dict[str, Any]:
        config = {"image": IMAGE, "command": words[0], "args": words[1:], "network_mode": "none"}
        return {"Driver": "docker", "Config": config}

    def run_to_the_end(count: int) -> None:
        job_id = f"true-{time.time_ns()}"
        submit(orch, shell_job(job_id, kind="batch", count=count, task=container("true")))
        allocs(orch, job_id, "complete", count)

    submit(orch, shell_job("sleeper", task=container("sleep", "3600")))
    (alloc,) = allocs(orch, "sleeper")
    name = bench.sh(None, f"{docker} ps --quiet")
    for count in bench.sizes(1, 10):
        theirs = bench.command(None, f"seq {count} | xargs -P{count} -n1 {docker} run --rm --network none {IMAGE} true")
        yield Row("run containers", f"{count} at once", partial(run_to_the_end, count), "docker run", theirs)
    for mb in bench.sizes(1, 100):
        words = f"head -c {mb * MB} /dev/zero | wc -c"
        ours = bench.command(orch, f"orch alloc exec {alloc} {words}", prints=mb * MB)
        theirs = bench.command(None, f"{docker} exec {name} {words}", prints=mb * MB)
        yield Row("exec in a container", f"{mb} MB", ours, "docker exec", theirs, extra_work=STARTS_PYTHON)
