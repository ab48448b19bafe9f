"""Five hosts follow docs/upgrades.md to a next release and back, under writes, maps and a service."""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count, pairwise

import psutil
import pytest

import orch
from orch.actors.installation import own_release
from orch.client.sync_client import Client
from orch.model.errors import OrchError
from orch.model.levels import FINALIZE, FORMAT_VERSION
from tests.cluster import next_release
from tests.cluster.hosts import fresh_hosts
from tests.manual.examples import example
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

HOSTS = "abcde"
SERVERS = "abc"
OLD, NEW = own_release().version, next_release.VERSION
CONFIG = """
name      = "{name}"
bind_addr = "{address}"
server {{
  enabled          = {is_server}
  bootstrap_expect = 3
}}
client {{
  enabled = true
  servers = ["a", "b", "c"]
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
"""
SLEEP = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["3000"]}}
SERVICE = {
    "ID": "steady",
    "Constraints": [{"Operand": "distinct_hosts"}],
    "TaskGroups": [{"Name": "g", "Count": len(HOSTS), "Tasks": [SLEEP | {"Resources": {"CPU": 20, "MemoryMB": 32}}]}],
}


def use_another_patch_release(hosts, *names):
    """Give these hosts the system's Python, if this machine has a second interpreter of the minor version."""
    python = shutil.which(f"python3.{sys.version_info.minor}", path="/usr/bin")
    for name in names if python else ():
        venv = hosts.root / name / "venv"
        for link in venv.glob("bin/python*"):
            link.unlink()
        subprocess.run([python, "-m", "venv", "--without-pip", venv], check=True)


def install(hosts):
    next_release.build_wheels(next((hosts.root / "dist").glob("*.whl")), hosts.root)
    use_another_patch_release(hosts, "b", "e")
    for name in HOSTS:
        address = hosts.net.address(name)
        hosts.run(name, f"export ORCH_ADDR=http://{address}:4646 ORCH_CLOUD_METADATA_URL=off")
        hosts.run(name, f"ln -s {hosts.root}/old {hosts.root}/new .; pip install old/*.whl; python -V")
        config = CONFIG.format(name=name, address=address, is_server=json.dumps(name in SERVERS))
        hosts.write(name, "/etc/orch/agent.hcl", config)


def start_agents(hosts):
    token = secrets.token_hex(32)
    for name in HOSTS:
        hosts.run(name, f"umask 077; echo {token} > /etc/orch/ray-token")
        hosts.run(name, "setsid orch agent -config /etc/orch > agent.log 2>&1 &")


def start_own_ray(hosts):
    hosts.run("a", "ray get-auth-token --generate > /dev/null")
    for name in HOSTS:
        hosts.run(name, 'eval "$(orch ray-env)"')
        role = "--head --include-dashboard=false" if name == "a" else "--address=a:6379"
        if name != "a":
            hosts.run("a", f"scp -rp ~/.ray {name}:")
        hosts.run(name, f"ray start {role} --object-store-memory=80000000")
    hosts.run("a", "orch up")


class Workload:
    """Writes variables through every host, and runs one map after another."""

    def __init__(self, hosts):
        self.addresses = [f"http://{hosts.net.address(name)}:4646" for name in HOSTS]
        self.client = Client(self.addresses[0])
        self.written = {}
        """When the write of each variable was acknowledged."""
        self.maps = 0
        self._is_over = threading.Event()

    def get(self, path):
        with suppress(OrchError):
            return self.client.get(path).data
        return []

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(len(HOSTS) + 1) as threads:
            work = [threads.submit(self._write, name, one) for name, one in zip(HOSTS, self.addresses, strict=True)]
            work.append(threads.submit(self._map))
            try:
                wait_until(lambda: self.maps or work[-1].done(), "the first map", timeout=180)
                yield
            finally:
                self._is_over.set()
            for future in work:
                future.result()

    def _write(self, name, address):
        client = Client(address)
        for number in count():
            if self._is_over.wait(0.5):
                return
            with suppress(OrchError):
                client.put(f"/v1/var/{name}/{number}", {"Items": {"k": "v"}})
                self.written[f"{name}/{number}"] = time.monotonic()

    def _map(self):
        @orch.function(cluster=orch.connect(self.addresses[-1]), cpu=20, memory="200MiB")
        def square(number):
            time.sleep(4)
            return number * number

        while not self._is_over.is_set():
            numbers = range(16 if self.maps else 2)
            assert square.map(numbers, max_parallel=2).results(300) == [number**2 for number in numbers]
            self.maps += 1

    def pause(self, since):
        """The longest time without an acknowledged write."""
        times = sorted(at for at in self.written.values() if at > since)
        return max(later - earlier for earlier, later in pairwise([since, *times]))


def lasting_processes(hosts):
    """Ray's daemons, the agents and the service's tasks."""
    processes = set()
    for name in HOSTS:
        for pid in hosts.net.pids(name):
            with suppress(psutil.Error):
                process = psutil.Process(pid)
                words = process.cmdline()
                is_agent = words[-3:] == ["agent", "-config", "/etc/orch"]
                if process.name() in ("raylet", "gcs_server") or is_agent or words[-1:] == ["3000"]:
                    processes.add((name, process.name(), pid))
    return {(name, "orch" if program.startswith("python") else program, pid) for name, program, pid in processes}


