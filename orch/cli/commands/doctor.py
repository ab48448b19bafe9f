"""`doctor`: checks this machine, the Ray cluster and orch, and prints the fix for each problem."""

from __future__ import annotations

import ctypes
import errno
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from email.utils import parsedate_to_datetime
from http.client import HTTPException, HTTPResponse
from importlib import metadata
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from orch.cli.command import Call, command, option, switch
from orch.cli.display.problems import graded_problems
from orch.common.platform import WINDOWS, sockets
from orch.common.rpc import ray_releases
from orch.config.settings.records import DEFAULT_DATA_DIR
from orch.model.errors import OrchError
from orch.model.nodes.node import MAX_DYNAMIC_PORT, MIN_DYNAMIC_PORT
from orch.model.options.drivers import BRIDGE_NAME
from orch.sdk.client import api
from orch.sdk.client.base import Caller

GOOD, DOUBTFUL, BAD = "ok", "note", "wrong"
COLOURS: Final = {GOOD: "32", DOUBTFUL: "33", BAD: "31"}
FREE_DISK: Final = 1 << 30
CLOCK_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 5.0
TASK_PORTS: Final = (MIN_DYNAMIC_PORT, MAX_DYNAMIC_PORT)
"""The range of dynamic ports."""
DOCKER_HOST: Final = "npipe:////./pipe/docker_engine" if WINDOWS else "unix:///var/run/docker.sock"
TIMEX_BYTES: Final = 256
CLOCK_ALONE: Final = 5
"""The result of adjtimex(2) if no NTP client has synchronized the clock."""


class Finding(NamedTuple):
    """What a check found, and what to do about it."""

    state: str
    text: str
    remedy: str = ""


@command(
    "[options]",
    option(
        "data-dir",
        "Data directory to check, in place of the directory that this host used last.",
        DEFAULT_DATA_DIR,
        "path",
    ),
    option("ray-address", "Address of the Ray head. Overrides RAY_ADDRESS.", value="address"),
    switch("gpu", "Also run short jobs that check CUDA with each driver, and the compiler and NCCL on two nodes."),
    option("gpu-image", "Container image for the GPU check; it needs python3.", value="image", needs="gpu"),
    option(
        "gpu-pip", "Requirement to install for the two-node check, such as torch.", value="requirement", needs="gpu"
    ),
)
def doctor(call: Call) -> int:
    """Check this machine, the Ray cluster and orch, and print the fix for each problem."""
    states = set()
    for state, text, suggestion in (finding for check in CHECKS for finding in check(call)):
        states.add(state)
        call.say(
            f"{call.colour(state.ljust(5), COLOURS[state])}  {text}" + (f"\n       {suggestion}" if suggestion else "")
        )
    return int(BAD in states)


def _python(call: Call) -> Iterator[Finding]:
    version = ".".join(map(str, sys.version_info[:3]))
    yield Finding(GOOD, f"Python {version}")


def _ray(call: Call) -> Iterator[Finding]:
    try:
        version = ray_releases.installed_ray()
    except metadata.PackageNotFoundError:
        yield Finding(BAD, "Ray is not installed", "a host of the cluster needs it: pip install ray")
        return
    if ray_releases.is_too_old():
        yield Finding(BAD, f"Ray {version} is too old", f"install Ray {ray_releases.OLDEST_RAY} or newer, on all hosts")
    elif ray_releases.is_untested():
        fix = f"upgrade orch or install Ray {ray_releases.NEWEST_TESTED_RAY}, on all hosts"
        yield Finding(DOUBTFUL, ray_releases.untested_notice(), fix)
    else:
        yield Finding(GOOD, f"Ray {version}")


