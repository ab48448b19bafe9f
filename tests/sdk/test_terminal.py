"""`orch run` and `orch shell`, typed into a real pseudo-terminal."""

import re
import socket
from contextlib import contextmanager, suppress
from threading import Thread

import pytest

from tests.support.projects import cli, write
from tests.support.user_terminal import PROMPT, UserTerminal
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.slow
RUN = "orch run -memory 200MiB"
SHELL = "orch shell -memory 200MiB"
LEFT, UP = "\x1b[D", "\x1b[A"
FILES = {
    "ask.py": """
        import getpass, os, sys
        print("start", file=sys.stderr)
        secret = getpass.getpass()
        x = len(secret)
        breakpoint()
        print("rest", repr(sys.stdin.read()), *os.get_terminal_size())
        import absent_here
    """,
    "twice.py": """
        import os, sys
        print("attempt")
        if input() == "again":
            sys.exit(3)
    """,
    "rank.py": """
        import os
        print("got", input("which? ") if os.environ["RANK"] == "0" else "nothing")
    """,
    "requirements.txt": "absent-here",
}


@pytest.fixture
def terminal(two_nodes, tmp_path):
    write(tmp_path, FILES)
    with UserTerminal(two_nodes, tmp_path) as terminal:
        yield terminal


def log(running, job_id, *, stderr=False):
    return b"".join(running.cluster.job(job_id).output(stderr=stderr)).decode()


def test_a_program_reads_a_password_a_debugger_and_the_end_of_input(two_nodes, terminal):
    job = terminal.start(f"{RUN} ask.py")
    terminal.until("Password: ")
    terminal.press("hunter22\r")
    terminal.until(r"\(Pdb\) ")
    terminal.press(f"p x+3{LEFT}{LEFT}*5\r")
    terminal.until(r"\b43\s+\(Pdb\) ")
    terminal.press(f"{UP}\x7f4\r")
    terminal.until(r"\b44\s+\(Pdb\) ")
    terminal.resize(40, 120)
    terminal.press("c\r")
    terminal.until(r"c\r\n")
    terminal.press("a\r\x04")
    terminal.until(r"rest 'a\\n' 120 40")
    terminal.until("put `-requirements requirements.txt` before")
    assert terminal.exit_code() == 1
    out, err = log(two_nodes, job), log(two_nodes, job, stderr=True)
    assert out.endswith("(Pdb) p x*5+3\n43\n(Pdb) p x*5+4\n44\n(Pdb) c\na\nrest 'a\\n' 120 40\n"), out
    assert err.startswith("start\nTraceback") and not re.search("[\r\x1b]|hunter", out + err)
    assert (terminal.shown.count(b"Traceback"), terminal.shown.count(b"\r\r")) == (1, 0)


def test_a_run_that_fails_on_a_terminal_is_held_and_entered_from_that_terminal(two_nodes, terminal):
    job = terminal.start(f"{RUN} -keep-on-failure 10m twice.py")
    terminal.until("attempt")
    terminal.press("again\r")
    terminal.until("held")
    assert terminal.exit_code() == 3
    terminal.press(f"orch run -in {job} twice.py\r")
    terminal.until("attempt")
    terminal.press("done\r")
    assert terminal.exit_code() == 0
    terminal.press(f"orch shell {job}\r")
    terminal.until(r"[$#] $")
    terminal.press("exit 7\r")
    assert terminal.exit_code() == 7
    assert log(two_nodes, job) == "attempt\nagain\n"
    two_nodes.cluster.job(job).stop()


def test_ctrl_c_stops_a_run_in_its_debugger(two_nodes, terminal):
    job = terminal.start(f"{RUN} -kill-timeout 1h python -c 'breakpoint(); print(6 * 7)'")
    terminal.until(r"\(Pdb\) ")
    terminal.press("\x03")
    terminal.until(f"Stopped job {job}")
    assert terminal.exit_code() == 130 and "42" not in log(two_nodes, job)


def test_each_attempt_gets_the_terminal_also_after_ctrl_z_and_in_a_repeated_run(terminal):
    terminal.start(f"{RUN} -retries 1 twice.py")
    terminal.until("attempt")
    terminal.press("again\r")
    terminal.until("attempt")
    wait_until(lambda: not terminal.is_restored, "the switch of the mode")
    terminal.press("\x1a")
    terminal.until("Stopped")
    terminal.exit_code()
    terminal.press("fg\r")
    wait_until(lambda: not terminal.is_restored, "the switch of the mode")
    terminal.press("done\r")
    assert (terminal.exit_code(), terminal.shown.count(b"attempt")) == (0, 2)
    terminal.start("orch retry")
    terminal.until("attempt")
    terminal.press("done\r")
    assert terminal.exit_code() == 0


@pytest.mark.parametrize("count", [1, 400_000])
def test_all_output_appears_once(terminal, count):
    terminal.start(f"{RUN} seq {count}")
    while not re.search(rb"\d\r\n<exit 0>$", terminal.shown[-20:]):
        terminal.until(r"(?s).+")
    numbers = terminal.shown.partition(b"Running as job")[2].partition(b"\n")[2].split()[:-2]
    is_whole = numbers == [b"%d" % number for number in range(1, count + 1)]  # pytest would take minutes for a diff
    assert is_whole, len(numbers)


@pytest.mark.parametrize("line", ["{} | cat", "{} 2>err", "echo | {}", "{} & wait"])
def test_a_redirected_or_background_run_has_no_terminal(terminal, line):
    terminal.press(line.format(f"{RUN} sh -c 'cat; [ -t 0 -o -t 1 -o -t 2 ]; echo is=$?'") + "\r")
    assert (terminal.until(r"is=(\d)")[1], terminal.exit_code()) == ("1", 0)


