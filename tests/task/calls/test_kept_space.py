"""The retry of a call whose process outlives calls, with a real worker."""

import pytest

from tests.support.cases import cases
from tests.support.projects import write
from tests.support.wait import wait_until
from tests.task.small_functions import counted, function

FAILS_ONCE = "number != 1 or count('attempts') == 2 or fail()"


def test_the_retry_starts_without_the_files_of_the_failed_attempt(bench):
    write(bench.code, {"uploaded": "0"})
    writes = "[open(name, 'a').write('1') for name in (f'rows-{number}', *['uploaded'] * number)]"
    call = function(f"{writes}, os.mkdir(f'../{{number}}'), {FAILS_ONCE}")
    assert bench.start_calls(call, 2, reuse=True, retries=1).finish() == 0
    assert [(bench.code / name).read_text() for name in ("rows-0", "rows-1", "uploaded")] == ["1", "1", "01"]


def test_the_retry_of_a_kept_worker_starts_over_with_the_same_arguments(bench):
    bench.start_kept(function(f"open(f'rows-{{number}}', 'a').write('1') and ({FAILS_ONCE}) and number"), retries=1)
    calls = [bench.submit(2), bench.submit(1)]
    wait_until(lambda: len(bench.outcomes) == 2)
    assert list(map(bench.value, calls)) == [2, 1]
    assert [(bench.code / name).read_text() for name in ("rows-1", "rows-2")] == ["1", "1"]


@cases(
    "effect, setups",
    nothing=("None", 1),
    a_cache=("os.makedirs('.cache', exist_ok=True)", 1),
    a_file_of_an_earlier_call=("open('log', 'a').write('1')", 1),
    a_file_of_its_own=("open(str(number), 'w').close()", 2),
)
def test_the_processes_that_a_retry_needs_after_an_attempt_wrote(bench, effect, setups):
    call = function(f"number and ({effect}), open('log', 'a').close(), {FAILS_ONCE}", takes_state=True)
    assert bench.start_calls(call, 2, setup=function("count('setups')"), reuse=True, retries=1).finish() == 0
    assert counted(bench, "setups") == setups


@pytest.mark.parametrize("is_uploaded", [False, True])
@pytest.mark.parametrize("flush", ["None", "log.flush()"])
def test_what_earlier_calls_have_buffered_is_kept(bench, is_uploaded, flush):
    write(bench.code, {"log": ""} if is_uploaded else {})
    opens = "'log' in globals() or globals().update(log=open('log', 'a'))"
    call = function(f"{opens}, {flush} if number else log.write('0'), open(str(number), 'x').close(), {FAILS_ONCE}")
    assert bench.start_calls(call, 2, reuse=True, retries=1).finish() == 0
    assert (bench.code / "log").read_text() == "0"


def test_the_exit_of_the_old_process_saves_and_cleans_up_for_earlier_calls(bench):
    first = "open('lock', 'w').close(), atexit.register(os.rename, 'lock', 'saved')"
    call = function(f"open('rows', 'a').write('1') if number else ({first}), {FAILS_ONCE}")
    assert bench.start_calls(call, 2, reuse=True, retries=1).finish() == 0
    assert {path.name: path.read_text() for path in bench.code.iterdir()} == {"rows": "1", "saved": ""}


def test_a_file_into_which_the_attempt_moved_earlier_results_stays(bench):
    moves = "os.path.exists('0') and os.rename('0', 'all')"
    call = function(f"({moves}) if number else open('0', 'w').write('0'), {FAILS_ONCE}")
    assert bench.start_calls(call, 2, reuse=True, retries=1).finish() == 0
    assert (bench.code / "all").read_text() == "0"


def test_a_worker_without_retries_watches_no_files(bench):
    bench.rejected = {"describe"}
    assert bench.start_calls(function("number"), 2, reuse=True).finish() == 0
