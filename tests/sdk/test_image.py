"""A function in a container image, on a real docker daemon."""

import contextlib
import ipaddress
import os
import random
import re
import shutil
import socket
import stat
import subprocess
import sys
import sysconfig
import tarfile
import textwrap
from pathlib import Path

import pytest
from docker import APIClient
from uv import find_uv_bin

import orch
from orch.model.errors import OrchError
from orch.model.options.drivers import BRIDGE_SUBNET
from orch.task.environment import HOST_PIP_CONFIG
from tests.sdk.mapped_users import check_a_mapped_run, start_lab
from tests.support.docker import IMAGE, docker_daemon
from tests.support.openssh import with_own_ssh_config
from tests.support.projects import cli, package, release, write
from tests.support.serving import PROGRAM, facts, ingresses
from tests.support.stopped_runs import LINES, check_a_stop
from tests.support.threaded_cluster import ThreadedCluster
from tests.support.user_terminal import UserTerminal
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]
PYTHON_IMAGE = "orch-test-python:1"
TIMEOUT = 120


def _make_image(address, archive):
    """An image with this interpreter, its standard library and their shared libraries, but no installed package."""
    python, library = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib")).resolve()
    programs = [python, "/bin/bash", "/usr/bin/tee", find_uv_bin()]
    linked = subprocess.run(
        ["ldd", *programs, *library.glob("lib-dynload/*.so")], capture_output=True, text=True
    ).stdout
    unused = {"site-packages", "test", "__pycache__", "idlelib"}
    with tarfile.open(archive, "w", dereference=True) as tar:
        tar.add(library, filter=lambda one: None if Path(one.name).name in unused else one)
        for path in set(map(os.path.normpath, [*programs, *re.findall(r"(/\S+) \(0x", linked)])):
            tar.add(path)
        for name, path in dict(re.findall(r"\t(\S+) => (/(?!lib/|usr/lib/)\S+) \(0x", linked)).items():
            alias = tarfile.TarInfo(f"usr/lib/{name}")  # the image lacks the configuration of the host's linker
            alias.type, alias.linkname = tarfile.SYMTYPE, os.path.normpath(path)
            tar.addfile(alias)
        link = tarfile.TarInfo("usr/local/sbin/python3")
        link.type, link.linkname = tarfile.SYMTYPE, str(python)
        tar.addfile(link)
        link = tarfile.TarInfo("bin/sh")
        link.type, link.linkname = tarfile.SYMTYPE, "bash"
        tar.addfile(link)
    with contextlib.closing(APIClient(address, version="auto", timeout=300)) as client:
        client.import_image_from_file(str(archive), *PYTHON_IMAGE.split(":"))


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    directory = tmp_path_factory.mktemp("image")
    with docker_daemon() as address:
        _make_image(address, directory / "image.tar")
        running = start_lab(directory, {"docker.endpoint": address})
        try:
            yield running
        finally:
            running.close()


@pytest.fixture(scope="module")
def remote(running):
    return orch.function(cluster=running.cluster, cpu=100, memory="200MiB", image=PYTHON_IMAGE)


def test_function_runs_in_an_image_without_orch(remote, tmp_path):
    (tmp_path / "data.txt").write_text("uploaded")

    @remote
    def inspect(number):
        import orch as imported  # with importlib, the variables of all collected test modules would travel

        print("called", number)
        has_orch = not imported.__name__.endswith(".standin")
        return 6 // number, Path("/.dockerenv").exists(), has_orch, Path("data.txt").read_text()

    run = inspect.options(working_dir=tmp_path).map([2, 0], max_parallel=1)
    value, error = run.results(TIMEOUT, return_errors=True)
    assert value == (3, True, False, "uploaded")
    assert "ZeroDivisionError" in error.traceback
    assert list(run.logs(follow=True)) == ["called 2", "called 0"]


def test_an_image_without_python_and_a_missing_package_are_reported(remote):
    with pytest.raises(OrchError, match="python3"):
        remote(abs).options(image=IMAGE).submit(1).result(TIMEOUT)
    with pytest.raises(OrchError, match=r"(?s)could not install anything.*No matching distribution"):
        remote(abs).options(pip=["anything"], env={"PIP_NO_INDEX": "1"}).submit(1).result(TIMEOUT)


def test_a_failed_run_in_an_image_is_held(running, tmp_path):
    write(tmp_path, {"fail.py": "import os; print(os.environ['NOMAD_JOB_ID']); raise SystemExit(3)"})
    done = cli(running, tmp_path, "run", f"-image={PYTHON_IMAGE}", "-keep-on-failure=10m", "fail.py", stdin="")
    job = running.cluster.job(done.stdout.strip())
    probe = "import os; open('seen', 'w').write(str(os.path.exists('/.dockerenv')))"
    entered = cli(running, tmp_path, "exec", job.id, "python", "-c", probe, stdin="")
    job.stop()
    assert (done.returncode, entered.returncode) == (3, 0), done.stderr + entered.stderr
    assert [path.read_text() for path in job.download(tmp_path / "out")] == ["True"]
    assert job.state()["ExitCode"] == 3


