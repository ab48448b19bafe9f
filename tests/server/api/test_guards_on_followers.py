"""The guards against tenants on three servers, with every request sent to a follower."""

from __future__ import annotations

import asyncio
import io
import json
import logging
import os
import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from docker import APIClient

from orch.model.runs.calls import MAX_BATCH, MAX_CALLS
from orch.model.volumes.volume import ClientHostVolume
from orch.server.api.http.routes import ROUTES
from tests.server.api.followers import OPTIONS, WRITER, on_a_follower
from tests.support import run_blocks
from tests.support.cluster import until
from tests.support.docker import IMAGE, make_image, private_daemon
from tests.support.secured import job_of, shell_task

pytestmark = pytest.mark.extended

READS_THE_CLUSTER = "\n".join(f'{name} {{ policy = "read" }}' for name in ("node", "agent", "operator", "quota"))


async def test_each_write_is_audited_once_and_the_log_survives_a_restart(tmp_path: Path) -> None:
    async with on_a_follower(tmp_path) as (api, follower):
        token = await api.secret("w", WRITER)
        for number in range(20):
            await api.ok("PUT", "/v1/jobs", {"Job": job_of(f"audited-{number}.", shell_task("true"))}, token)
        await api.cluster.end_server(follower)
        api.cluster.start_server(follower, options=OPTIONS)
        logs = [server.audit.path for server in api.cluster.servers.values() if server.audit is not None]
        lines = [json.dumps(json.loads(line)) for log in logs if log.exists() for line in log.read_text().splitlines()]
        assert len(logs) == 3
        assert [sum(f"audited-{number}." in line for line in lines) for number in range(20)] == [1] * 20


async def test_a_long_chain_of_dependencies_has_no_cycle_and_fails_with_its_root(tmp_path: Path) -> None:
    def step(number: int, after: int | None) -> dict[str, object]:
        options = {} if after is None else {"After": [f"step-{after}"]}
        return {"Job": job_of(f"step-{number}", shell_task("true"), Type="batch", Orch=options)}

    async with on_a_follower(tmp_path) as (api, _):
        for number in range(1_100):  # deeper than Python's recursion limit
            await api.ok("PUT", "/v1/jobs", step(number, number - 1 if number else None))
        status, text = await api.raw("PUT", "/v1/jobs", step(0, 1_099))
        assert status == 400 and "cycle" in text
        await api.ok("DELETE", "/v1/job/step-0?purge=true")
        await until(lambda: all(job.status == "dead" for job in api.state.jobs()))


async def test_many_blocking_queries_leave_the_server_to_other_tokens(tmp_path: Path) -> None:
    async with on_a_follower(tmp_path) as (api, _):
        token = await api.secret("w", WRITER)
        queries = [asyncio.create_task(api.raw("GET", "/v1/jobs?index=9999", token=token)) for _ in range(400)]
        await until(lambda: sum(one.done() for one in queries) == 200)
        assert {one.result()[0] for one in queries if one.done()} == {429}
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task("true"))})
        for one in queries:
            one.cancel()


async def test_uploads_keep_to_the_namespaces_limit(tmp_path: Path) -> None:
    async with on_a_follower(tmp_path) as (api, _):
        await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 3_500}})
        statuses = [(await api.raw("PUT", f"/v1/blob/part-0?job=absent-{at}", "x" * 998))[0] for at in range(5)]
        assert statuses == [200, 200, 200, 400, 400]


@pytest.mark.parametrize(
    "text",
    [
        "{{ range loop 1000000 }}{{ range loop 1000000 }}{{ end }}{{ end }}",
        '{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}',
        '{{ $x := "x" }}{{ range loop 60 }}{{ $x = print $x $x }}{{ end }}',
    ],
)
async def test_an_endless_template_fails_only_its_own_task(tmp_path: Path, text: str) -> None:
    async with on_a_follower(tmp_path, nodes=1) as (api, _):
        templated = shell_task("true", Templates=[{"EmbeddedTmpl": text, "DestPath": "local/x"}])
        for name, task in (("endless", templated), ("other", shell_task("true"))):
            await api.ok("PUT", "/v1/jobs", {"Job": job_of(name, task, Type="batch")})
        await api.alloc("other", "complete")
        (state,) = (await api.alloc("endless", "failed")).task_states.values()
        assert any("template" in event.display_message.lower() for event in state.events), state.events


