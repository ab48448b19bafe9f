"""The hosts, the load and the checks of a rolling upgrade. The wheels are in `old` and `new` of the hosts' root."""

from __future__ import annotations

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count, pairwise

import psutil

import orch
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.manual.examples import example
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.wait import wait_until

SERVERS = "abc"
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
  network_interface = "eth0"  # these hosts have no default route
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
"""
SLEEP = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["3000"]}}


def install_old(hosts):
    """Each host gets both wheels and a configuration, and installs the old wheel."""
    for name in hosts.net.hosts:
        address = hosts.net.address(name)
        hosts.run(name, f"export ORCH_ADDR=http://{address}:4646 ORCH_CLOUD_METADATA_URL=off")
        hosts.run(name, f"ln -s {hosts.root}/old {hosts.root}/new .; pip install old/*.whl; python -V")
        config = CONFIG.format(name=name, address=address, is_server=json.dumps(name in SERVERS))
        hosts.write(name, "/etc/orch/agent.hcl", config)


def start_agents(hosts):
    for name in hosts.net.hosts:
        hosts.run(name, f"umask 077; echo {RAY_TOKEN} > /etc/orch/ray-token")
        hosts.run(name, "setsid orch agent -config /etc/orch > agent.log 2>&1 &")


class Workload:
    """Writes variables through every host, and runs one map after another."""

    def __init__(self, hosts):
        self.names = list(hosts.net.hosts)
        self.addresses = [f"http://{hosts.net.address(name)}:4646" for name in hosts.net.hosts]
        self.client = Client(self.addresses[0], OWNER)
        self.written = {}
        """When the write of each variable was acknowledged."""
        self.maps = 0
        self._is_over = threading.Event()

    def get(self, path):
        with suppress(OrchError):
            return self.client.get(path).data
        return []

    @contextmanager
    def running(self, *, maps=True):
        with ThreadPoolExecutor(len(self.addresses) + 1) as threads:
            work = [
                threads.submit(self._write, name, one) for name, one in zip(self.names, self.addresses, strict=True)
            ]
            try:
                if maps:
                    work.append(threads.submit(self._map))
                    wait_until(lambda: self.maps or work[-1].done(), "the first map", timeout=180)
                yield
            finally:
                self._is_over.set()
            for future in work:
                future.result()

    def _write(self, name, address):
        client = Client(address, OWNER)
        for number in count():
            if self._is_over.wait(0.5):
                return
            with suppress(OrchError):
                client.put(f"/v1/var/{name}/{number}", {"Items": {"k": "v"}})
                self.written[f"{name}/{number}"] = time.monotonic()

    def _map(self):
        @orch.function(cluster=orch.connect(self.addresses[-1], token=OWNER), cpu=20, memory="200MiB")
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
    for name in hosts.net.hosts:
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


def upgrade_in_place(hosts, load, version):
    """Stop all agents at the same time, install the new wheel, and start the agents again."""
    agents = [psutil.Process(pid) for _, program, pid in lasting_processes(hosts) if program == "orch"]
    for agent in agents:
        agent.terminate()
    wait_until(lambda: all(one[1] == "sleep" for one in lasting_processes(hosts)), "the agents' exit", timeout=120)
    for name in hosts.net.hosts:
        hosts.run(name, "pip install new/orch-*.whl")
    for name in hosts.net.hosts:
        hosts.run(name, "setsid orch agent -config /etc/orch >> agent.log 2>&1 &")

    def is_upgraded():
        members = (load.get("/v1/operator/upgrade/status") or {}).get("Members", ())
        return {member["Version"] for member in members} == {version}

    wait_until(is_upgraded, "the new release on all hosts", timeout=300)


def versions(load):
    return [member["Version"] for member in load.client.get("/v1/operator/upgrade/status").data["Members"]]


def check_undisturbed(load):
    assert load.written.keys() <= {variable["Path"] for variable in load.client.get("/v1/vars").data}
    for alloc in load.client.get("/v1/allocations").data:
        assert alloc["ClientStatus"] not in ("lost", "failed", "unknown"), alloc
        assert not any(state["Restarts"] for state in (alloc["TaskStates"] or {}).values()), alloc
    for node in load.client.get("/v1/nodes").data:
        events = load.client.get(f"/v1/node/{node['ID']}").data["Events"]
        assert not [event for event in events if "heartbeat missed" in event["Message"]], node["Name"]
    assert len(load.client.get("/v1/job/steady/allocations").data) == len(load.names)


def start_service(hosts, load):
    """One task on each host."""
    size = len(load.names)
    wait_until(lambda: [one["Status"] for one in load.get("/v1/nodes")] == ["ready"] * size, "nodes", timeout=300)
    group = {"Name": "g", "Count": size, "Tasks": [SLEEP | {"Resources": {"CPU": 20, "MemoryMB": 32}}]}
    load.client.register_job({"ID": "steady", "Constraints": [{"Operand": "distinct_hosts"}], "TaskGroups": [group]})
    wait_until(lambda: sum(one[1] == "sleep" for one in lasting_processes(hosts)) == size, "the service's tasks")


def print_logs(hosts):
    for log in sorted(hosts.root.glob("*/home/agent.log")):
        print(f"--- {log}\n{log.read_text()[-6000:]}")
