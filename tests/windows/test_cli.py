"""The CLI and the SDK of Windows Python, against `orch dev` on Linux."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import wait
from tests.windows.wine import ORCH, TIMEOUT, Wine, console, windows_path

pytestmark = pytest.mark.extended

JOB = """
variable "mixedCase" { default = "unset" }
job "web" {
  meta {
    note     = file("../note.txt")
    variable = var.mixedCase
  }
  update { min_healthy_time = "1s" }
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo 'up é→'; exec sleep 3000"]
      }
    }
  }
}
"""


@pytest.fixture(scope="module")
def work(wine: Wine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A directory with the file of the job `web`, which runs on a cluster at the default address."""
    directory = tmp_path_factory.mktemp("wörk") / "jobs"
    directory.mkdir()
    (directory.parent / "note.txt").write_text("é→")
    (directory / "web.hcl").write_text(JOB, "utf-16", newline="\r\n")  # as Windows PowerShell writes it
    command = (sys.executable, *ORCH, "dev", "-temporary")
    with wine.linux(*command, env={"TMPDIR": "/tmp"}, stdout=subprocess.PIPE) as cluster:
        try:
            assert cluster.stdout is not None and cluster.stdout.readline().startswith(b"ready")
            wine.orch("job", "run", "web.hcl", cwd=directory, env={"NOMAD_VAR_mixedCase": "set"})
            yield directory
        finally:
            wine.interrupt(cluster)
            cluster.wait(TIMEOUT)


def test_every_command_imports_and_prints_its_help(wine: Wine) -> None:
    script = """
from orch.cli.main import main
from orch.cli.tree import COMMANDS
failed = [name for name in COMMANDS if main((*name.split(), "-help"))]
assert len(COMMANDS) > 100 and not failed, failed
"""
    done = wine.python("-c", script)
    assert done.returncode == 0, done.stderr


def test_files_and_variables_of_a_job_file_are_found(wine: Wine, work: Path) -> None:
    job = json.loads(wine.orch("job", "inspect", "web"))["Job"]
    assert job["Meta"] == {"note": "é→", "variable": "set"}


@pytest.mark.parametrize("code_page", ["cp1252", "cp437"])
def test_output_in_a_legacy_code_page_loses_nothing(wine: Wine, work: Path, code_page: str) -> None:
    env = {"PYTHONIOENCODING": code_page}
    note = json.loads(wine.orch("job", "run", "-output", "web.hcl", cwd=work, env=env))["Job"]["Meta"]["note"]
    assert note == "é→"
    assert wine.orch("alloc", "logs", "-job", "web", env=env) == "up é→\n".encode()
    wine.orch("var", "put", "-force", "a", "key=é→\n", env=env)
    assert wine.orch("var", "get", "-item", "key", "a", env=env) == "é→\n".encode()
    assert "é\\u2192" in wine.orch("var", "get", "-out", "table", "a", env=env).decode(code_page)


@pytest.mark.parametrize(
    "line",
    ["status", "job status web", "node status -verbose", "server members", "top -n 1", "job plan web.hcl", "doctor"],
)
def test_commands_print_no_traceback(wine: Wine, work: Path, line: str) -> None:
    done = wine.python(*ORCH, *line.split(), cwd=work, env={"NOMAD_VAR_mixedCase": "set"})
    assert done.returncode == 0 and done.stdout, done.stdout + done.stderr


def test_exec_passes_binary_data_and_the_exit_code(wine: Wine, work: Path) -> None:
    data = bytes(range(256)) * 1000
    assert wine.orch("alloc", "exec", "-job", "web", "sh", "-c", "cat; exit 7", given=data, code=7) == data


def test_exec_on_a_console_has_its_size_and_passes_unicode(wine: Wine, work: Path) -> None:
    script = 'echo ready; read x; echo "<$x>"; stty size | tr " " x; read x; exit 5'
    with console(wine, "alloc", "exec", "-job", "web", "sh", "-c", script) as opened:
        opened.shows("ready")
        opened.type("é→\r")
        opened.shows("<é→>")
        opened.shows("30x100")
        opened.type("\r")
        assert opened.exit_code() == 5