def _ray_cluster(call: Call) -> Iterator[Finding]:
    """Joins Ray, if this host knows a Ray cluster, and asks every host, or the dedicated server hosts, for settings."""
    if not find_spec("ray"):
        return
    from orch.cluster.connection import connect, known_address

    address = call.text("ray-address") or known_address()
    if not address:
        yield Finding(DOUBTFUL, "no Ray cluster is known on this host, so Ray's settings were not checked",
                      "run this on a host of the cluster, or pass -ray-address; `orch dev` needs no check")  # fmt: skip
        return
    try:
        connect(address)
    except OrchError as error:
        state = BAD if call.has("ray-address") else DOUBTFUL
        if isinstance(error.__cause__, OSError) and _is_responding(call):
            yield Finding(state, f"no Ray cluster responds at {address!r}. If orch runs on that Ray, the head is lost: "
                          "crashed actors are not restarted, and orch stops at Ray's reconnect timeout",
                          "`orch agent` recovers by itself, and a head with Redis only needs to start again; otherwise "
                          "stop and start Ray on all hosts, then run `orch up`. "
                          "If the head has moved, pass -ray-address")  # fmt: skip
        else:
            yield Finding(state, str(error))
        return
    yield from _hosts()


def _hosts() -> Iterator[Finding]:
    import ray

    from orch.actors import supervisor
    from orch.actors.hosts.dedicated import managed_hosts
    from orch.actors.hosts.survey import survey
    from orch.cluster.orders import current_results, errors_of
    from orch.cluster.ray_checks import (
        check_health_limits,
        check_ray,
        check_server_hosts,
        check_size,
        check_token,
        check_withheld,
    )

    try:
        hosts = supervisor.hosts()
        found = survey(managed_hosts(hosts))
        labels = {host.label for host in hosts}
        results = {label: result for label, result in current_results().items() if label in labels}
    finally:
        ray.shutdown()
    for problem in (*found.skipped.values(), *found.invalid.values(), *errors_of(results)):
        yield Finding(BAD, problem)
    if enabled := sum(report.is_enabled for report in found.reports.values()):
        versions = " or ".join(sorted({report.release.version for report in found.reports.values()} - {""}))
        yield Finding(GOOD, f"{enabled} host(s) have orch {versions} and a valid configuration")
    for check in (
        *check_token(found.reports),
        *check_ray(found.reports),
        *check_withheld(found.reports),
        *check_server_hosts({host: report for host, report in found.reports.items() if report.disk.server}),
        *check_health_limits(found.reports),
        *check_size(found.reports, len(hosts)),
    ):
        yield Finding(GOOD if not check.fix else BAD if check.is_severe else DOUBTFUL, check.text, check.fix)


