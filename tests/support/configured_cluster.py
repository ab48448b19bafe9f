"""A cluster from agent configuration files: orch in this process, or the program that `SCENARIO_NOMAD` names."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from orch.config.files import load
from orch.config.files.layers import to_settings
from tests.support.disk import unmount_all
from tests.support.ports import free_port
from tests.support.scenarios import MANAGEMENT, ApiError, Run, block
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

NOMAD: Final = os.environ.get("SCENARIO_NOMAD", "")
PLUGINS: Final = os.environ.get("SCENARIO_NOMAD_PLUGINS", "")
"""Nomad's `plugin_dir`: its podman driver is a separate program."""
HAS_PODMAN: Final = bool(shutil.which("podman")) and (not NOMAD or Path(PLUGINS, "nomad-driver-podman").exists())
EVERY_NODE: Final = """
client {
  network_interface       = "lo"
  cpu_total_compute       = 200000
  memory_total_mb         = 200000
  gc_max_allocs           = 10000
  gc_disk_usage_threshold = 99
}
plugin "raw_exec" { config { enabled = true } }
"""
OFFLINE: Final = """
bind_addr                   = "127.0.0.1"
disable_update_check        = true
disable_anonymous_signature = true
advertise { http = "127.0.0.1" rpc = "127.0.0.1" serf = "127.0.0.1" }
client {
  enabled = true
  options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,env_hetzner,consul,vault" }
}
"""
"""Keeps Nomad from contacting anything but its own agents."""


@contextmanager
def configured_cluster(
    directory: Path, nodes: Mapping[str, str], server: str = "", *, nomad: str = NOMAD
) -> Iterator[str]:
    """The API address of one server, and of a node for each name in `nodes`. `server` and the values are HCL."""
    for name, text in nodes.items():
        (directory / f"{name}.d").mkdir()
        (directory / f"{name}.d/1.hcl").write_text(EVERY_NODE + server)
        (directory / f"{name}.d/2.hcl").write_text(f'name = "{name}"\n' + text.replace("@DIR@", str(directory)))
    with _nomad(nomad, directory, tuple(nodes)) if nomad else _orch(directory, tuple(nodes)) as address:
        run = Run(address, directory)

        def is_ready() -> bool:
            with suppress(ApiError, OSError):  # ACLs are off, or the server is still starting
                run.put("acl/bootstrap", {"BootstrapSecret": MANAGEMENT})
            with suppress(ApiError, OSError):
                return [node["Status"] for node in run.get("nodes")] == ["ready"] * len(nodes)
            return False

        wait_until(is_ready, "the nodes", 120)
        yield address


@contextmanager
def _orch(directory: Path, names: tuple[str, ...]) -> Iterator[str]:
    settings = {name: to_settings(load([directory / f"{name}.d"]).values) for name in names}
    with threaded_cluster(directory, nodes=0, server_options=settings[names[0]].server_options) as cluster:

        async def start_nodes() -> None:
            for name, one in settings.items():
                fields = ("datacenter", "node_class", "node_pool", "meta", "host_volumes", "host_networks")
                cluster.parts.start_node(name, options=one.node_options, **{key: getattr(one, key) for key in fields})

        asyncio.run_coroutine_threadsafe(start_nodes(), cluster.loop).result()
        yield cluster.address


@contextmanager
def _nomad(program: str, directory: Path, names: tuple[str, ...]) -> Iterator[str]:
    """The first agent is also the server."""
    ports = {name: {kind: free_port() for kind in ("http", "rpc", "serf")} for name in names}
    first = ports[names[0]]
    consul = dict.fromkeys(("auto_advertise", "server_auto_join", "client_auto_join"), False)
    with ExitStack() as stack:
        stack.callback(unmount_all, directory)
        for name in names:
            (directory / name).mkdir()  # Nomad would close the directory to the users of raw_exec tasks
            own = (
                f"data_dir = {json.dumps(str(directory / name))}\n",
                f"plugin_dir = {json.dumps(PLUGINS)}\n",
                block("telemetry", prometheus_metrics=True),
                block("ports", **ports[name]),
                block("consul", address=f"127.0.0.1:{free_port()}", **consul),
                block("client", _chroot_env(), servers=[f"127.0.0.1:{first['rpc']}"]),
                block("server", enabled=True, bootstrap_expect=1) if name == names[0] else "",
            )
            (directory / f"{name}.d/3.hcl").write_text(OFFLINE + "".join(own))
            with (directory / f"{name}.log").open("wb") as log:
                command = [program, "agent", "-config", str(directory / f"{name}.d")]
                agent = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            stack.callback(agent.wait, 60)
            stack.callback(agent.send_signal, signal.SIGINT)
        address = f"http://127.0.0.1:{first['http']}"
        yield address
        run = Run(address, directory)  # tasks would outlive their agents
        wait_until(lambda: all(one["ClientStatus"] != "running" for one in run.get("allocations")), "the stops", 60)


def _chroot_env() -> str:
    """Nomad copies these paths for each task, so only a static busybox and the JVM's runtime are named."""
    paths = {shutil.which("busybox") or "", "/etc/passwd", "/etc/group"}
    if java := shutil.which("java"):
        home = Path(java).resolve().parents[1]
        linked = subprocess.run(
            ["ldd", home / "lib/server/libjvm.so", java], capture_output=True, text=True, check=True
        )
        paths |= {str(home / "bin"), str(home / "lib"), *re.findall(r"(/\S+) \(0x", linked.stdout)}
        paths |= {str(path.resolve()) for path in (home / "lib").glob("*.cfg")}
    return block("chroot_env", *(f'"{Path(path).resolve()}" = "{path}"' for path in sorted(paths)))
