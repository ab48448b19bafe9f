"""OpenSSH's clients and rsync reach a run through `orch ssh`, with a member's token."""

import hashlib
import os
import random
import socket
import subprocess
import termios
from contextlib import contextmanager, suppress
from dataclasses import replace

import pytest

import orch
from orch.cli.teams.plan import NODE_RULE, RULES
from tests.support.manual.shell import cluster_shell
from tests.support.marks import needs_isolation
from tests.support.openssh import with_own_ssh_config
from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.wait import TIMEOUT, wait_until

pytestmark = [pytest.mark.slow, needs_isolation]

SMALL = "-cpus 0.1 -memory 256MiB"
CONTENT = random.Random(1).randbytes(5 << 20)
SERVER = """
import hashlib, socket, sys
listener = socket.create_server(("127.0.0.1", 0)) if sys.argv[1] == "tcp" else socket.socket(socket.AF_UNIX)
if sys.argv[1] == "unix":
    listener.bind("/tmp/server")
    listener.listen()
print(listener.getsockname()[1] if sys.argv[1] == "tcp" else "/tmp/server", flush=True)
while True:
    with listener.accept()[0] as peer, peer.makefile("rb") as request:
        is_first = request.read(1) == b"f"
        if is_first:
            peer.sendall(b"done")
            peer.shutdown(socket.SHUT_WR)
        data = request.read()
        print(hashlib.sha256(data).hexdigest(), flush=True)
        if not is_first:
            peer.sendall(data)
"""
"""Echoes all input after its end. After an `f` it ends its own direction first."""


def token_for(operator, name, rules):
    operator.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules + NODE_RULE})
    return operator.put("/v1/acl/token", {"Name": name, "Type": "client", "Policies": [name]}).data["SecretID"]


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """The operator's client, and the shell of a member who has the run `Train`."""
    settings = {"nodes": 2, "server_options": {"acl_enabled": "1"}, "options": {"network_interface": "lo"}}
    with cluster_shell(tmp_path_factory.mktemp("ssh"), **settings) as shell:
        operator = orch.Client(shell.cluster.address, token=shell.client.put("/v1/acl/bootstrap").data["SecretID"])
        operator.put("/v1/namespace", {"Name": "vision"})
        member = {"NOMAD_TOKEN": token_for(operator, "member", RULES % "vision"), "NOMAD_NAMESPACE": "vision"}
        shell.environment = with_own_ssh_config(shell.environment | member)
        shell.run(f"""
            orch ssh -config >> ~/.ssh/config
            mkdir project; cd project; echo uploaded > code.txt; cat > server.py <<'END'{SERVER}END
            KEY=secret orch run -detach -name Train -secret KEY {SMALL} sleep 1000
        """)
        yield operator, shell


@pytest.fixture
def shell(world, tmp_path):
    own = replace(world[1], directory=tmp_path, environment={})
    own.environment = dict(world[1].environment)
    return own


@contextmanager
def started(shell, line):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(["bash", "-c", f"exec {line}"], env=shell.environment, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def connect(port):
    def attempt():
        with suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", port), TIMEOUT)

    return wait_until(attempt, "ssh to listen")


def exchange(connection, data):
    with connection, connection.makefile("rb") as response:
        connection.sendall(b"e" + data)
        connection.shutdown(socket.SHUT_WR)
        return response.read()


def test_a_command_has_the_runs_environment_its_streams_and_its_exit_code(shell):
    done = shell.attempt("echo in | orch ssh Train 'cat code.txt -; echo $KEY $(id -un) >&2; exit 7'")
    assert (done.returncode, done.stdout) == (7, "uploaded\nin\n") and done.stderr.endswith("secret nobody\n"), done
    token = shell.environment.pop("NOMAD_TOKEN")
    assert shell.run(f"echo 'cat code.txt' | orch ssh -token {token} Train bash") == "uploaded\n"


def test_a_login_shell_keeps_the_runs_python(shell):
    own, at_login = shell.run("""ssh Train.orch 'command -v python; bash -lc "command -v python"'""").split()
    assert own == at_login


def test_a_forced_terminal_does_not_echo_the_end_of_input(shell):
    assert shell.run("ssh -tt Train.orch echo out") == "out\n"


def test_a_shell_has_the_terminals_type_and_size(shell):
    screen, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (31, 97))
    streams = {"stdin": terminal, "stdout": terminal, "stderr": terminal}
    words = ["setsid", "--ctty", "orch", "ssh", "Train"]
    with subprocess.Popen(words, env={**shell.environment, "TERM": "vt100"}, **streams) as client:
        os.close(terminal)

        def read_until(text):
            seen = b""
            while text not in seen:
                seen += os.read(screen, 4096)

        read_until(b"$ ")
        wait_for_size = b'until [ "$(stty size)" = "%b" ]; do sleep 0.05; done; echo "$TERM=$(stty size)"\n'
        os.write(screen, wait_for_size % b"31 97")
        read_until(b"vt100=31 97")
        termios.tcsetwinsize(screen, (40, 120))
        os.write(screen, wait_for_size % b"40 120")
        read_until(b"vt100=40 120")
        os.write(screen, b"exit 3\n")
        assert client.wait(TIMEOUT) == 3
    os.close(screen)


@pytest.mark.parametrize(
    ("there", "back"),
    [
        ("scp -r tree Train.orch:{}", "scp -r Train.orch:{} back"),
        ("scp -O -r tree Train.orch:{}", "scp -O -r Train.orch:{} back"),
        ("echo put -r tree {} | sftp -b - Train.orch", "echo get -r {} back | sftp -b - Train.orch"),
        ("rsync -a tree/ Train.orch:{}", "rsync -a -e 'orch ssh' Train:{}/ back"),
    ],
    ids=["scp", "old scp", "sftp", "rsync"],
)
def test_files_travel_both_ways(shell, tmp_path, there, back):
    program("rsync")
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/model.bin").write_bytes(CONTENT)
    shell.run(f"{there.format(tmp_path.name)}; {back.format(tmp_path.name)}")
    assert (tmp_path / "back/model.bin").read_bytes() == CONTENT


