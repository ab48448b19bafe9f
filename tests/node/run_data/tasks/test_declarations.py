"""How a program's requests are read and answered, and how long each kind of request may wait."""

import os
import subprocess
import threading

import pytest

import orch
from orch.core.run_data.pacing import Timing
from orch.core.run_data.protocol import CutOrder
from orch.model.errors import BadRequest, Unavailable
from orch.model.run_data.stored import Part
from orch.node.fs.confined import Confined
from orch.node.run_data.tasks.declarations import DIRECTORY, SCRIPT, VARIABLE, Declaration, Declarations, Declarer
from tests.node.run_data.clock import Clock
from tests.support.cases import cases
from tests.support.wait import wait_until

AWAITS_RANK_1 = CutOrder(is_declared=True, awaited_rank=1)
RANK_1_IS_LATE = "rank 1 has not declared it, or is still storing an earlier save"


@pytest.fixture
def declarations(tmp_path, monkeypatch):
    made = Declarations(Confined(tmp_path, follow=False))
    made.prepare()
    monkeypatch.setenv(VARIABLE, str(tmp_path / DIRECTORY / SCRIPT))
    return made


def test_python_raises_only_if_it_waits(declarations, capfd):
    def reject():
        wait_until(lambda: declarations.pending().requests)
        declarations.reject("no\nroom")

    threading.Thread(target=reject).start()
    with pytest.raises(OSError, match=r"^this save is not stored: no room$"):
        orch.save_complete(wait=True)
    threading.Thread(target=reject).start()
    orch.save_complete()
    assert capfd.readouterr().err == "orch: this save is not stored: no room\n"


def test_a_signal_that_ends_the_script_raises_only_if_python_waits(tmp_path, monkeypatch, capfd):
    (tmp_path / "script").write_text("kill $$")
    monkeypatch.setenv(VARIABLE, str(tmp_path / "script"))
    orch.save_complete()
    assert capfd.readouterr().err == "orch: the declaration of a save was interrupted\n"
    with pytest.raises(OSError, match="was interrupted"):
        orch.save_complete(wait=True)


def test_a_program_continues_without_an_agent_and_outside_a_task(declarations, tmp_path, monkeypatch):
    (tmp_path / "sleep").symlink_to("/bin/true")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    done = subprocess.run(["sh", os.environ[VARIABLE]], capture_output=True, text=True, check=True)
    assert ("agent does not respond" in done.stderr, declarations.pending().requests) == (True, ())
    monkeypatch.delenv(VARIABLE)
    orch.save_complete(wait=True)


@pytest.mark.parametrize("content", [b"", b"stored", b"stored x", b"\xff 1 1", b"stored " + b"9" * 100, None])
def test_a_malformed_request_is_no_request(declarations, tmp_path, content):
    path = tmp_path / DIRECTORY / "1.request"
    path.symlink_to("/etc/hostname") if content is None else path.write_bytes(content)
    assert not declarations.beat()


class Program:
    """The processes of one task, and the node's `Declarer` for that task."""

    def __init__(self, directory, declarations, clock):
        self.directory, self.clock, self.said = directory, clock, []
        self.declarer = Declarer(declarations, Timing(), self.said.append)

    def declare(self, *modes, processes=2):
        """Each request is named by its mode."""
        for mode in modes:
            (self.directory / f"{mode}.request").write_text(f"{mode} {processes}\n")
        assert self.declarer.look()

    def poll(self, order, after=0):
        self.clock.now += after
        self.declarer.look()
        self.declarer.follow(order)
        return self.answers()

    def answers(self):
        return {path.stem: path.read_text().strip() for path in self.directory.glob("*.answer")}


@pytest.fixture
def program(declarations, tmp_path, monkeypatch):
    return Program(tmp_path / DIRECTORY, declarations, Clock(monkeypatch))


def test_any_user_can_run_the_script_and_add_a_request(program):
    assert [path.stat().st_mode & 0o777 for path in (program.directory, program.directory / SCRIPT)] == [0o777, 0o755]


def test_pending_requests_are_the_unanswered_ones_and_the_largest_count_is_expected(program, declarations):
    for name, text in {"1.request": "stored 3", "2.request": "captured 2", "3.request": "stored 9"}.items():
        (program.directory / name).write_text(text)
    (program.directory / "4.draft").write_text("stored 1")
    declarations.answer(("3",), "ok")
    declarations.answer(("3", "withdrawn"), "skipped", "too late")
    assert declarations.pending() == Declaration(("1", "2"), waiting=("1",), expected=3)
    assert program.answers() == {"3": "ok"}


def test_the_beat_changes_only_while_a_program_waits(program, declarations):
    beat = program.directory / "beat"
    assert (declarations.beat(), beat.exists()) == (False, False)
    program.declare("stored")
    assert declarations.beat()
    first = beat.read_text()
    wait_until(lambda: declarations.beat() and beat.read_text() != first, timeout=10)


def test_a_damaged_directory_raises_nothing(declarations, tmp_path):
    (tmp_path / "secrets").rename(tmp_path / "moved")
    (tmp_path / "secrets").symlink_to("moved")
    declarations.prepare()
    declarations.reject("no")
    assert declarations.pending() == Declaration()


