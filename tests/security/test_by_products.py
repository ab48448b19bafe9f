"""Secrets that tasks use appear in no by-product of a running cluster, and never cross to a node unencrypted."""

from __future__ import annotations

import asyncio
import gzip
import logging
import os
import shlex
import shutil
import stat
import sys
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.support.cluster import until
from tests.support.secured import Secured, job_of, secured, shell_task

MARKERS = {name: f"mk{name}{os.urandom(4).hex()}" for name in ("env", "file", "line", "url", "number", "api")}
JOB_MARKER = f"mkjob{os.urandom(4).hex()}"
"""In the job specification, which the API shows and which crosses to the node as it is."""
CLIENT = """
import os, socket
api = socket.socket(socket.AF_UNIX)
os.chdir("secrets")
api.connect("api.sock")
token = os.environ["NOMAD_TOKEN"]
api.sendall(f"GET /v1/var/nomad/jobs/good/g HTTP/1.0\\r\\nX-Nomad-Token: {token}\\r\\n\\r\\n".encode())
with open("seen", "w") as seen:
    print(api.makefile().read(), os.environ["P"], open("f").read(), token, file=seen)
"""


def _template(text: str, path: str = "secrets/e", **fields: Any) -> dict[str, Any]:
    return {"EmbeddedTmpl": f'{{{{with nomadVar "nomad/jobs"}}}}{text}{{{{end}}}}', "DestPath": path, **fields}


def _jobs(address: str) -> Iterator[dict[str, Any]]:
    """A job that uses its secrets, and jobs that fail while handling them."""
    templates = [_template("P={{.env}}", Envvars=True), _template("{{.file}}", "secrets/f")]
    uses = {"Templates": templates, "Identity": {"Env": True}, "Env": {"J": JOB_MARKER}}
    tasks = [shell_task(f"{sys.executable} -c {shlex.quote(CLIENT)}; exec sleep 600", **uses)]
    if os.geteuid() == 0 and shutil.which("runc"):
        tasks.append(shell_task("exec sleep 600", "isolated", Driver="exec", **uses))
    yield job_of("good", *tasks)
    secret = {"Secrets": [{"Name": "s", "Provider": "nomad", "Path": "nomad/jobs"}]}
    failing: dict[str, dict[str, Any]] = {
        "env-file": {"Templates": [_template("KEY={{.line}}", Envvars=True)]},
        "function": {"Templates": [_template("{{.number.Value | parseInt}}")]},
        "artifact": {**secret, "Artifacts": [{"GetterSource": f"{address}/none?sig=${{secret.s.url}}"}]},
        "command": {**secret, "Config": {"command": "/no/${secret.s.url}"}},
    }
    for name, fields in failing.items():
        yield job_of(name, shell_task("true", **fields), Type="batch")


def _tap(api: Secured, *, into: list[bytes]) -> None:
    """Record every message between actors, as an eavesdropper on the network would see it."""
    deliver = api.cluster.peers.deliver

    async def recording(sender: str, target: str, method: str, payload: bytes, timeout: float) -> bytes:
        into.append(payload)
        into.append(await deliver(sender, target, method, payload, timeout))
        return into[-1]

    api.cluster.peers.deliver = recording  # type: ignore[method-assign]  # the tap


def _readable_by_others(directory: Path) -> Iterator[Path]:
    for path in directory.iterdir():
        mode = path.lstat().st_mode
        if (
            stat.S_ISDIR(mode)
            and mode & stat.S_IXOTH
            and path.name not in ("bin", "lib", "lib64", "usr", "etc", "proc")
        ):
            yield from _readable_by_others(path)
        elif stat.S_ISREG(mode) and mode & stat.S_IROTH:
            yield path


async def _debug_archive(api: Secured, path: Path) -> bytes:
    arguments = ("debug", "-output", str(path), "-event-topic", "*", "-event-index", "1")
    environment = {**os.environ, "NOMAD_ADDR": api.cluster.address, "NOMAD_TOKEN": api.root}
    command = await asyncio.create_subprocess_exec(Path(sys.executable).with_name("orch"), *arguments, env=environment)
    assert await command.wait() == 0
    return gzip.decompress(path.read_bytes())


@pytest.mark.slow
async def test_no_secret_reaches_a_by_product(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "orch")
    async with secured(tmp_path / "cluster", nodes=1) as api:
        wire: list[bytes] = []
        _tap(api, into=wire)
        await api.ok(
            "PUT", "/v1/var/nomad/jobs", {"Items": {**MARKERS, "line": f"first\n{MARKERS['line']}", "api": ""}}
        )
        await api.ok("PUT", "/v1/var/nomad/jobs/good/g", {"Items": {"k": MARKERS["api"]}})
        for job in _jobs(api.cluster.address):
            await api.ok("PUT", "/v1/jobs", {"Job": job})
        for name in ("env-file", "function", "artifact", "command"):
            await api.alloc(name, "failed")
        alloc = await api.alloc("good")
        seen = next(tmp_path.glob(f"cluster/n1/*/{alloc.id}/t/secrets")) / "seen"
        await until(lambda: seen.exists() and seen.read_text().endswith("\n"))
        assert all(MARKERS[name] in seen.read_text() for name in ("api", "env", "file")), "the task got its secrets"
        places = {
            "task events": (await api.raw("GET", "/v1/allocations"))[1].encode(),
            "logs": caplog.text.encode(),
            "audit log": str(api.audit()).encode(),
            "metrics": (await api.raw("GET", "/v1/metrics?format=prometheus&node_id=*"))[1].encode(),
            "orch debug": await _debug_archive(api, tmp_path / "debug.tgz"),
            "process arguments": str([one.info["cmdline"] for one in psutil.process_iter(["cmdline"])]).encode(),
            **{str(path.relative_to(tmp_path)): path.read_bytes() for path in _readable_by_others(api.cluster.folder)},
            "network": b"".join(wire),
        }
        assert b"Driver Failure" in places["orch debug"] and b"nomad/jobs" in places["network"]
        secrets = {**MARKERS, "identity": seen.read_text().split()[-1], "management token": api.root, "job": JOB_MARKER}
        leaks = {
            (name, place)
            for name, value in secrets.items()
            for place, data in places.items()
            if value.encode() in data or b64encode(value.encode()) in data
        }
        assert leaks - {("job", "network")} == set()