def test_a_run_whose_ray_cannot_start_is_held_without(running, tmp_path):
    flags = [f"-image={PYTHON_IMAGE}", "-ray", "-memory=300MiB", "-keep-on-failure=10m", "-name=rayless"]
    done = cli(running, tmp_path, "run", *flags, "python", "-V", stdin="")
    entered = cli(running, tmp_path, "exec", "rayless", "python", "-c", "print(1)", stdin="")
    cli(running, tmp_path, "cancel", "rayless")
    assert "-ray needs Ray" in done.stderr and entered.stdout == "1\n", done.stderr + entered.stderr


def test_commands_and_ssh_enter_a_run_in_an_image(running, tmp_path):
    project = tmp_path / "project"
    write(project, {"wait.py": "import signal; signal.pause()", "t.py": "print(1)"})
    variables = with_own_ssh_config({"HOME": str(tmp_path), "PATH": os.environ["PATH"]})
    job_id = cli(running, project, "run", "-detach", f"-image={PYTHON_IMAGE}", "wait.py", stdin="").stdout.strip()
    try:
        done = cli(running, project, "exec", job_id, "python", "t.py", stdin="")
        assert done.stdout == "1\n", done.stderr
        write(project, {"t.py": "import os; print(os.getcwd(), os.path.exists('/.dockerenv')); exit(3)"})
        done = cli(running, project, "run", "-in", job_id, "t.py", stdin="")
        assert (done.returncode, done.stdout, done.stderr) == (3, "/local/code True\n", "Sent t.py\n")
        done = cli(running, project, "ssh", job_id, "python t.py", env=variables, stdin="")
        assert (done.returncode, done.stdout) == (3, "/local/code True\n"), done.stderr
        with (tmp_path / ".ssh/config").open("a") as config:
            config.write(cli(running, project, "ssh", "-config", env=variables).stdout)
        variables["NOMAD_TOKEN"] = running.cluster.client.token
        subprocess.run(["scp", f"{job_id}.orch:t.py", tmp_path], env=variables, check=True, timeout=TIMEOUT)
        assert (tmp_path / "t.py").read_text() == (project / "t.py").read_text()
    finally:
        running.cluster.job(job_id).stop()


def test_a_run_outside_a_team_admits_no_connection(running, tmp_path):
    program = """
        import socket
        with socket.create_server(("", 8123)) as server:
            address = socket.gethostbyname(socket.gethostname())
            socket.create_connection((address, 8123)).close()
            print(address, flush=True)
            while True:
                server.accept()
    """
    write(tmp_path, {"listen.py": textwrap.dedent(program)})
    job_id = cli(running, tmp_path, "run", "-detach", f"-image={PYTHON_IMAGE}", "listen.py", stdin="").stdout.strip()
    job = running.cluster.job(job_id)
    try:
        address = wait_until(lambda: cli(running, tmp_path, "logs", job_id, stdin="").stdout, "the address", TIMEOUT)
        assert ipaddress.ip_address(address.strip()) in BRIDGE_SUBNET.of({})
        with pytest.raises(OSError):
            socket.create_connection((address.strip(), 8123), 2).close()
    finally:
        job.stop()


def test_pins_in_an_image_are_honoured_or_named(running, tmp_path):
    for number in ("1.0", "2.0"):
        release(tmp_path / "wheels", "deep", number)
    write(tmp_path, {"s.py": "import deep; print(deep.V)", ".python-version": "3.39"})
    variables = [f"ORCH_UV={find_uv_bin()}", "UV_NO_INDEX=1", "UV_OFFLINE=1", "UV_FIND_LINKS=wheels"]
    flags = ["-memory=300MiB", f"-image={PYTHON_IMAGE}", *(f"-env={variable}" for variable in variables)]

    def run(*words):
        done = cli(running, tmp_path, "run", *flags, *words, stdin="")
        return done.stdout, done.stderr

    output, errors = run("-pip=deep<2", "s.py")
    assert not output and ".python-version needs Python 3.39" in errors and "node option" not in errors, errors
    (tmp_path / ".python-version").unlink()
    output, errors = run("-pip=deep<2", "s.py")
    assert output == "1.0\n", errors
    write(tmp_path, {"limits.txt": "deep<2"})
    of_pip = [f"-env=PIP_{setting}" for setting in ("NO_INDEX=1", "FIND_LINKS=wheels", "CONSTRAINT=limits.txt")]
    done = cli(running, tmp_path, "run", *flags[:2], *of_pip, "-pip=deep", "s.py", stdin="")
    assert done.stdout == "1.0\n", done.stderr
    host = Path("/etc/pip.conf")
    output, errors = run("-pip=deep<2", "--", "python3", "-c", f"import os; print(os.path.exists({HOST_PIP_CONFIG!r}))")
    assert output == f"{host.is_file() and bool(host.stat().st_mode & stat.S_IROTH)}\n", errors
    write(tmp_path, {"inline.py": '# /// script\n# dependencies = ["deep<2"]\n# ///\nimport deep; print(deep.V)'})
    output, errors = run("inline.py")
    assert output == "1.0\n", errors
    package(tmp_path, "own", "", ["deep"])
    write(tmp_path, {"poetry.lock": '[[package]]\nname = "deep"\nversion = "1.0"\n'})
    output, errors = run("-project=.", "s.py")
    assert output == "1.0\n", errors


