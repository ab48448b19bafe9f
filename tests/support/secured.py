"""An in-process cluster with ACLs and the audit log enabled, and an HTTP client on the same event loop."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import aiohttp

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.server.api.http.server import serve
from orch.server.secrets import active_key
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.ports import free_port

CONSTANT_GC: Final = {"job_gc_interval": "200ms"}
"""For a cluster that tests share. A record that only looks old then vanishes in every run, not in one run of many."""


@dataclass
class Secured:
    """The cluster. Requests carry the management token `root` unless they name another token."""

    cluster: LocalCluster
    session: aiohttp.ClientSession
    root: str = ""

    @property
    def state(self) -> Snapshot:
        return self.cluster.server.state()

    async def raw(self, method: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, str]:
        """The status and text of a response."""
        headers = {"X-Nomad-Token": self.root if token is None else token}
        async with self.session.request(method, path, json=body, headers=headers, allow_redirects=False) as response:
            return response.status, (await response.read()).decode(errors="replace")

    async def ok(self, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
        """The JSON of a response that must be a success."""
        status, text = await self.raw(method, path, body, token)
        assert status < 300, f"{method} {path}: {status} {text}"
        return json.loads(text or "null")

    async def token(self, name: str, rules: str) -> dict[str, Any]:
        """A new client token with one policy."""
        await self.ok("PUT", f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
        created: dict[str, Any] = await self.ok("PUT", "/v1/acl/token", {"Type": "client", "Policies": [name]})
        return created

    async def secret(self, name: str, rules: str) -> str:
        """The secret of a new client token."""
        return str((await self.token(name, rules))["SecretID"])

    async def alloc(self, job_id: str, status: str = "running") -> Allocation:
        """Wait for an allocation of the job that has this client status and has not been told to stop."""

        def find() -> list[Allocation]:
            found = (one for one in self.state.allocs() if one.job_id == job_id and one.client_status == status)
            return [one for one in found if status != "running" or one.desired_status == "run"]

        await until(find)
        return find()[0]

    def audit(self) -> list[dict[str, Any]]:
        """The entries of the audit log."""
        log = self.cluster.server.audit
        assert log is not None
        return [json.loads(line) for line in log.path.read_text().splitlines()]


@asynccontextmanager
async def secured(directory: Path, *, nodes: int = 0, **options: str) -> AsyncIterator[Secured]:
    """A bootstrapped cluster; `options` are further server options."""
    settings = {"acl_enabled": "1", "audit.enabled": "1", **options}
    async with (
        local_cluster(directory, nodes=nodes, http=True, server_options=settings) as cluster,
        aiohttp.ClientSession(cluster.address, connector=aiohttp.TCPConnector(limit=0)) as session,
    ):
        made = Secured(cluster, session)
        made.root = (await made.ok("PUT", "/v1/acl/bootstrap"))["SecretID"]
        await until(lambda: active_key(made.state))
        yield made


@asynccontextmanager
async def secured_follower(directory: Path, nodes: int = 0, **options: str) -> AsyncIterator[tuple[Secured, int]]:
    """A bootstrapped cluster, and the ID of the follower whose API the session uses."""
    async with local_cluster(
        directory, servers=3, nodes=nodes, server_options={"acl_enabled": "1", **options}
    ) as cluster:
        follower, port, is_open = (
            next(one for one in cluster.servers.values() if one is not cluster.server),
            free_port(),
            asyncio.Event(),
        )
        follower.spawn("server", partial(serve, follower, "127.0.0.1", port, on_open=is_open.set))
        await is_open.wait()
        cluster.address = f"http://127.0.0.1:{port}"
        async with aiohttp.ClientSession(cluster.address, connector=aiohttp.TCPConnector(limit=0)) as session:
            api = Secured(cluster, session)
            api.root = (await api.ok("PUT", "/v1/acl/bootstrap"))["SecretID"]
            yield api, follower.id


def shell_task(script: str, name: str = "t", **fields: Any) -> dict[str, Any]:
    """A small `raw_exec` task."""
    config = {"command": "/bin/sh", "args": ["-c", script]}
    return {"Name": name, "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 32}, **fields}


def job_of(job_id: str, *tasks: dict[str, Any], group: dict[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    """A job of one group whose tasks are neither restarted nor rescheduled."""
    once = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    return {"ID": job_id, "TaskGroups": [{"Name": "g", "Tasks": list(tasks), **once, **(group or {})}], **fields}
