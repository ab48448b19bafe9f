"""Which generations the node takes while a task runs, by itself and at the program's declaration."""

import itertools
import mmap
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from orch.common.interfaces import TaskStatus
from orch.core.lifecycle.events import STORE_FAILURE, STORE_RECOVERED
from orch.core.run_data import protocol
from orch.core.run_data.lineage import UNDECLARED
from orch.core.run_data.manifest import PACKED_BYTES
from orch.model.errors import Conflict, Unavailable
from orch.node.run_data.tasks import snapshot
from orch.node.run_data.tasks.capture import Capture
from orch.node.run_data.tasks.snapshot import Snapshot
from orch.node.run_data.tasks.uploader import Uploader
from tests.node.task_hooks.runs import before_each_call
from tests.support.cases import cases
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until

AWAY = Unavailable("the store is away")


class Freezer:
    """The cgroup of a task. Without `holds`, the task runs although it should be paused."""

    def __init__(self, clock):
        self.clock, self.holds, self.pauses, self.is_frozen = clock, True, 0, False
        self.at_thaw = lambda: None

    @contextmanager
    def frozen(self, _seconds):
        began = self.clock.now
        self.clock.now += 0.005
        self.pauses += 1
        self.is_frozen = self.holds
        try:
            yield began
        finally:
            self.is_frozen = False
            self.at_thaw()


@pytest.fixture
def freezer(runs, monkeypatch):
    made = Freezer(runs.clock)
    monkeypatch.setattr("orch.node.run_data.tasks.polls.freezer_of", lambda *_: made)
    return made


def take_round(first, second):
    """Poll both ranks through one round, whose barriers need a thread for each rank."""
    first.poll()
    with ThreadPoolExecutor(1) as pool:
        polled = pool.submit(second.poll)
        try:
            wait_until(lambda: polled.done() or first.poll(), timeout=30)
        finally:
            if not polled.done():
                second.context.cancellation.set()
        polled.result()


def test_a_save_is_stored_after_five_quiet_seconds_and_the_next_after_a_minute(runs):
    task = runs.start()
    task.run(4)
    task.write({"c/model": "1"})
    task.run(4)
    assert runs.saves() == []
    task.run(2)
    assert runs.saves() == [{"c/model": "1"}]
    task.write({"c/model": "2"})
    task.run(55)
    assert len(runs.saves()) == 1
    task.run(200)
    assert runs.saves() == [{"c/model": "1"}, {"c/model": "2"}]
    assert {(part.origin, part.is_final, part.suspicion) for part in runs.parts()} == {("running", False, "")}
    assert task.events == []


