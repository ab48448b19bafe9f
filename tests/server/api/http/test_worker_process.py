"""Long job files are parsed in a worker process, with the same responses as short files."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from typing import Any

import pytest

from orch.server.api.routes.job_checks import LARGE_FILE, LARGE_JOB

PADDING = "#" + "x" * LARGE_FILE + "\n"
FILE = 'job "a" {\n  group "g" {\n    task "t" {\n      driver = "raw_exec"\n    }\n  }\n}\n'


def _parse(address: str, text: str) -> tuple[int, Any]:
    body = json.dumps({"JobHCL": text, "Canonicalize": True}).encode()
    try:
        with urllib.request.urlopen(f"{address}/v1/jobs/parse", body, timeout=60) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@pytest.mark.parametrize("text", [FILE, FILE.replace("driver", "drivr")], ids=["right", "wrong"])
def test_a_long_job_file_parses_like_a_short_job_file(address: str, text: str) -> None:
    assert _parse(address, text + PADDING) == _parse(address, text)


def test_a_large_job_validates_like_a_small_job(address: str) -> None:
    def check(padding: str) -> Any:
        task = {"Name": "t", "Driver": "", "Meta": {"k": padding}}
        job = {"ID": "a", "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}], "NodePool": "nowhere"}
        body = json.dumps({"Job": job, "Explain": True}).encode()
        request = urllib.request.Request(f"{address}/v1/validate/job", body, method="PUT")
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)

    assert check("x" * LARGE_JOB) == (small := check("x"))
    assert "TaskGroups[0].Tasks[0].Driver" in [one["Path"] for one in small["Problems"]]