async def test_the_largest_map_is_handed_out_in_bounded_steps_also_by_a_new_leader(tmp_path: Path) -> None:
    async with on_a_follower(tmp_path, nodes=1) as (api, _):
        saved = tmp_path / "token"
        task = shell_task(f"echo $NOMAD_TOKEN >{saved}; exec sleep 600", Identity={"Env": True})
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("map", task, Type="batch", Orch=run_blocks.function(MAX_CALLS))})
        worker = (await api.alloc("map")).id
        await until(lambda: saved.exists() and saved.read_text().endswith("\n"))

        async def exchange(calls: Any, want: int = MAX_CALLS) -> tuple[int, str]:
            outcomes = [{"Call": call, "IsError": False, "Head": "", "Attempt": 0} for call in calls]
            body = {"Worker": worker, "Outcomes": outcomes, "Holding": [], "Want": want}
            return await api.raw("PUT", "/v1/calls?job=map", body, saved.read_text().strip())

        status, text = await exchange(range(2 * MAX_BATCH))
        assert status == 413 and "at most 4096 calls" in text
        calls, sizes = [], []
        while calls := json.loads((await exchange(calls, 1 if len(sizes) < 120 else MAX_CALLS))[1]).get("Calls"):
            sizes.append(len(calls))
        assert (sum(sizes), max(sizes)) == (MAX_CALLS, MAX_BATCH)
        old = api.cluster.server
        await api.cluster.end_server(old.id)
        await until(lambda: any(one.replica.is_leader for one in api.cluster.servers.values()))
        assert (await api.ok("GET", "/v1/calls?job=map&counts_only=true"))["Succeeded"] == MAX_CALLS


ESCAPES: dict[str, dict[str, Any]] = {
    "docker.privileged.enabled": {"privileged": True},
    "docker.volumes.enabled": {"volumes": ["/:/host"]},
    "docker.caps.allowlist": {"cap_add": ["sys_admin"]},
    "docker.allowed_modes.pid": {"pid_mode": "host"},
    "docker.allow_devices": {"devices": [{"host_path": "/dev/zero", "container_path": "/dev/z"}]},
    "docker.allow_security_opts": {"security_opt": ["seccomp=unconfined"]},
}


@pytest.mark.skipif(not shutil.which("dockerd") or os.getuid() != 0, reason="needs root and dockerd")
async def test_a_tenants_container_stays_inside_and_holds_its_quota_until_it_has_exited(tmp_path: Path) -> None:
    def container(job_id: str, script: str, config: Any = None, group: Any = None, **task: Any) -> dict[str, Any]:
        config = {"image": IMAGE, "command": "sh", "args": ["-c", script], **(config or {})}
        return {
            "Job": job_of(job_id, shell_task("", Driver="docker", Config=config, **task), group=group, Type="batch")
        }

    shared = tmp_path / "shared"
    (shared / "below").mkdir(parents=True)
    with private_daemon() as address:
        make_image(address)
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", shared / "below"], check=True)
        try:
            async with on_a_follower(tmp_path / "cluster") as (api, _):
                volumes = (ClientHostVolume(name="shared", path=str(shared), read_only=True),)
                api.cluster.start_node("n", options={"docker.endpoint": address}, host_volumes=volumes)
                token = await api.secret("w", WRITER + '\nhost_volume "shared" { policy = "read" }')
                for number, (option, config) in enumerate(ESCAPES.items()):
                    await api.ok("PUT", "/v1/jobs", container(f"escape-{number}", "true", config), token)
                    events = (await api.alloc(f"escape-{number}", "failed")).task_states["t"].events
                    assert any(option in event.display_message for event in events)

                group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "shared", "ReadOnly": True}}}
                script = f"test -d /v/below && ! touch /v/x && ! touch /v/below/x && ! test -e {tmp_path}"
                mounts = [{"Volume": "v", "Destination": "/v"}]
                await api.ok("PUT", "/v1/jobs", container("inside", script, group=group, VolumeMounts=mounts), token)
                await api.alloc("inside", "complete")

                await api.ok("PUT", "/v1/quota/q", {"Name": "q", "Limits": [{"RegionLimit": {"MemoryMB": 32}}]})
                await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Quota": "q"})
                await api.ok("PUT", "/v1/jobs", container("deaf", "sleep 600", KillTimeout=3 * 10**9), token)
                await api.alloc("deaf")
                await api.ok("DELETE", "/v1/job/deaf?purge=true", token=token)
                await api.ok("PUT", "/v1/jobs", container("next", "sleep 600", KillTimeout=10**8), token)
                await api.alloc("next")
                with closing(APIClient(address)) as daemon:
                    assert len(daemon.containers()) == 1
        finally:
            subprocess.run(["umount", "-l", shared / "below"], check=True)