def test_a_run_outlasts_its_terminal_and_then_has_no_input(two_nodes, terminal, tmp_path):
    script = 'echo waits; until [ -e "$NOMAD_TASK_DIR/go" ]; do sleep 0.1; done; echo goes on; wc -l'
    job = two_nodes.cluster.job(terminal.start(f"{RUN} sh -c '{script}'"))
    terminal.until("waits\r")
    wait_until(lambda: not terminal.is_restored, "the switch of the mode")
    terminal.close()
    assert cli(two_nodes, tmp_path, "exec", job.id, "sh", "-c", 'touch "$NOMAD_TASK_DIR/go"', stdin="").returncode in (
        0,
        137,
    )
    job.wait("complete", TIMEOUT)
    assert log(two_nodes, job.id) == "waits\ngoes on\n0\n"


@contextmanager
def forwarder(address):
    """Yields another address of the server, and a function that breaks the connections so far."""
    connections = []

    def pump(source, target):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def accept():
        with suppress(OSError):
            while True:
                pair = listener.accept()[0], socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])))
                connections.extend(pair)
                for ends in (pair, pair[::-1]):
                    Thread(target=pump, args=ends, daemon=True).start()

    def cut():
        for connection in tuple(connections):
            with connection, suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        Thread(target=accept, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}", cut
        finally:
            connections.append(listener)
            cut()


@pytest.fixture
def unreliable(two_nodes):
    with forwarder(two_nodes.address) as made:
        yield made


def test_a_broken_connection_loses_neither_keys_nor_output(unreliable, terminal):
    address, cut = unreliable
    terminal.start(f"ORCH_ADDR={address} {RUN} sh -c 'read a; echo got $a; read b; echo got $a$b'")
    wait_until(lambda: not terminal.is_restored, "the switch of the mode")
    terminal.press("1\r")
    terminal.until("got 1")
    cut()
    terminal.press("2\r")
    terminal.until("got 12")
    assert (terminal.exit_code(), terminal.shown.count(b"got 1\r")) == (0, 1)


def test_a_token_without_exec_gets_the_output_and_a_warning(two_nodes, tmp_path):
    operator = two_nodes.cluster.client
    rules = 'namespace "default" { capabilities = ["submit-job", "read-job", "list-jobs", "read-logs", "read-fs"] }'
    operator.put("/v1/acl/policy/submitter", {"Name": "submitter", "Rules": rules})
    token = operator.put("/v1/acl/token", {"Type": "client", "Policies": ["submitter"]}).data["SecretID"]
    with UserTerminal(two_nodes, tmp_path, token) as terminal:
        terminal.start(f"{RUN} sh -c 'echo is $((6 * 7)); sleep 600'")
        terminal.until("(?s)cannot read this terminal.*is 42")
        terminal.press("\x03")
        assert terminal.exit_code() == 130


def test_rank_0_of_a_gang_reads_the_terminal(terminal):
    terminal.start(f"{RUN} -nodes 2 rank.py")
    terminal.until(r"\[rank 0\] which\? ")
    terminal.press("this\r")
    assert terminal.exit_code() == 0
    assert (terminal.shown.count(b"got this"), terminal.shown.count(b"[rank 1] got nothing")) == (1, 1)


@pytest.mark.parametrize("line", [SHELL, f"{SHELL} -nodes 2", f"{RUN} bash"])
def test_a_shell_edits_lines_and_gets_ctrl_c(two_nodes, terminal, line):
    job = terminal.start(line)
    terminal.until(r"[$#] ")
    terminal.press(f"echo $((6 7)){LEFT * 3}*\r")
    terminal.until(r"42\s")
    terminal.press("sh -c 'echo $0 sleeps; exec sleep 600'\r")
    terminal.until("sh sleeps")
    terminal.press("\x03")
    terminal.until(r"[$#] ")
    terminal.press("echo code $?; sleep 600 &\r")
    terminal.until(r"(?s)code 130.*[$#] ")
    terminal.press("\x04")
    assert terminal.exit_code() == 0
    assert re.search(r"[$#] echo \$\(\(6 \*7\)\)\n42\n", log(two_nodes, job))
    assert two_nodes.cluster.job(job).describe()["TaskGroups"][0]["MaxRunDuration"] == 4 * 3600 * 10**9


def test_a_shell_outlasts_its_terminal_and_is_entered_again(two_nodes, terminal, tmp_path):
    job = terminal.start(SHELL)
    terminal.until(r"[$#] ")
    terminal.press("mark=kept; echo is $mark\r")
    terminal.until("is kept")
    with UserTerminal(two_nodes, tmp_path) as other:
        other.press(f"orch shell {job}\r")
        other.until(r"[$#] $")
        other.press("echo is ${mark:-new}; exit\r")
        other.until("is new")
        assert other.exit_code() == 0
        terminal.close()
        for keys, code in (("~.", 0), ("exit 7\r", 7)):
            other.start(f"orch shell {job}")
            other.until("Back in the shell")
            other.press("echo is $mark\r")
            other.until(r"(?s)is kept.*[$#] ")
            other.press(keys)
            assert int(other.until(PROMPT)[1]) == code and other.is_restored


def test_a_detached_shell_outlasts_the_shells_that_enter_it(two_nodes, tmp_path):
    job = cli(two_nodes, tmp_path, "shell", "-detach", "-memory", "200MiB", stdin="").stdout.strip()
    entered = cli(two_nodes, tmp_path, "shell", "-rank", "0", job, stdin="echo is $((6 * 7)); exit 3\n")
    assert (entered.returncode, entered.stdout) == (3, "is 42\n"), entered.stderr
    wait_until(lambda: two_nodes.cluster.job(job).state()["State"] == "held", "the hold", interval=0.1)
    two_nodes.cluster.job(job).stop()