def follow_page(hosts, marker, names):
    """One server host at a time, then the other hosts together. Returns the output on the server hosts."""

    def follow(name):
        return hosts.run(name, "set -e\n" + example("upgrades.md", marker))

    output = "".join(follow(name) for name in names if name in SERVERS)
    with ThreadPoolExecutor() as threads:
        list(threads.map(follow, [name for name in names if name not in SERVERS]))
    return output


def versions(load):
    return [member["Version"] for member in load.client.get("/v1/operator/upgrade/status").data["Members"]]


def check_next_level_is_closed(client):
    with pytest.raises(OrchError, match=f"Namespace.color needs feature level {FORMAT_VERSION + 1}.*{FINALIZE}"):
        client.put("/v1/namespace/team", {"Name": "team", "Color": "red"})
    with pytest.raises(OrchError, match=f"NamespacePaint needs feature level.*{FINALIZE}"):
        client.put("/v1/paint/default", color="blue")


def upgrade_and_go_back(hosts, load):
    follow_page(hosts, "install new/", "a")
    check_next_level_is_closed(load.client)
    assert f"to orch {NEW}" in hosts.run("d", example("upgrades.md", "upgrade status"))
    assert "stays at" in hosts.run("a", example("upgrades.md", "upgrade finalize"), code=1)
    for name in "ac":  # what each release runs after a move of Ray's head
        hosts.run(name, "orch up")
    follow_page(hosts, "install new/", "bcde")
    assert set(versions(load)) == {NEW}
    check_next_level_is_closed(load.client)
    follow_page(hosts, "install old/", HOSTS)
    assert set(versions(load)) == {OLD}


def upgrade_and_finalize(hosts, load):
    output = follow_page(hosts, "install new/", HOSTS)
    assert "transferring leadership" in output
    assert "writes pause" not in output
    assert FINALIZE in hosts.run("a", example("upgrades.md", "upgrade status"))
    assert f"level {FORMAT_VERSION + 1}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
    load.client.put("/v1/namespace/team", {"Name": "team", "Color": "red"})
    load.client.put("/v1/paint/default", color="blue")
    for address in load.addresses[: len(SERVERS)]:

        def colors(address=address):
            return [namespace["Color"] for namespace in Client(address).get("/v1/namespaces", stale=True).data]

        wait_until(lambda: colors() == ["blue", "red"], "each server to have the new field and command")


def check_no_way_back(hosts, load):
    refused = hosts.run("e", example("upgrades.md", "install old/"), code=1)
    assert "no way back after finalization" in refused
    restart = ("orch", "operator", "upgrade", "restart")
    remote = " ".join((*restart, "-host", hosts.net.address("e"), "-address", "${RAY_ADDRESS:-a:6379}"))
    assert f"has orch {OLD}" in hosts.run("d", f"source /var/lib/orch/ray.env; {remote}", code=1)
    assert "no Ray cluster responds" in hosts.run("d", " ".join((*restart, "-address=127.0.0.1:1")), code=1)
    assert set(versions(load)) == {NEW}


@pytest.mark.parametrize("start", [start_agents, start_own_ray], ids=["agent", "own_ray"])
def test_five_hosts_upgrade_roll_back_and_finalize(start):
    with fresh_hosts(*HOSTS) as hosts:
        try:
            install(hosts)
            start(hosts)
            load = Workload(hosts)
            wait_until(lambda: [one["Status"] for one in load.get("/v1/nodes")] == ["ready"] * 5, "nodes", timeout=300)
            load.client.register_job(SERVICE)
            wait_until(lambda: sum(one[1] == "sleep" for one in lasting_processes(hosts)) == 5, "the service's tasks")
            before = lasting_processes(hosts)
            with load.running():
                began = time.monotonic()
                upgrade_and_go_back(hosts, load)
                upgrade_and_finalize(hosts, load)
                check_no_way_back(hosts, load)
            check_undisturbed(load)
            assert lasting_processes(hosts) == before
            pause = load.pause(began)
            print(f"{len(load.written)} writes, {load.maps} maps, longest pause {pause:.2f} s")
        finally:
            for log in sorted(hosts.root.glob("*/home/agent.log")):
                print(f"--- {log}\n{log.read_text()[-6000:]}")


def check_undisturbed(load):
    assert load.written.keys() <= {variable["Path"] for variable in load.client.get("/v1/vars").data}
    for alloc in load.client.get("/v1/allocations").data:
        assert alloc["ClientStatus"] not in ("lost", "failed", "unknown"), alloc
        assert not any(state["Restarts"] for state in (alloc["TaskStates"] or {}).values()), alloc
    for node in load.client.get("/v1/nodes").data:
        events = load.client.get(f"/v1/node/{node['ID']}").data["Events"]
        assert not [event for event in events if "heartbeat missed" in event["Message"]], node["Name"]
    assert len(load.client.get("/v1/job/steady/allocations").data) == len(HOSTS)
