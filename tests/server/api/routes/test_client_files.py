"""A file that cannot be read is an error, never a successful response with other content."""

from __future__ import annotations

import asyncio
from pathlib import Path

import aiohttp
import pytest

from orch.cli.main import main
from tests.support.cluster import until
from tests.support.secured import job_of, secured, shell_task

pytestmark = pytest.mark.slow


async def test_a_failed_read_is_an_error(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async with secured(tmp_path, nodes=1) as api:
        files = "echo key >secrets/key; dd if=/dev/null of=local/big bs=1048576 seek=256"
        task = shell_task(f"{files}; touch local/done; exec sleep 600")
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", task)})
        alloc = await api.alloc("web")
        await until(lambda: any(tmp_path.glob("n1/alloc/*/t/local/done")))

        for verb in ("cat", "readat", "stream"):
            for path, wanted, text in (
                ("t/secrets/key", 400, "does not serve"),
                ("t/local", 400, "is a directory"),
                ("../../client-id", 500, "leads outside"),
                ("t/none", 400 if verb == "stream" else 404, "no such file"),
            ):
                status, body = await api.raw("GET", f"/v1/client/fs/{verb}/{alloc.id}?path={path}&offset=0")
                assert (status, text in body) == (wanted, True), (verb, body)

        for flags in ((), ("-tail",), ("-f",)):
            at = (f"-address={api.cluster.address}", f"-token={api.root}")
            code = await asyncio.to_thread(main, ("alloc", "fs", *at, *flags, alloc.id, "t/secrets/key"))
            out, err = capfd.readouterr()
            assert (code, out) == (1, "") and "does not serve" in err

        url = f"/v1/client/fs/cat/{alloc.id}?path=t/local/big"
        headers = {"X-Nomad-Token": api.root, "Accept-Encoding": "identity"}
        async with api.session.get(url, headers=headers) as response:
            assert response.status == 200
            await api.cluster.nodes["n1"].close()  # the file is larger than all buffers, so most is still there
            api.cluster.start_node("n1")  # which ends the task with the test
            with pytest.raises(aiohttp.ClientPayloadError):
                await response.read()
