"""Errors carry codes beside their text and status, and all clients retry the same errors."""

from __future__ import annotations

import asyncio
import io
import re
from pathlib import Path

import pytest

from orch.model.error_codes import CODE_HEADER, TEMPORARY, ErrorCode
from orch.model.errors import BadRequest, NoLeader, NotFound, OrchError, SystemFailure
from orch.sdk.client.base import error_of
from orch.sdk.client.sync_client import Client
from orch.task import node_api
from tests.support.cluster import local_cluster, until
from tests.support.ports import free_port

ROOT = Path(__file__).parents[3]
JOB = {"ID": "x", "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "mock_driver"}]}]}


async def test_responses_keep_their_status_and_class_and_gain_a_code(tmp_path: Path) -> None:
    stale = {"Job": JOB, "EnforceIndex": True, "JobModifyIndex": 7}
    async with local_cluster(tmp_path, http=True, nodes=0) as cluster:
        client = Client(cluster.address)
        for call, expected in (
            ((client.get, "/v1/job/x"), (NotFound, 404, "not_found")),
            ((client.get, "/v1/acl/tokens"), (BadRequest, 400, "acl_disabled")),
            ((client.put, "/v1/jobs", stale), (OrchError, 500, "job_modified")),
            ((client.put, "/v1/jobs", {"Job": JOB | {"Priority": 999}}), (OrchError, 500, "invalid")),
        ):
            with pytest.raises(OrchError) as caught:
                await asyncio.to_thread(*call)
            assert (type(caught.value), caught.value.status, caught.value.error_code) == expected
            assert not caught.value.is_temporary


async def test_queue_names_the_exhausted_dimensions_of_a_quota(tmp_path: Path) -> None:
    quota = {"Name": "small", "Limits": [{"Region": "global", "RegionLimit": {"MemoryMB": 10}}]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
    async with local_cluster(tmp_path, http=True) as cluster:
        client = Client(cluster.address)
        await asyncio.to_thread(client.put, "/v1/quota", quota)
        await asyncio.to_thread(client.put, "/v1/namespace/default", {"Name": "default", "Quota": "small"})
        await asyncio.to_thread(client.put, "/v1/jobs", {"Job": JOB | {"TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
        await until(lambda: any(evaluation.quota_limit_reached for evaluation in cluster.server.state().evals()))
        (entry,) = (await asyncio.to_thread(client.get, "/v1/queue")).data
    assert entry["QuotaDimensions"] == ["memory"]


def test_refused_connection_is_temporary() -> None:
    with pytest.raises(SystemFailure) as caught:
        Client(f"http://127.0.0.1:{free_port()}").get("/v1/jobs")
    assert (caught.value.error_code, caught.value.is_temporary) == ("no_server", True)


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (b"No cluster leader", "no_leader"),
        (b"rpc error: ACL support disabled", "acl_disabled"),
        (b"Enforcing job modify index 0: job already exists", "job_modified"),
    ],
)
def test_text_decides_only_without_a_code(text: bytes, code: str) -> None:
    assert error_of(500, text).error_code == code
    assert error_of(500, b"other words", {CODE_HEADER.lower(): code}).error_code == code
    assert error_of(500, text, {CODE_HEADER.lower(): "invalid"}).error_code == "invalid"
    assert error_of(503, text, {CODE_HEADER.lower(): "of_a_later_release"}).error_code == "unavailable"


def test_client_and_task_runner_follow_the_rule() -> None:
    for status in range(300, 600):
        error = error_of(status, b"")
        assert error.is_temporary == isinstance(error, SystemFailure) == (status in node_api.TEMPORARY)
    assert isinstance(error_of(500, b"other words", {CODE_HEADER.lower(): "no_leader"}), NoLeader)
    response = f"HTTP/1.0 500 Error\r\n{CODE_HEADER}: no_leader\r\n\r\nother words".encode()
    assert node_api.read_response(io.BytesIO(response))[0] in node_api.TEMPORARY


def test_ui_and_manual_follow_the_rule() -> None:
    listed = re.search(r"const TEMPORARY = \[([^]]*)]", (ROOT / "orch/server/ui/files/lib/api.js").read_text())[1]
    assert set(re.findall(r"\w+", listed)) == TEMPORARY
    section = (ROOT / "docs/reference/clients.md").read_text().partition("## Error codes")[2].partition("\n## ")[0]
    rows = dict(re.findall(r"^\| `(\w+)` \| (yes|no) \|", section, re.MULTILINE))
    assert rows == {code: "yes" if code in TEMPORARY else "no" for code in ErrorCode}
