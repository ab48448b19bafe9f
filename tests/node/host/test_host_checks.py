"""The configuration of health checks, one run of a check, and the spot example against a loopback mock."""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from orch.config.files import load
from orch.config.files.layers import to_settings
from orch.config.settings.node_options import check_options
from orch.model.errors import UserError
from orch.node.host.host_checks import HostCheck, checks_of, missing_programs
from orch.node.node_health import CheckProgram, Result

SPOT = Path(__file__).parents[3] / "examples/spot/notice.py"


def options_of(tmp_path: Path, body: str) -> dict[str, str]:
    (tmp_path / "a.hcl").write_text(f'client {{\n health_check "disk" {{\n{body}\n}}\n}}')
    options = dict(to_settings(load([tmp_path / "a.hcl"]).values).node_options)
    check_options(options)
    return options


def test_a_block_keeps_its_arguments(tmp_path: Path) -> None:
    options = options_of(tmp_path, 'command = ["/no/check", "a,b", "it\'s", ""]\ninterval = "5s"\nfailures = 1')
    (check,) = checks_of(options)
    assert check == HostCheck(name="disk", command=("/no/check", "a,b", "it's", ""), interval=5, failures=1)
    assert check.time_limit == 5
    assert list(missing_programs(options)) == ['health_check "disk": /no/check is not an executable file on this host']


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ("", "is empty"),
        ('interval = "5s"', "needs a command"),
        ("command = []", "must be a program"),
        ("command = [true]", "must be a list of strings"),
        ('command = ["x"]\ninterval = "5s"\ntimeout = "6s"', "must not exceed the interval"),
        ('command = ["x"]\ninterval = "0s"', "a.hcl:4: .* must be a duration"),
        ('command = ["x"]\non_failure = "reboot"', '"drain" or "ineligible"'),
        ('command = ["x"]\nnotice_exit_code = 0', "from 1 to 255"),
        ('command = ["x"]\nfailure = 1', 'did you mean "failures"'),
    ],
)
def test_a_bad_block_is_rejected(tmp_path: Path, body: str, error: str) -> None:
    with pytest.raises(UserError, match=error):
        options_of(tmp_path, body)


def run(*command: str, timeout: float = 30) -> Result:
    return CheckProgram(HostCheck(name="c", command=command, timeout=timeout)).run()


def test_a_run_gives_its_last_line_or_why_it_has_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_AUTH_TOKEN", "hidden")
    script = r"seq 200000; printf 'link\033down%s\n' $RAY_AUTH_TOKEN >&2; exit 3"
    assert run("/bin/sh", "-c", script) == (3, "link down")
    assert run("/bin/sh", "-c", "sleep 300", timeout=0.1) == (None, "no result within 0.1s")
    assert run("/no/check") == (None, "cannot run /no/check: No such file or directory")


@pytest.fixture
def metadata() -> Iterator[tuple[str, dict[str, str]]]:
    """The address of a mock that demands each cloud's header, and its responses by path."""
    pages = {"/latest/api/token": "T", "/metadata/instance/compute/name": "vm1"}
    needed = {
        "/latest/api": ("X-aws-ec2-metadata-token-ttl-seconds", "60"),
        "/latest/meta-data": ("X-aws-ec2-metadata-token", "T"),
        "/computeMetadata": ("Metadata-Flavor", "Google"),
        "/metadata": ("Metadata", "true"),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            name, value = next(header for prefix, header in needed.items() if self.path.startswith(prefix))
            page = pages.get(self.path.partition("?")[0])
            self.send_response(401 if self.headers[name] != value else 404 if page is None else 200)
            self.end_headers()
            self.wfile.write((page or "").encode())

        def do_PUT(self) -> None:
            self.do_GET()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield f"127.0.0.1:{server.server_port}", pages
        server.shutdown()


def eviction(machine: str) -> str:
    return json.dumps({"Events": [{"EventType": "Preempt", "Resources": [machine], "NotBefore": "noon"}]})


@pytest.mark.parametrize(
    ("cloud", "path", "calm", "notice", "message"),
    [
        ("aws", "/latest/meta-data/spot/instance-action", "", '{"action": "stop", "time": "noon"}', "stop this"),
        ("gcp", "/computeMetadata/v1/instance/preempted", "FALSE", "TRUE", "preempting"),
        ("azure", "/metadata/scheduledevents", eviction("vm2"), eviction("vm1"), "evict this instance at noon"),
    ],
)
def test_the_spot_example_reports_only_a_notice(
    metadata: tuple[str, dict[str, str]], cloud: str, path: str, calm: str, notice: str, message: str
) -> None:
    address, pages = metadata
    pages.update({path: calm} if calm else {})
    assert run(sys.executable, str(SPOT), cloud, address) == (0, "")
    pages[path] = notice
    code, line = run(sys.executable, str(SPOT), cloud, address)
    assert code == 10
    assert message in line
    pages[path] = "<html>"
    assert run(sys.executable, str(SPOT), cloud, address).code == 0