USER = """
import ctypes, msvcrt, os, struct, threading, time
from orch.common.platform.windows.api import Coord

def await_file(name):
    while not os.path.exists(os.path.join(DIRECTORY, name)):
        time.sleep(0.05)

def act():
    kernel = ctypes.WinDLL("kernel32")
    keyboard, screen = (ctypes.c_void_p(msvcrt.get_osfhandle(descriptor)) for descriptor in (0, 1))
    await_file("resize")
    kernel.SetConsoleScreenBufferSize(screen, Coord(120, 40))
    kernel.SetConsoleWindowInfo(screen, True, (ctypes.c_short * 4)(0, 0, 119, 39))
    await_file("interrupt")
    ctrl_c = struct.pack("HiHHHHI", 1, True, 1, ord("C"), 0, 3, 0x8)  # an INPUT_RECORD of a key press
    kernel.WriteConsoleInputW(keyboard, ctrl_c, 1, ctypes.byref(ctypes.c_ulong()))

threading.Thread(target=act, daemon=True).start()
"""
"""Wine 8 passes neither a new size nor the Ctrl-C key from its Linux terminal, so both come from the console's API."""


def test_exec_passes_a_new_size_and_ctrl_c_to_the_command(wine: Wine, work: Path, tmp_path: Path) -> None:
    script = 'trap "exit 6" INT; echo ready; until [ "$(stty size)" = "40 120" ]; do sleep 0.1; done; echo resized; '
    script += "while :; do sleep 0.1; done"
    prelude = f"DIRECTORY = {windows_path(tmp_path)!r}{USER}"
    with console(wine, "alloc", "exec", "-job", "web", "sh", "-c", script, prelude=prelude) as opened:
        opened.shows("ready")
        (tmp_path / "resize").touch()
        opened.shows("resized")
        (tmp_path / "interrupt").touch()
        assert opened.exit_code() == 6


@pytest.mark.parametrize(
    ("line", "text"), [("alloc logs -f -job web", "é→"), ("operator api /v1/event/stream", "Index")]
)
def test_ctrl_c_ends_a_command_that_waits(wine: Wine, work: Path, line: str, text: str) -> None:
    with console(wine, *line.split()) as opened:
        opened.shows(text)
        opened.type("\x03")
        assert opened.exit_code() == 130


def test_a_closed_output_pipe_prints_no_error(wine: Wine, work: Path) -> None:
    arguments = ("alloc", "exec", "-i=false", "-job", "web", "seq", "1000000")
    with wine.start(*ORCH, *arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stderr is not None
        assert process.stdout.readline() == b"1\n"
        process.stdout.close()
        assert (process.wait(wait.TIMEOUT), process.stderr.read()) == (1, b"")


def test_snapshots_certificates_and_locks(wine: Wine, work: Path) -> None:
    wine.orch("operator", "snapshot", "save", "-redact", "backup", cwd=work)
    assert b'"web"' in wine.orch("operator", "snapshot", "state", "backup", cwd=work)
    wine.orch("tls", "ca", "create", cwd=work)
    wine.orch("tls", "cert", "create", "-cli", cwd=work)
    for secret in ("backup", "nomad-agent-ca-key.pem"):
        assert not (work / secret).stat().st_mode & 0o007  # wine maps the access control list to a mode
    wine.orch("var", "lock", "-shell", "locks/a", "exit 3", code=3)


def test_a_script_is_uploaded_and_runs_on_linux(wine: Wine, work: Path, tmp_path: Path) -> None:
    (tmp_path / "part").mkdir()
    (tmp_path / "part" / "name.py").write_bytes(b"import sys\r\nNAME = sys.platform\r\n")
    (tmp_path / "main.py").write_bytes(b"from part.name import NAME\r\nprint(NAME)\r\nraise SystemExit(4)\r\n")
    assert wine.orch("run", "-memory", "128MiB", ".\\main.py", cwd=tmp_path, code=4) == b"linux\n"


SDK = """
import asyncio, sys
import orch
from orch.sdk.client.async_client import AsyncClient

@orch.function(memory="128MiB")
def where(number):
    return sys.platform, number * 2

assert sys.platform == "win32"
assert where.map(range(3), max_parallel=1).results() == [("linux", 0), ("linux", 2), ("linux", 4)]
task = orch.Task("t", orch.Driver("raw_exec", command="/bin/echo", args=["é→"]))
job = orch.submit(orch.Job("hello", orch.Group("g", task), type="batch"))
job.wait("complete")
assert b"".join(job.output()) == "é→\\n".encode()

async def names():
    async with AsyncClient() as client:
        return {one["ID"] for one in (await client.get("/v1/jobs")).data}

assert {"hello", "web"} <= asyncio.run(names())
"""


def test_the_sdk_runs_jobs_and_functions(wine: Wine, work: Path, tmp_path: Path) -> None:
    (tmp_path / "use.py").write_text(SDK)
    done = wine.python(windows_path(tmp_path / "use.py"), cwd=tmp_path)
    assert done.returncode == 0, done.stderr.decode("cp1252")
