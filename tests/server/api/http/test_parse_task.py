"""What a request to parse a large file waits for."""

import subprocess
import sys

import msgspec

from orch.model.encoding.codec import pack
from orch.server.api.http.parse_task import ParseRequest


def test_the_worker_parses_without_the_model_classes():
    command = [sys.executable, "-X", "importtime", "-m", "orch.server.api.http.worker_main", "parse", "0"]
    done = subprocess.run(command, input=pack(ParseRequest(source='job "a" {}')), capture_output=True, check=True)
    assert msgspec.json.decode(done.stdout)["ID"] == "a"
    assert b"orch.model.lang.hcl" in done.stderr
    assert b"orch.model.jobs.job" not in done.stderr