def test_a_plain_request_waits_two_minutes_for_other_ranks_and_a_waiting_request_ten(program):
    program.declare("captured", "stored")
    assert (program.poll(AWAITS_RANK_1, after=9), program.said) == ({}, [])
    assert (program.poll(AWAITS_RANK_1, after=1), program.said) == ({}, [f"A declared save waits: {RANK_1_IS_LATE}"])
    assert program.poll(AWAITS_RANK_1, after=109) == {}
    assert program.poll(AWAITS_RANK_1, after=1) == {"captured": f"skipped {RANK_1_IS_LATE}"}
    assert program.poll(AWAITS_RANK_1, after=479).keys() == {"captured"}
    assert program.poll(AWAITS_RANK_1, after=1).keys() == {"captured", "stored"}
    assert (len(program.said), program.declarer.is_waiting) == (1, False)


def test_the_next_save_has_its_own_time_and_its_own_notice(program):
    program.declare("captured", processes=1)
    program.poll(AWAITS_RANK_1, after=100)
    program.declarer.captured()
    program.declare("stored", processes=1)
    assert (program.poll(AWAITS_RANK_1, after=599), len(program.said)) == ({"captured": "ok"}, 2)


@cases(
    "processes, order, answers",
    missing_process=(2, AWAITS_RANK_1, {"captured": "skipped only 1 of this node's 2 processes have declared it"}),
    no_order_yet=(1, CutOrder(), {"captured": "skipped the servers have not confirmed the declaration"}),
    round_that_begins=(1, CutOrder(number=5, is_declared=True), {}),
)
def test_the_answer_after_two_minutes_with(program, processes, order, answers):
    program.declare("captured", processes=processes)
    assert program.declarer.is_declared == (processes == 1)
    assert (program.poll(order, after=120), program.said) == (answers, [])


@cases(
    "order, answer, takes_part_again",
    all_ranks_have_stored=(CutOrder(stored_number=5, is_idle=True), "ok", False),
    another_rank_is_storing=(CutOrder(stored_number=4), None, False),
    another_rank_tries_again=(CutOrder(stored_number=4, is_declared=True, is_idle=True), None, True),
    another_rank_has_given_up=(CutOrder(is_idle=True), "skipped another rank could not store its part", False),
)
def test_a_rank_that_has_committed_waits_without_a_limit_until(program, order, answer, takes_part_again):
    program.declare("stored", processes=1)
    assert program.declarer.is_declared
    program.declarer.captured()
    program.declarer.committed(Part(number=5, ranks=2))
    assert program.poll(order, after=3600).get("stored") == answer
    assert program.declarer.is_declared == takes_part_again


def test_a_new_request_is_not_answered_by_the_round_of_a_withdrawn_request(program):
    program.declare("stored", processes=1)
    program.declarer.committed(Part(number=5, ranks=2))
    (program.directory / "stored.request").unlink()
    assert not program.declarer.still_waits()
    program.declare("captured", processes=1)
    assert (program.poll(CutOrder(stored_number=5, is_idle=True)), program.declarer.is_declared) == ({}, True)


@cases(
    "error, seconds, skipped",
    rejection=(BadRequest("why"), 0, ["captured", "stored"]),
    short_outage=(Unavailable("why"), 4.9, []),
    long_outage=(Unavailable("why"), 5, ["captured"]),
)
def test_which_requests_are_skipped_after_a(program, error, seconds, skipped):
    program.declare("captured", "stored")
    program.clock.now += seconds
    program.declarer.fail(error)
    assert program.answers() == dict.fromkeys(skipped, "skipped why")


def test_a_change_after_the_stop_signal_overtakes_only_the_requests_from_before(program, declarations):
    program.declare("captured")
    assert not program.declarer.is_overtaken(lambda _: "model")
    declarations.note_stop(77)
    program.declare("stored")
    assert not program.declarer.is_overtaken(lambda _: "")
    assert program.declarer.is_overtaken({77: "model"}.get)
    assert program.answers() == {"captured": "skipped model has changed since the stop signal"}
    assert (program.declarer.has_request(), program.declarer.has_impatient_request()) == (True, False)


def test_a_late_process_neither_restarts_the_wait_nor_hides_a_process_that_has_given_up(program):
    program.declare("captured", processes=3)
    program.clock.now += 100
    program.declare("stored", processes=3)
    assert program.declarer.still_waits()
    (program.directory / "stored.request").unlink()
    assert not program.declarer.still_waits()
    assert program.poll(AWAITS_RANK_1, after=20).keys() == {"captured"}


def test_a_task_cannot_make_the_node_read_any_number_of_requests(program, declarations, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.declarations.MAX_REQUESTS", 1)
    program.declare("captured", "stored")
    assert declarations.pending().requests == ("captured",)


def test_a_rank_that_has_committed_says_what_it_waits_for(program):
    program.declare("stored", processes=1)
    program.declarer.committed(Part(number=5, ranks=2))
    program.poll(CutOrder(), after=10)
    assert program.said == ["A declared save waits: another rank has not stored its part"]