@pytest.mark.parametrize("kill_signal", ["SIGINT", None])
def test_a_stop_reaches_the_program_behind_a_script(running, tmp_path, kill_signal):
    check_a_stop(running.cluster, tmp_path, kill_signal, image=PYTHON_IMAGE)


def test_a_run_has_its_submitters_ids(running, tmp_path):
    check_a_mapped_run(running, tmp_path, image=PYTHON_IMAGE)


def test_a_program_in_an_image_reads_the_terminal(running, tmp_path):
    write(tmp_path, {"project/ask.py": "import getpass\nprint(getpass.getpass()[::-1])\nbreakpoint()"})
    with UserTerminal(running, tmp_path / "project") as terminal:
        job = terminal.start(f"orch run -image {PYTHON_IMAGE} ask.py")
        terminal.until("Password: ")
        terminal.press("drawer\r")
        terminal.until(r"(?s)reward.*\(Pdb\) ")
        terminal.press("c\r")
        assert terminal.exit_code() == 0
    log = b"".join(running.cluster.job(job).output())
    assert log.startswith(b"Password: \nreward\n") and log.endswith(b"(Pdb) c\n")


def test_piped_and_redirected_bytes_are_unchanged(running, tmp_path):
    write(tmp_path, {"project/lines.py": LINES + "\nsys.stdout.buffer.write(sys.stdin.buffer.read())"})
    data = random.Random(0).randbytes(1 << 20) + b"x" * 100_000
    env = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    command = [Path(sys.executable).with_name("orch"), "run", "-image", PYTHON_IMAGE, "lines.py", "120000"]
    done = subprocess.run(command, cwd=tmp_path / "project", env=env, input=data, capture_output=True, timeout=300)
    assert done.returncode == 0, done.stderr
    expected = b"".join(b"%09d" % number + b"\xff" * 990 + b"\n" for number in range(120_000)) + data
    is_same = done.stdout == expected  # pytest would take minutes for a diff
    assert is_same, (len(done.stdout), len(expected))


def test_calls_in_an_image_share_no_files(running, tmp_path):
    def append(number):
        paths = [Path("data"), Path("/tmp/data"), Path("/dev/shm/data")]
        found = [path.read_text() for path in paths if path.exists()]
        for path in paths:
            path.parent.mkdir(exist_ok=True)
            path.write_text(str(number))
        return found

    (tmp_path / "data").write_text("uploaded")
    function = orch.function(append, cluster=running.cluster, image=PYTHON_IMAGE, working_dir=tmp_path)
    assert function.map(range(3), max_parallel=1).results(120) == [["uploaded"]] * 3


@pytest.mark.extended
def test_an_endpoint_runs_in_an_image(running, remote, tmp_path):
    script = shutil.copy(PROGRAM, tmp_path)
    with ingresses(ThreadedCluster(running.address, running.local, running._loop)):
        settings = {"cluster": running.cluster, "working_dir": tmp_path, "image": PYTHON_IMAGE, "memory": 200}
        endpoint = orch.serve(script, name="in-image", replicas=2, port=8123, **settings)
        token = endpoint.create_token("test")
        assert {facts(endpoint.url, token)["env"]["NOMAD_ALLOC_INDEX"] for _ in range(4)} == {"0", "1"}
        endpoint.job.stop()


def test_a_run_starts_a_child_in_an_image(running, tmp_path):
    child = (
        f"orch run -memory 200MiB -image {PYTHON_IMAGE} python3 -c 'import os; print(os.path.exists(\"/.dockerenv\"))'"
    )
    done = cli(running, tmp_path, "run", "-memory=400MiB", "sh", "-c", child, stdin="")
    assert done.stdout == "True\n", done.stderr
