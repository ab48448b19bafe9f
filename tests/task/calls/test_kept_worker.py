"""The rules of a kept worker, each with a real worker."""

import hashlib
import os
import pickle
import signal
from base64 import b64decode
from pathlib import Path

from orch.task.calls import heads
from tests.support.wait import wait_until
from tests.task.small_functions import counted, function


def result(bench, argument, **options):
    call = bench.submit(argument, **options)
    wait_until(lambda: call in bench.outcomes)
    return bench.value(call)


def printed(bench):
    """The output of each reported call."""
    return [exchange["Output"] for exchange in bench.exchanges if exchange.get("Outcomes")]


def test_calls_share_a_set_up_a_process_and_a_connection(bench):
    bench.start_kept(function("os.getpid(), number"), setup=function("count('setups') and None"))
    values = [result(bench, argument) for argument in ("a long argument", 2)]
    assert values == [(values[0][0], "a long argument"), (values[0][0], 2)]
    bench.dismiss()
    assert (bench.finish(), counted(bench, "setups")) == (0, 1)
    assert bench.connections == 1 + sum("OnlyAsks" in exchange for exchange in bench.exchanges)
    assert all(exchange["Wait"] > 0 for exchange in bench.exchanges)


def test_each_outcome_has_the_end_of_its_own_output_and_the_log_has_all(bench):
    bench.start_kept(function("os.write(1, b'o' * number) and os.write(2, b'e')"))
    for size in (40_000, 0, 2):
        result(bench, size)
    bench.dismiss()
    bench.finish()
    first, second, third = printed(bench)
    assert (first["StdoutSize"], len(b64decode(first["Stdout"])), second) == (40_000, 32 << 10, None)
    assert third == {"Stdout": "b28=", "StdoutSize": 2, "Stderr": "ZQ==", "StderrSize": 1}
    assert (bench.stdout, bench.stderr) == ("o" * 40_002, "ee")


def test_a_running_call_sends_its_output_and_can_be_cancelled(bench):
    bench.start_kept(function("number or os.write(1, b'hi') and forever()"))
    call = bench.submit(0)
    wait_until(lambda: any(exchange.get("OnlyAsks") and exchange["Output"] for exchange in bench.exchanges))
    bench.cancel(call)
    assert result(bench, 5) == 5


def test_a_process_that_dies_between_calls_fails_no_call(bench):
    bench.start_kept(function("os.getpid()"))
    pid = result(bench, 0)
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not Path(f"/proc/{pid}").exists())
    assert isinstance(result(bench, 0), int)


def test_damaged_arguments_fail_only_their_call(bench):
    bench.start_kept(function("number"))
    assert "the arguments cannot be read" in result(bench, None, head=heads.inline(b"a") + b"b")
    assert result(bench, 1) == 1


def test_a_waiting_worker_exits_at_a_stop(bench):
    bench.start_kept(function("number"))
    result(bench, 1)
    bench.process.send_signal(signal.SIGINT)
    assert bench.finish() == 128 + signal.SIGINT


def test_an_output_that_outgrows_its_pipe_does_not_block_the_call_and_keeps_its_end(bench):
    bench.prelude = "os.dup2(os.open(os.devnull, os.O_WRONLY), 1)"
    bench.start_kept(function("print('o' * number + 'end')"))
    result(bench, 300_000)
    [output] = printed(bench)
    assert (output["StdoutSize"], b64decode(output["Stdout"])[-5:]) == (300_004, b"oend\n")


def test_a_cancelled_call_gets_the_runs_signal(bench):
    save = "signal.signal(signal.SIGUSR1, lambda *_: count('saves') and os._exit(0))"
    bench.prelude = "from orch_task.calls import kept_worker; kept_worker.CHECK_SECONDS = 0"
    bench.start_kept(function(f"[{save}, forever()]"), stop=("SIGUSR1", 60))
    call = bench.submit(0)
    bench.await_file("started")
    bench.cancel(call)
    bench.dismiss()
    assert (bench.finish(), counted(bench, "saves")) == (0, 1)


def test_large_arguments_come_from_their_blob_and_a_lost_blob_fails_only_its_call(bench):
    data = pickle.dumps(((7,), {}))
    bench.prelude = f"""
from orch_task import node_api
def get(name):
    if name == "lost":
        return None
    return {data!r}
node_api.find = get
"""
    bench.start_kept(function("number"))
    assert (
        result(bench, None, head=heads.in_parts([("lost", data)]))
        == "the arguments cannot be read: blob lost is not stored\n"
    )
    assert result(bench, None, head=heads.in_parts([("arguments", data)])) == 7


def test_a_log_that_cannot_be_written_fails_no_call(bench):
    bench.prelude = "os.dup2(os.open('/dev/full', os.O_WRONLY), 1)"
    bench.start_kept(function("os.write(1, b'hi')"))
    assert (result(bench, 0), printed(bench)) == (2, [{"Stdout": "aGk=", "StdoutSize": 2}])


def test_the_worker_holds_one_part_of_large_arguments_at_a_time_and_keeps_no_file(bench):
    part = bytes(1 << 20)
    data = pickle.dumps(((part * 64,), {}))
    (bench.shared / "data").write_bytes(data)
    bench.prelude = f"""
import tracemalloc
from orch_task import node_api
def get(name):
    with open({str(bench.shared / "data")!r}, "rb") as file:
        return os.pread(file.fileno(), {len(part)}, int(name) * {len(part)})
node_api.find = get
tracemalloc.start()
import atexit; atexit.register(lambda pid=os.getpid(): pid == os.getpid() and print(tracemalloc.get_traced_memory()[1]))
"""
    bench.start_kept(function("len(number)"))
    head = heads.stored(hashlib.sha256(data).hexdigest(), " ".join(map(str, range(65))))
    assert result(bench, None, head=head) == 64 * len(part)
    bench.dismiss()
    assert bench.finish() == 0 and int(bench.stdout) < 16 * len(part)
    assert (bench.local / "lib/orch_calls/arguments").stat().st_size == 0