def test_sftp_has_the_runs_user_and_view_of_files(shell, tmp_path):
    (tmp_path / "of-host").write_text("host")
    commands = f"put of-host own\nls -ln own\n-get {tmp_path}/of-host leak\n-put of-host /usr/of-host\n"
    done = shell.attempt(f"sftp -b - Train.orch <<'END'\n{commands}END")
    assert " 65534 " in done.stdout and "not found" in done.stderr and "Permission denied" in done.stderr, done
    assert not (tmp_path / "leak").exists()


@pytest.mark.parametrize("kind", ["tcp", "unix"])
def test_a_local_forward_passes_a_half_close_in_each_direction(shell, kind):
    port = free_port()
    with started(shell, f"ssh Train.orch python server.py {kind}") as server:
        target = server.stdout.readline().strip()
        with started(shell, f"orch ssh Train -N -L {port}:{'localhost:' if kind == 'tcp' else ''}{target}"):
            assert exchange(connect(port), CONTENT) == CONTENT
            with connect(port) as connection, connection.makefile("rb") as response:
                connection.sendall(b"f")
                assert response.read() == b"done"
                connection.sendall(CONTENT)
            assert {server.stdout.readline().strip() for _ in range(2)} == {hashlib.sha256(CONTENT).hexdigest()}


def socks(port, target):
    """A connection through ssh's SOCKS 5 proxy, or None if the proxy closes it."""
    connection = connect(port)
    connection.sendall(b"\5\1\0")
    assert connection.recv(2) == b"\5\0"
    connection.sendall(b"\5\1\0\1\x7f\0\0\1" + target.to_bytes(2))
    if connection.recv(10):
        return connection
    connection.close()


def test_the_connection_of_vs_code_starts_a_server_and_reaches_it(shell):
    """Remote-SSH runs `ssh -T -D PORT HOST bash`, sends a script, and connects to the port that the script prints."""
    port = free_port()
    with started(shell, f"ssh -T -D {port} Train.orch bash") as client:
        client.stdin.write("touch ~/.server && python server.py tcp &\n")
        client.stdin.flush()
        target = int(client.stdout.readline())
        assert socks(port, free_port()) is None
        assert "Connection refused" in next(line for line in client.stderr if "open failed" in line)
        connections = [socks(port, target) for _ in range(3)]
        assert [exchange(connection, b"editor") for connection in connections] == [b"editor"] * 3


def test_a_remote_forward_reaches_this_machine(shell):
    """PyCharm's debugger connects back to the editor."""
    send = "import socket; s = socket.create_connection(('127.0.0.1', int(input()))); s.send(b'up'); print(s.recv(9))"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT)
        line = f'ssh -R 0:127.0.0.1:{listener.getsockname()[1]} Train.orch "python -c \\"{send}\\""'
        with started(shell, line) as client:
            port = next(line for line in client.stderr if line.startswith("Allocated port")).split()[2]
            client.stdin.write(f"{port}\n")
            client.stdin.flush()
            with listener.accept()[0] as connection:
                assert connection.recv(9) == b"up"
                connection.sendall(b"down")
            assert (client.stdout.read(), client.wait(TIMEOUT)) == ("b'down'\n", 0)


def test_a_forward_has_the_runs_own_network(shell):
    shell.run(f"orch run -detach -name apart -network bridge {SMALL} sleep 1000")
    port = free_port()
    with socket.create_server(("127.0.0.1", 0)) as of_host, started(shell, f"ssh -N -D {port} apart.orch") as client:
        assert socks(port, of_host.getsockname()[1]) is None
        assert "Connection refused" in next(line for line in client.stderr if "open failed" in line)


def test_a_rank_is_chosen_and_the_runs_end_closes_the_connection(shell):
    shell.run(f"orch run -detach -name gang -nodes 2 {SMALL} sleep 1000")
    shell.run(" ".join(["orch", "ssh", "-config", "-rank", "1", "gang", "> entry"]))
    rank = "printenv NOMAD_ALLOC_INDEX"
    lines = f"ssh gang.orch {rank}", f"ssh rank1.gang.orch {rank}", f"orch ssh -rank 1 gang {rank}"
    assert shell.run("; ".join(lines)).split() == ["0", "1", "1"]
    port = free_port()
    with started(shell, f"ssh -F {shell.directory}/entry -N -D {port} rank1.gang.orch") as client:
        connect(port).close()
        shell.run("orch cancel gang")
        assert client.wait(TIMEOUT) == 255 and "is complete" in client.stderr.read()
    done = shell.attempt("ssh gang.orch true")
    assert done.returncode == 255 and "has ended" in done.stderr, done


def test_every_channel_needs_the_permission_of_exec(world, shell):
    rules = 'namespace "vision" { capabilities = ["list-jobs", "read-job", "read-fs", "alloc-port-forward"] }\n'
    shell.environment["NOMAD_TOKEN"] = token_for(world[0], "reader", rules)
    for line in ("orch ssh Train true", "ssh -W localhost:9 Train.orch", "scp Train.orch:code.txt ."):
        done = shell.attempt(line)
        assert done.returncode == 255 and "Permission denied" in done.stderr, done


def test_input_that_is_no_ssh_client_is_explained(shell):
    done = shell.attempt("echo ls | orch ssh Train")
    assert done.returncode == 255 and "orch ssh Train sh" in done.stderr and not done.stdout