def _ports(call: Call) -> Iterator[Finding]:
    """The API's port is free or orch's own, and ephemeral ports do not overlap with dynamic ports."""
    url = call.client.url
    if url.hostname in ("127.0.0.1", "localhost"):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not WINDOWS)  # there it shares the port
            try:
                probe.bind((url.hostname, call.client.port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and not _is_responding(call):
                    yield Finding(BAD, f"port {call.client.port} is in use, and not by orch",
                                  "stop the program that uses it, or start orch with another -http-port")  # fmt: skip
    with suppress(OSError):  # fails on systems other than Linux
        first, last = map(int, Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
        if first <= TASK_PORTS[1] and last >= TASK_PORTS[0]:
            yield Finding(DOUBTFUL, f"the ephemeral ports {first}-{last} overlap with the dynamic ports "
                          f"{TASK_PORTS[0]}-{TASK_PORTS[1]}: a task's port may be in use",
                          f"sysctl -w net.ipv4.ip_local_port_range='{TASK_PORTS[1] + 1} 60999'")  # fmt: skip
        else:
            yield Finding(GOOD, f"ports {TASK_PORTS[0]}-{TASK_PORTS[1]} are left to tasks")


def _is_responding(call: Call) -> bool:
    """Whether an orch or Nomad server responds at the address."""
    try:
        return isinstance(json.loads(_request_leader(call)[1]), str)
    except OrchError, ValueError:
        return False


def _request_leader(call: Call) -> tuple[HTTPResponse, str]:
    """The response and its body, with a shorter timeout than the client's. Raises: OrchError."""
    try:
        with closing(call.client.connect(PROBE_SECONDS)) as connection:
            connection.request("GET", f"{call.client.prefix}/v1/status/leader", headers=Caller.headers(call.client))
            response = connection.getresponse()
            return response, response.read().decode("utf-8", "replace")
    except (OSError, HTTPException) as error:
        raise call.client.broken(error) from error


def _clock(call: Call) -> Iterator[Finding]:
    """The kernel knows whether its clock is synchronized."""
    with suppress(OSError, AttributeError, TypeError):  # fails on systems other than Linux
        if ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(TIMEX_BYTES)) == CLOCK_ALONE:
            yield Finding(DOUBTFUL, "the clock is not synchronized: logs and tokens need clocks that agree",
                          "install and start chrony, or another NTP client")  # fmt: skip
        else:
            yield Finding(GOOD, "the clock is synchronized")


def _disk(call: Call) -> Iterator[Finding]:
    from orch.config.settings.stored import remembered_data_dir

    remembered = "" if call.has("data-dir") else remembered_data_dir("")
    directory = Path(remembered or call.text("data-dir"))
    there = next(one for one in (directory, *directory.absolute().parents) if one.exists())
    free = shutil.disk_usage(there).free
    if not os.access(there, os.W_OK):
        yield Finding(DOUBTFUL, f"{directory} cannot be written by this user",
                      "run as root, or give -data-dir a directory of yours; `orch dev` needs none")  # fmt: skip
    if free < FREE_DISK:
        yield Finding(BAD, f"only {free >> 20} MiB are free at {there}", "free some space: a full disk stops servers")
    else:
        yield Finding(GOOD, f"{free >> 30} GiB are free at {there}")


def _cgroups(call: Call) -> Iterator[Finding]:
    if sys.platform != "linux":
        yield Finding(DOUBTFUL, "this is not Linux: raw_exec and java tasks run without isolation or limits",
                      "give jobs that need the exec driver or a bridge network a Linux node")  # fmt: skip
        return
    is_v2 = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    if not is_v2 and not Path("/sys/fs/cgroup/memory").exists():
        yield Finding(DOUBTFUL, "no cgroups are mounted: memory and CPU limits are not enforced",
                      "mount cgroup v2 at /sys/fs/cgroup")  # fmt: skip
    elif os.geteuid() != 0:
        yield Finding(
            DOUBTFUL, "this user cannot create cgroups: memory and CPU limits are not enforced", "run as root"
        )
    else:
        yield Finding(GOOD, f"cgroup v{2 if is_v2 else 1}")


def _docker(call: Call) -> Iterator[Finding]:
    where = os.environ.get("DOCKER_HOST") or DOCKER_HOST
    kind, _, path = where.partition("://")
    if kind != DOCKER_HOST.partition("://")[0]:
        yield Finding(DOUBTFUL, f"the docker daemon is remote ({where}), which this does not check")
        return
    try:
        if sys.platform == "win32":
            sockets.connect_pipe(path).close()
        else:
            sockets.connect(path, 2).close()
    except FileNotFoundError:
        yield Finding(DOUBTFUL, "docker does not run here: tasks of driver docker go to other nodes",
                      "install and start docker if this host should run containers")  # fmt: skip
    except OSError as error:
        yield Finding(DOUBTFUL, f"docker does not respond: {error.strerror}", "start it, or join the group docker")
    else:
        yield Finding(GOOD, "docker is reachable")


def _firewall(call: Call) -> Iterator[Finding]:
    """firewalld filters with nftables rules of its own, which orch's iptables rules do not override."""
    if not (program := shutil.which("firewall-cmd")):
        return
    bridge = BRIDGE_NAME.default

    def ask(question: str) -> str:
        done = subprocess.run([program, question], capture_output=True, text=True, timeout=PROBE_SECONDS, check=False)
        return done.stdout.strip()

    with suppress(OSError, subprocess.TimeoutExpired):
        if ask("--state") == "running" and ask(f"--get-zone-of-interface={bridge}") != "trusted":
            trust = "firewall-cmd --permanent --zone=trusted"
            yield Finding(
                DOUBTFUL,
                "firewalld runs: it blocks tasks with a bridge network, and the random ports of NCCL and gloo",
                f"{trust} --add-interface={bridge}; {trust} --add-source=CLUSTER_SUBNET; firewall-cmd --reload",
            )


def _cluster(call: Call) -> Iterator[Finding]:
    client = call.client
    sent = time.time()
    try:
        response, body = _request_leader(call)
    except OrchError as error:
        suggestion = "start a server with `orch dev` or `orch up`, or set the address with -address or ORCH_ADDR"
        yield Finding(DOUBTFUL, str(error), suggestion)
        return
    leader = body.strip().strip('"')
    if response.status == 200 and leader:
        yield Finding(GOOD, f"the cluster at {client.address} has the leader {leader}")
    else:
        yield Finding(BAD, f"the cluster at {client.address} has no leader: nothing is placed or changed",
                      "make sure that a quorum of servers is running and connected")  # fmt: skip
    if response.headers.get("Date"):
        away = abs(parsedate_to_datetime(response.headers["Date"]).timestamp() - sent)
        if away > CLOCK_SECONDS:
            yield Finding(BAD, f"this clock and the server's are {away:.0f} s apart", "synchronize both with NTP")
    for problem in graded_problems(call):
        yield Finding(BAD if problem.is_critical else DOUBTFUL, problem.text)
    yield from _nodes(call)
    yield from _hardening(call)


def _nodes(call: Call) -> Iterator[Finding]:
    try:
        nodes = call.read(api.get_nodes())
    except OrchError as error:
        yield Finding(DOUBTFUL, f"the nodes cannot be listed: {error}")
        return
    down = [one["Name"] for one in nodes if one["Status"] != "ready"]
    if down:
        yield Finding(BAD, f"{len(down)} of {len(nodes)} nodes are not ready: {', '.join(down[:5])}",
                      "see why with `orch node status ID`")  # fmt: skip
    else:
        yield Finding(GOOD if nodes else BAD, f"{len(nodes)} node(s), all ready" if nodes else "there are no nodes")
    if len(nodes) > 1 and (local := [one["Name"] for one in nodes if one["Address"] in ("127.0.0.1", "::1")]):
        yield Finding(DOUBTFUL, f"other hosts cannot reach the tasks on {', '.join(local[:5])}, which get a loopback "
                      "address", "set the node option network_interface there, then run `orch up`")  # fmt: skip


def _hardening(call: Call) -> Iterator[Finding]:
    """The servers' security checklist. An open cluster may be intended, so failed items are notes."""
    try:
        items = call.send(api.get_operator_hardening())
    except OrchError as error:
        yield Finding(DOUBTFUL, f"the hardening checklist cannot be read: {error}", "it needs operator:read")
        return
    for item in items:
        if not item["Passed"]:
            yield Finding(DOUBTFUL, f"{item['Title']}: {item['Detail']}", item["Fix"])
    if passed := sum(item["Passed"] for item in items):
        yield Finding(GOOD, f"{passed} of {len(items)} hardening checks pass")


def _gpus(call: Call) -> Iterator[Finding]:
    if not call.on("gpu"):
        return
    from orch.cli.checks.gang_doctor import check_gang
    from orch.cli.checks.gpu_doctor import IMAGE, check_gpus

    image, pip = call.text("gpu-image"), list(filter(None, [call.text("gpu-pip")]))
    try:
        for passed, text in chain(
            check_gpus(call.client, image or IMAGE), check_gang(call.client, image=image, pip=pip)
        ):
            yield Finding({True: GOOD, False: BAD, None: DOUBTFUL}[passed], text)
    except OrchError as error:
        yield Finding(BAD, f"the GPU check cannot run: {error}")


CHECKS: Final[tuple[Callable[[Call], Iterator[Finding]], ...]] = (
    _python, _ray, _ray_cluster, _ports, _clock, _disk, _cgroups, _docker, _firewall, _cluster, _gpus,
)  # fmt: skip