async def test_a_follower_names_each_limit_of_a_request(tmp_path: Path) -> None:
    def job(job_id: str = "j", **fields: Any) -> dict[str, Any]:
        return {"Job": job_of(job_id, shell_task("true"), Type="batch", **fields)}

    nested = quote("any Datacenters as x { " * 6 + 'ID == "no"' + " }" * 6)
    rules = [{"LTarget": "${node.unique.name}", "Operand": "!=", "RTarget": f"n{at}"} for at in range(50_000)]
    async with on_a_follower(tmp_path) as (api, _):
        token = await api.secret("w", WRITER)
        await api.ok("PUT", "/v1/jobs", job(Datacenters=list("abcdefghij")), token)
        for path, body, status, text in (
            ("jobs", job(Meta={"k": "x" * (16 << 20)}), 413, "16 MiB"),
            ("acl/login", {"LoginToken": "x" * (256 << 10)}, 413, "256 KiB"),
            ("jobs", job(Datacenters=[""] * 1_000_001), 400, "1000000 values"),
            ("job/j/scale", {"Meta": {"k": [0] * 100_001}}, 413, "100000 values"),
            ("jobs", job(Meta={f"k{at}": "" for at in range(100_001)}), 413, "http_max_map_entries"),
            (f"jobs?filter={nested}", None, 400, "steps"),
            ("jobs", job(Constraints=rules), 500, "job_max_placement_steps"),
            ("jobs", job("c", Periodic={"Specs": ["0 0 30 2 *"] * 1000}), 500, "job_max_cron_length"),
            ("jobs", job("x" * 7001), 500, "7000"),
            ("jobs", job(".."), 500, "URL"),
        ):
            data = None if body is None else io.BytesIO(json.dumps(body).encode())
            sent = api.session.request(
                "PUT" if body else "GET", f"/v1/{path}", data=data, headers={"X-Nomad-Token": token}
            )
            async with sent as response:
                assert (response.status, text in await response.text()) == (status, True), (text, await response.text())
        assert [(one.id, one.version) for one in api.state.jobs()] == [("j", 0)]


async def test_no_read_log_or_server_file_shows_a_variable_that_a_task_uses(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "orch")
    value, text = "planted-value-of-a-variable", '{{ with nomadVar "nomad/jobs/web" }}KEY={{ .key }}{{ end }}'
    async with on_a_follower(tmp_path, nodes=1) as (api, _):
        writer = await api.secret("w", WRITER)
        reader = await api.secret("r", 'namespace "*" { policy = "read" }\n' + READS_THE_CLUSTER)
        await api.ok("PUT", "/v1/var/nomad/jobs/web", {"Items": {"key": value}})
        templates = [{"EmbeddedTmpl": text, "DestPath": "secrets/env", "Envvars": True}]
        task = shell_task('test -n "$KEY" && exec sleep 600', Templates=templates)
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", task)}, writer)
        alloc = await api.alloc("web")
        node = api.state.node(alloc.node_id)
        assert node is not None
        secrets = (value, writer, api.root, node.secret_id)
        names = {"job_id": "web", "alloc_id": alloc.id, "node_id": node.id, "eval_id": alloc.eval_id}
        names |= {"path": "nomad/jobs/web", "deployment_id": alloc.deployment_id}
        served = 0
        for route in (one for one in ROUTES if "GET" in one.methods and one.kind != "raw"):
            path = re.sub(r"\{(\w+)[^}]*\}", lambda found: names.get(found[1], "default"), route.path)
            status, shown = await api.raw("GET", f"{path}?job=web&path=t/secrets/env", token=reader)
            assert not [one for one in secrets if one in shown], path
            served += status == 200
        assert served > 50
        logs = "".join(
            one.audit.path.read_text() for one in api.cluster.servers.values() if one.audit and one.audit.path.exists()
        )
        assert not [one for one in secrets if one in logs + caplog.text]
        files = [path for path in tmp_path.glob("server-*/**/*") if path.is_file()]
        assert files and not [path for path in files if value.encode() in path.read_bytes()]