def test_a_file_that_is_open_for_writing_delays_the_generation(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    with (task.code / "c/model").open("a"):
        task.run(20)
        assert runs.saves() == []
    task.run(1)
    assert runs.saves() == [{"c/model": "1"}]


@cases("status", exited=TaskStatus(state="exited"), exiting=TaskStatus(state="running", is_exiting=True))
def test_files_that_a_kill_may_have_closed_are_no_running_generation(runs, status):
    task = runs.start()
    runs.driver.status = status
    task.save({"c/model": "half"})
    assert runs.saves() == []


def test_a_save_that_begins_between_the_two_listings_cancels_the_round(runs, monkeypatch):
    task = runs.start()
    task.write({"c/model": "1", "c/optimizer": "1"})
    scans = iter([{}, {}, {"c/model": "2"}])
    before_each_call(monkeypatch, Capture, "scan", lambda: task.write(next(scans, {})))
    task.poll(after=10)
    assert runs.saves() == []
    task.save({"c/optimizer": "2"})
    assert runs.saves() == [{"c/model": "2", "c/optimizer": "2"}]


def test_a_program_that_overwrites_a_file_during_its_upload_gets_copies_from_then_on(runs, monkeypatch):
    task = runs.start()
    monkeypatch.setattr(snapshot, "COPIED_BYTES", 0)
    steps = iter("23")
    before_each_call(monkeypatch, Uploader, "commit", lambda: task.write({"c/model": next(steps)}))
    task.save({"c/model": "1"})
    assert (runs.saves(), task.events) == ([], [])
    task.poll(after=10)
    assert runs.saves() == [{"c/model": "2"}]


def test_only_the_first_forced_generation_in_a_row_counts_as_cut_off(runs):
    task = runs.start()
    task.save({"c/step-1": "complete"})
    for step in "23":
        runs.clock.now += 70
        task.write({"c/settings": step})
        task.poll()
        runs.clock.now += 300
        task.write({f"c/step-{step}": "x"})
        with (task.code / f"c/step-{step}").open("a"):
            task.poll()
    assert [part.suspicion for part in runs.parts()] == ["", "c/step-2 is incomplete", ""]
    assert [part.is_torn for part in runs.parts()] == [False, True, False]


@pytest.mark.parametrize("is_flushed", [False, True])
def test_a_mapped_file_is_read_again_until_its_content_stays_the_same(runs, freezer, is_flushed):
    """A write changes the file's times only if the page was clean, and the kernel may clean it at any moment."""

    def write_once():
        freezer.at_thaw = lambda: None
        if is_flushed:
            table.flush()
        table[0] = ord("2")

    task = runs.start()
    task.write({"c/table": "0"})
    with (task.code / "c/table").open("r+b") as file, mmap.mmap(file.fileno(), 0) as table:
        table[0] = ord("1")
        task.poll()
        freezer.at_thaw = write_once
        for _ in range(5):
            task.poll(after=61)
    assert (runs.saves(), freezer.pauses) == ([{"c/table": "1"}, {"c/table": "2"}], 3)


def test_a_task_without_writers_is_not_paused(runs, freezer):
    task = runs.start()
    task.poll()
    task.save({"c/model": "1"})
    assert (len(runs.saves()), freezer.pauses) == (1, 0)


def test_files_from_a_pause_that_did_not_hold_are_not_stored(runs, freezer):
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        freezer.holds = False
        task.poll(after=61)
        assert (runs.saves(), freezer.pauses) == ([], 1)
        freezer.holds = True
        task.poll(after=1)
    assert (runs.saves(), freezer.pauses) == ([{"c/db": "1"}], 2)


def test_a_database_waits_until_the_task_has_earned_its_pause(runs, freezer, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.pacing.PauseBudget.expected", lambda *_: 1.0)
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        task.poll(after=149)
        assert runs.saves() == []
        task.poll(after=2)
    assert (runs.saves(), freezer.pauses) == ([{"c/db": "1"}], 1)


def test_a_database_that_never_holds_still_keeps_its_last_version_and_blocks_no_other_file(runs, monkeypatch):
    task = runs.start()
    task.save({"c/db": "old", "c/db-journal": "undo", "c/deleted": "1"})
    (task.code / "c/deleted").unlink()
    monkeypatch.setattr(Snapshot, "matches_copy", lambda *_: False)
    (task.code / "c/db-journal").unlink()
    task.write({"c/db": "new", "c/model": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        task.poll(after=61)
        task.poll()
        assert len(runs.saves()) == 1
        task.poll()
    assert runs.saves()[1] == {"c/db": "old", "c/db-journal": "undo", "c/model": "1"}
    assert runs.parts()[1].uncaptured.startswith("c/db kept changing")
    task.poll(after=61)
    assert (runs.saves()[2], runs.parts()[2].uncaptured) == ({"c/db": "new", "c/model": "1"}, "")
    assert [event.type for event in task.events] == [STORE_FAILURE, STORE_RECOVERED]


@cases("is_declared, seconds", declaration=(True, 61), five_minutes_of_waiting=(False, 300))
def test_a_database_is_copied_without_its_pause_after(runs, freezer, monkeypatch, is_declared, seconds):
    monkeypatch.setattr("orch.core.run_data.pacing.PauseBudget.expected", lambda *_: 2.2)
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        if is_declared:
            task.declare()
        task.poll(after=seconds)
    assert (runs.saves(), freezer.pauses) == ([{"c/db": "1"}], 0)


def test_a_declared_save_with_an_open_database_is_taken_in_a_pause(runs, freezer):
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        task.declare()
        task.poll(after=10)
    assert (runs.saves(), freezer.pauses) == ([{"c/db": "1"}], 1)


def test_after_a_missed_round_one_pause_copies_all_new_files(runs, freezer, monkeypatch):
    task = runs.start()
    task.poll()
    writes = iter([{"c/model": "2"}])
    before_each_call(monkeypatch, Snapshot, "hold", lambda: task.write(next(writes, {})))
    task.save({"c/model": "1"})
    assert (runs.saves(), freezer.pauses) == ([], 0)
    freezer.at_thaw = lambda: task.write({"c/model": "3"})
    task.poll(after=10)
    task.poll(after=61)
    assert (runs.saves(), freezer.pauses) == ([{"c/model": "2"}, {"c/model": "3"}], 1)


def test_a_database_that_changes_between_the_two_listings_is_not_stored(runs, monkeypatch):
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        scans = iter([{}, {}, {"c/db": "2"}])
        before_each_call(monkeypatch, Capture, "scan", lambda: task.write(next(scans, {})))
        task.poll(after=61)
        assert runs.saves() == []
        task.poll()
    assert runs.saves() == [{"c/db": "2"}]


def test_a_pause_does_not_last_while_a_rank_waits_at_a_barrier(runs, freezer):
    task, _ = runs.start_gang()
    task.write({"c/db": "1"})
    asked_in_pause = []

    def never_pass_the_second_barrier(method):
        if freezer.is_frozen:
            asked_in_pause.append(method)
            runs.clock.now += 1
        assert len(asked_in_pause) < 3
        return protocol.CutOrder(number=1, stage=protocol.Stage.JOINED)

    with (task.code / "c/db").open("a"):
        task.poll()
        runs.before_request = never_pass_the_second_barrier
        task.poll(after=61)
    assert (asked_in_pause, freezer.is_frozen) == ([protocol.CUT], False)


@cases("stage", first=protocol.Stage.JOINED, second=protocol.Stage.LISTED, third=protocol.Stage.CONFIRMED)
def test_a_rank_stores_nothing_if_the_round_is_cancelled_at_its_barrier(runs, stage):
    task, _ = runs.start_gang()
    passed = [protocol.CutOrder(number=1, stage=protocol.Stage(number)) for number in range(4)]
    passed[stage] = protocol.CutOrder()
    runs.before_request = lambda method: passed.pop(0) if method is protocol.CUT else None
    task.save({"c/model": "1"})
    assert runs.saves() == []


def test_a_rank_that_has_not_declared_takes_no_part_in_a_declared_round(runs):
    task, _ = runs.start_gang()
    order = protocol.CutOrder(number=1, stage=protocol.Stage.CONFIRMED, is_declared=True)
    runs.before_request = lambda method: order if method is protocol.CUT else None
    task.save({"c/model": "1"})
    assert runs.saves() == []


def test_the_next_agent_ends_the_problem_of_the_earlier_agent(runs):
    task = runs.start()
    runs.fail_requests(AWAY)
    task.save({"c/model": "1"})
    task.restart_agent(is_running=True)
    runs.fail_requests(AWAY, 0)
    task.poll()
    assert [event.type for event in task.events] == [STORE_FAILURE, STORE_RECOVERED]


def test_an_outage_degrades_the_task_until_a_later_generation_is_stored(runs):
    task = runs.start()
    runs.fail_requests(AWAY, 100)
    task.write({"c/model": "1"})
    task.run(70)
    assert (runs.saves(), task.messages()) == ([], ["Cannot store the checkpoint and outputs: the store is away"])
    task.run(40)
    assert runs.saves() == []  # a failure begins a new interval
    task.run(30)
    assert runs.saves() == [{"c/model": "1"}]
    assert [event.type for event in task.events] == [STORE_FAILURE, STORE_RECOVERED]


def test_an_outage_is_no_problem_of_a_rank_without_changes(runs):
    task, _ = runs.start_gang()
    runs.fail_requests(AWAY)
    task.poll()
    assert task.events == []
    task.save({"c/model": "1"})
    assert [event.type for event in task.events] == [STORE_FAILURE]


def test_a_gang_stores_the_parts_of_all_ranks_under_one_number(runs):
    first, second = runs.start_gang()
    second.write({"c/shard": "1"})
    runs.clock.now += 10
    take_round(first, second)
    with runs.remote() as remote:
        (generation,) = remote.describe().generations
    assert [runs.files_of(runs.manifest(record).entries) for record in generation] == [{}, {"c/shard": "1"}]


def test_a_round_repeats_the_part_of_a_rank_that_has_exited(runs):
    first, second = runs.start_gang()
    first.write({"c/first": "1"})
    first.exit()
    second.save({"c/second": "1"})
    with runs.remote() as remote:
        (generation,) = remote.describe().generations
    assert [(record.part.rank, record.part.is_final) for record in generation] == [(0, True), (1, False)]


def test_the_user_learns_after_ten_minutes_which_rank_is_not_ready(runs):
    task, _ = runs.start_gang()
    task.save({"c/model": "1"})
    task.poll(after=599)
    assert task.events == []
    task.poll(after=2)
    assert task.messages() == ["Storing the checkpoint and outputs is overdue: rank 1 is not ready"]


def write_without_a_pause(runs, task, seconds):
    """The next poll comes so long after the first, and finds a new write as each earlier poll did."""
    for step in range(6):
        task.write({"c/model": str(step), "c/train.log": "line\n" * (step + 1)})
        task.poll()
        runs.clock.now += 15
    runs.clock.now += seconds - 90
    task.write({"c/model": "last", "c/status": "1"})
    assert runs.saves() == []


@cases(
    "seconds, written, stored",
    overwritten_file=(90, {"c/status": "2"}, None),
    new_file=(90, {"c/next": "1"}, ["c/model", "c/next", "c/status", "c/train.log"]),
    overwritten_file_in_a_forced_round=(300, {"c/status": "2"}, ["c/model", "c/train.log"]),
    longer_log_in_a_forced_round=(300, {"c/train.log": "line\n" * 9}, ["c/model", "c/status", "c/train.log"]),
)
def test_a_program_that_never_pauses_has_between_the_listings_a(runs, monkeypatch, seconds, written, stored):
    task = runs.start()
    write_without_a_pause(runs, task, seconds)
    scans = iter([{}, {}, written])
    before_each_call(monkeypatch, Capture, "scan", lambda: task.write(next(scans, {})))
    task.poll()
    assert [sorted(files) for files in runs.saves()] == ([stored] if stored else [])


def test_a_program_that_never_pauses_is_paused(runs, freezer):
    task = runs.start()
    write_without_a_pause(runs, task, 90)
    task.poll()
    assert (len(runs.saves()), freezer.pauses) == (1, 1)


def test_a_forced_round_goes_without_a_file_that_changes_before_its_copy(runs, monkeypatch):
    task = runs.start()
    write_without_a_pause(runs, task, 300)
    writes = iter([{"c/status": "2"}])
    before_each_call(monkeypatch, Snapshot, "hold", lambda: task.write(next(writes, {})))
    task.poll()
    assert [sorted(files) for files in runs.saves()] == [["c/model", "c/train.log"]]


def test_a_log_that_grows_during_the_round_is_stored_up_to_its_listed_size(runs, monkeypatch):
    task = runs.start()
    before_each_call(monkeypatch, Snapshot, "hold", lambda: task.write({"c/train.log": "1\n2\n"}))
    task.save({"c/train.log": "1\n"})
    assert runs.saves() == [{"c/train.log": "1\n"}]


def test_a_pause_copies_only_the_database_and_holds_the_other_files_open(runs, freezer, monkeypatch):
    task, frozen_at_copy = runs.start(), []
    before_each_call(monkeypatch, Snapshot, "copy", lambda: frozen_at_copy.append(freezer.is_frozen))
    task.write({"c/db": "1", "c/model": "1"})
    freezer.at_thaw = (task.code / "c/model").unlink
    with (task.code / "c/db").open("a"):
        task.poll()
        task.poll(after=61)
    assert (runs.saves(), frozen_at_copy) == ([{"c/db": "1", "c/model": "1"}], [True, False])


def test_after_two_missed_rounds_the_next_waits_for_its_pause(runs, freezer, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.pacing.PauseBudget.expected", lambda *_: 1.0)
    task = runs.start()
    task.poll()
    writes = [{"c/model": "3"}, {"c/model": "2"}]
    before_each_call(monkeypatch, Snapshot, "hold", lambda: task.write(writes.pop() if writes else {}))
    task.save({"c/model": "1"})
    task.poll(after=10)
    task.poll(after=10)
    assert (writes, runs.saves()) == ([], [])
    task.poll(after=70)
    assert (runs.saves(), freezer.pauses) == ([{"c/model": "3"}], 1)


def test_copies_that_have_filled_the_disk_are_not_made_again(runs, monkeypatch):
    def fail():
        raise OSError("the disk is full")

    monkeypatch.setattr(snapshot, "COPIED_BYTES", 0)
    task = runs.start()
    writes = iter([{"c/model": "2"}])
    before_each_call(monkeypatch, Uploader, "commit", lambda: task.write(next(writes, {})))
    before_each_call(monkeypatch, Snapshot, "copy", fail)
    task.save({"c/model": "1"})
    task.poll(after=10)
    assert task.messages() == ["Cannot store the checkpoint and outputs: the disk is full"]
    task.poll(after=61)
    assert runs.saves() == [{"c/model": "2"}]


def test_only_changed_files_are_read(runs, monkeypatch):
    task = runs.start(upload={"c/base": "1" * PACKED_BYTES})
    task.save({"c/restored": "1"})
    (task,) = runs.replace(task)
    reads = calls_of(monkeypatch, Snapshot, "reading")
    for name in ("c/first", "c/second"):
        task.save({name: "1"})
        assert {path for _, path in reads} == {f"local/code/{name}".encode()}
        reads.clear()


def test_scans_use_a_fiftieth_of_a_core(runs):
    task = runs.start()
    runs.clock.thread_time = itertools.count(step=2).__next__
    for _ in range(2):
        task.poll()
        assert task.timers.pending[task.context.timer("run data")][0] - runs.clock.now == pytest.approx(100)


@cases("is_declared, shortest, longest", generation=(False, 0, 1), declared_save=(True, 60, 66))
def test_how_long_an_outage_delays_the_exit_during_the_upload_of_a(runs, is_declared, shortest, longest):
    def exit_and_fail(_):
        task.context.cancellation.set()
        raise AWAY

    task = runs.start()
    task.write({"c/model": "1"})
    if is_declared:
        task.declare()
    runs.before_request = exit_and_fail
    began = runs.clock.now + 10
    task.poll(after=10)
    assert shortest <= runs.clock.now - began < longest
    assert bool(task.events) == is_declared


def test_a_rejection_is_reported_even_by_a_rank_without_changes(runs):
    task, _ = runs.start_gang()
    runs.fail_requests(Conflict("a later attempt has taken over"))
    task.poll()
    assert [event.type for event in task.events] == [STORE_FAILURE]


@pytest.mark.parametrize("end", ["exit", "closing agent"])
def test_a_rank_leaves_a_barrier_at_the(runs, end):
    task, _ = runs.start_gang()
    orders = [protocol.CutOrder(number=1)] * 2

    def respond(_):
        if end == "exit":
            task.context.cancellation.set()
        else:
            task.shared.closing.is_set = lambda: True
        return orders.pop()

    runs.before_request = respond
    task.save({"c/model": "1"})
    assert (orders, runs.saves()) == ([], [])


# --- declared saves --------------------------------------------------------------------------------------------------


@cases("mode, at_commit", plain=("captured", {"1": "ok"}), waiting=("stored", {}))
def test_a_declared_save_is_stored_at_once_and_only_a_waiting_program_waits_for_the_commit(runs, mode, at_commit):
    task = runs.start()
    assert task.context.hook_env == {
        "ORCH_CHECKPOINT_DIR": "${NOMAD_TASK_DIR}/code/c",
        "ORCH_SAVE_COMPLETE": "${NOMAD_SECRETS_DIR}/saves/save-complete.sh",
    }
    task.save({"c/model": "1"})
    task.write({"c/model": "2"})
    task.declare(mode=mode)
    seen = []
    runs.before_request = lambda method: seen.append(task.answers()) if method is protocol.COMMIT else None
    task.poll()
    assert (seen, task.answers()) == ([at_commit], {"1": "ok"})
    assert (runs.saves()[-1], runs.parts()[-1].origin) == ({"c/model": "2"}, "declared")


def test_a_large_file_may_be_overwritten_as_soon_as_its_declaration_is_answered(runs, monkeypatch):
    task = runs.start()
    task.write({"c/model": "1" * PACKED_BYTES})
    task.declare()
    before_each_call(monkeypatch, Uploader, "commit", lambda: task.write({"c/model": "2"}))
    task.poll()
    assert runs.saves() == [{"c/model": "1" * PACKED_BYTES}]


def test_a_declared_save_goes_without_a_file_that_changes_during_the_capture(runs, monkeypatch):
    task = runs.start()
    task.write({"c/model": "1", "c/status": "1"})
    task.declare()
    writes = iter([{"c/status": "2"}])
    before_each_call(monkeypatch, Snapshot, "hold", lambda: task.write(next(writes, {})))
    task.poll()
    assert (runs.saves(), task.answers()) == ([{"c/model": "1"}], {"1": "ok"})
    assert runs.parts()[0].uncaptured.startswith("c/status kept changing")


def test_the_user_learns_of_a_declared_save_that_was_overwritten_before_its_upload(runs, monkeypatch):
    monkeypatch.setattr(snapshot, "COPIED_BYTES", 0)
    task = runs.start()
    task.write({"c/model": "1"})
    task.declare()
    before_each_call(monkeypatch, Uploader, "commit", lambda: task.write({"c/model": "2"}))
    task.poll()
    assert (runs.saves(), "A declared save is not stored: c/model changed" in task.stderr()) == ([], True)


def test_after_a_declaration_the_node_steps_in_only_after_ten_minutes_and_distrusts_those_files(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    task.declare()
    task.poll()
    task.write({"c/model": "2"})
    task.poll(after=599)
    assert len(runs.parts()) == 1
    task.poll(after=2)
    assert [(part.origin, part.is_torn) for part in runs.parts()] == [("declared", False), ("running", True)]


def test_a_save_waits_for_the_declarations_of_all_local_processes(runs):
    task = runs.start()
    task.write({"c/0": "1"})
    task.declare("1", processes=2)
    task.poll(after=61)
    assert (runs.saves(), task.answers(), task.context.transfer_steps > 0) == ([], {}, True)
    task.write({"c/1": "1"})
    task.declare("2", processes=2)
    task.poll()
    assert (runs.saves(), task.answers()) == ([{"c/0": "1", "c/1": "1"}], {"1": "ok", "2": "ok"})


def test_a_request_that_is_withdrawn_during_the_capture_declares_nothing(runs, monkeypatch):
    task = runs.start()
    task.write({"c/model": "1"})
    task.declare()
    before_each_call(monkeypatch, Capture, "hold", (task.requests / "1.request").unlink)
    task.poll()
    assert runs.saves() == []


@cases(
    "written, answer",
    save=({"c/model": "half"}, "skipped c/model has changed since the stop signal"),
    log=({"c/train.log": "stopping"}, "ok"),
)
def test_a_declaration_from_before_the_stop_signal_does_not_cover_a_later_change_of_a(runs, written, answer):
    task = runs.start()
    task.write({"c/model": "whole"})
    task.declare()
    task.hook.stopping(30)
    task.write(written)
    task.poll()
    assert (task.answers(), len(runs.saves())) == ({"1": answer}, int(answer == "ok"))


def test_a_declared_save_outlasts_an_outage_that_an_ordinary_generation_would_not(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    task.declare()
    runs.fail_requests(AWAY, 200)
    task.poll()
    assert [part.origin for part in runs.parts()] == ["declared"]


def test_in_an_outage_an_upload_gives_way_to_the_next_declaration(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    task.declare("1")

    def declare_and_fail(_):
        task.declare("2")
        raise AWAY

    runs.before_request = declare_and_fail
    began = runs.clock.now
    task.poll()
    assert 5 < runs.clock.now - began < 10


def test_a_waiting_program_learns_that_its_save_exceeds_the_limit(runs):
    runs.limit(1000)
    task = runs.start()
    task.write({"c/model": "x" * 5000})
    task.declare(mode="stored")
    task.poll()
    assert task.answers()["1"].startswith("skipped") and "max_stored_bytes" in task.answers()["1"]


def test_a_waiting_rank_is_answered_when_all_ranks_have_stored_their_parts(runs):
    ranks = runs.start_gang()
    for rank, task in enumerate(ranks):
        task.write({f"c/{rank}": "1"})
        task.declare(mode="stored")
    take_round(*ranks)
    for task in ranks:
        task.poll()
    assert [task.answers() for task in ranks] == [{"1": "ok"}] * 2
    assert [part.origin for part in runs.parts()] == ["declared"] * 2


def test_a_restart_forgets_the_requests_of_the_earlier_start(runs):
    task = runs.start()
    task.declare()
    task.exit(1)
    task.start()
    assert [path.name for path in task.requests.iterdir()] == ["save-complete.sh"]


@cases("step", before_its_copy="copy", after_its_copy="matches_copy")
def test_a_declared_save_goes_at_once_without_a_database_that_changes(runs, monkeypatch, step):
    task = runs.start()
    task.write({"c/db": "1", "c/model": "1"})
    writes = iter([{"c/db": "2"}])
    before_each_call(monkeypatch, Snapshot, step, lambda: task.write(next(writes, {})))
    with (task.code / "c/db").open("a"):
        task.declare()
        task.poll()
    assert (runs.saves(), task.answers()) == ([{"c/model": "1"}], {"1": "ok"})


def test_a_database_that_changes_after_the_stop_signal_overtakes_no_declaration(runs):
    task = runs.start()
    task.write({"c/db": "1"})
    with (task.code / "c/db").open("a"):
        task.poll()
        task.poll(after=61)
        task.declare()
        task.hook.stopping(30)
        task.write({"c/db": "2"})
        task.poll()
    assert (task.answers(), runs.saves()[-1]) == ({"1": "ok"}, {"c/db": "2"})


def test_a_declaration_ends_a_suspicion_and_later_attempts_know_that_the_program_declares(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    task.exit(1)
    task.start().declare()
    task.poll()
    (task,) = runs.replace(task)
    task.write({"c/model": "2"})
    task.exit(1)
    assert [(part.origin, part.suspicion) for part in runs.parts()[1:]] == [("declared", ""), ("failure", UNDECLARED)]
