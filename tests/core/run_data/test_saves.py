"""When a rank is ready for a cut, and which exits leave a half-written save."""

import pytest
from msgspec.structs import replace

from orch.core.run_data.manifest import Kind
from orch.core.run_data.pacing import Pacer, PauseBudget, Timing
from orch.core.run_data.saves import Activity, GoodFiles, Observation, Probe
from orch.core.run_data.tree import Baseline, Paths, Status, ancestors

TRAINER = ["model.safetensors", "training_args.bin", "optimizer.pt", "trainer_state.json"]


class Program:
    """Files below `local/`, on a clock that the test moves. The checkpoint is `c`, and the output is `out`."""

    def __init__(self, restored=(), **place):
        self.now, self.files, self.probes = 0.0, {}, {}
        self.write(*restored)
        self.activity = Activity(Paths(b"local/c", (b"local/out",)), Baseline(listing=dict(self.files)), **place)
        self.pacer = Pacer(Timing())

    def write(self, *names, size=10, **probe):
        time = int(self.now * 1e9)
        for path in (f"local/{name}".encode() for name in names):
            self.files |= dict.fromkeys(ancestors([path]) - self.files.keys(), Status(Kind.DIRECTORY, ctime_ns=time))
            self.files[path] = Status(size=size, mtime_ns=time, ctime_ns=time)
            self.probes[path] = Probe(**probe)

    def scan(self, after):
        self.now += after
        self.activity.observe(Observation(dict(self.files), self.probes, int(self.now * 1e9)), self.now)
        self.pacer.update(self.activity, self.now, is_wanted=True)
        return self.pacer.reason_to_wait


@pytest.mark.parametrize(
    ("name", "step", "is_text", "ready_by"),
    [
        ("c/metrics.csv", 50, True, 6),
        ("c/events.out.tfevents.17.host", 50, False, 6),
        ("c/history", 50, True, 8),
        ("c/trace.bin", 50, False, 70),
        ("c/shard.bin", 50 << 20, False, 301),
    ],
)
def test_a_log_does_not_delay_a_cut_and_a_growing_shard_only_for_a_time(name, step, is_text, ready_by):
    program = Program()
    obstacles = []
    for second in range(1, ready_by + 1):
        program.write(name, size=second * step, is_appended=True, is_text=is_text, is_open=True)
        obstacles.append(program.scan(1))
    assert not obstacles[-1]
    assert program.pacer.is_forced == (set(obstacles[:-1]) == {"local/c/shard.bin is open for writing"})


def test_a_database_and_its_journal_delay_only_the_first_cut():
    program = Program()
    for _ in range(70):
        program.write("c/runs.db", "c/runs.db-wal", is_open=True)
        obstacle = program.scan(1)
    assert (obstacle, program.activity.busy_files()) == ("", [b"local/c/runs.db", b"local/c/runs.db-wal"])
    program.activity.note_stored(GoodFiles(program.activity.listing))
    program.write("c/runs.db-wal", size=0, is_open=True)
    program.scan(0.1)
    assert not program.activity.cut_off_save("killed", [b"local/c/runs.db-wal"], 0)


def test_a_rewritten_file_is_no_log_whatever_its_name():
    program = Program(["c/state.csv"])
    program.scan(100)
    program.write("c/state.csv", size=20)
    assert program.scan(1) == "local/c/state.csv keeps changing"


def test_a_program_that_saves_often_is_cut_in_its_longest_pause():
    program = Program()
    for _ in range(20):
        program.write("c/model")
        assert program.scan(0.5)
        program.write("c/optimizer")
        if not all(program.scan(0.5) for _ in range(4)):
            return
    pytest.fail("never ready")


@pytest.mark.parametrize("top", ["c", "out"])
@pytest.mark.parametrize("ranks", [1, 2])
def test_a_save_of_the_trainer_is_unfinished_until_its_last_file(top, ranks):
    program = Program([f"{top}/checkpoint-9/{name}" for name in TRAINER], ranks=ranks)
    for name in TRAINER:
        program.write(f"{top}/checkpoint-10/{name}")
        expected = "" if name == TRAINER[-1] else f"local/{top}/checkpoint-10 lacks trainer_state.json"
        assert program.scan(30) == program.activity.cut_off_save("signalled", (), 0) == expected
        assert not program.activity.cut_off_save("deliberate", (), 0)


def test_shards_need_newer_metadata_on_rank_0_only():
    restored = [f"c/step-1/{name}" for name in ("__0_0.distcp", "__1_0.distcp", ".metadata")]
    first, second = (Program(restored, rank=rank, ranks=2) for rank in (0, 1))
    second.write("c/step-2/__1_0.distcp")
    assert second.scan(30) == first.scan(30) == ""
    first.write("c/step-1/__0_0.distcp")
    assert first.scan(30) == "local/c/step-1 lacks .metadata"
    first.write("c/step-1/.metadata")
    assert first.scan(30) == ""


@pytest.mark.parametrize(
    ("name", "size", "age", "ending", "was_open", "is_torn"),
    [
        ("c/metrics.csv", 5, 0.1, "killed", True, False),
        ("out/prediction", 5, 0.1, "killed", True, False),
        ("c/model", 10, 0.1, "killed", False, True),
        ("c/model", 10, 3, "killed", False, False),
        ("c/model.tmp", 5, 0.1, "killed", True, False),
        ("c/model", 5, 3, "killed", True, True),
        ("c/model", 5, 300, "unobserved", False, True),
        ("c/model", 10, 300, "unobserved", False, False),
        ("c/model", 5, 0.1, "signalled", True, True),
        ("c/model", 10, 0.1, "signalled", True, False),
        ("c/model", 5, 0.1, "signalled", False, False),
        ("c/model", 5, 0.1, "failed", False, False),
    ],
)
def test_which_exits_interrupt_a_save(name, size, age, ending, was_open, is_torn):
    program = Program(["c/model"])
    program.scan(100)
    program.write(name, size=size)
    program.scan(age)
    assert bool(program.activity.cut_off_save(ending, [f"local/{name}".encode()] * was_open, 0)) == is_torn


def test_a_kill_does_not_cut_off_a_save_that_was_renamed_into_place():
    program = Program(["c/model"])
    program.write("c/model")
    program.files[b"local/c/model"] = replace(program.files[b"local/c/model"], inode=2)
    program.scan(0.1)
    assert not program.activity.cut_off_save("killed", (), 0)


def test_a_directory_that_a_good_generation_has_is_no_unfinished_save():
    program = Program(["c/fold-1/last", "c/fold-1/final"])
    program.write("c/fold-2/last")
    assert program.scan(30) == "local/c/fold-2 lacks final"
    program.activity.note_stored(GoodFiles(program.activity.listing))
    program.write("c/fold-2/last")
    assert program.scan(30) == program.activity.cut_off_save("failed", (), 0) == ""


@pytest.mark.parametrize(
    ("name", "size", "waits"), [("c/model-1", 50, True), ("c/model-2", 50, True), ("c/model-1", 95, False)]
)
def test_a_much_shorter_save_waits_for_the_failure_that_may_follow(name, size, waits):
    program = Program()
    program.write("c/model-1", size=100_000)
    program.scan(10)
    program.activity.note_stored(GoodFiles(program.activity.listing))
    program.write(name, size=size * 1000)
    assert (bool(program.scan(30)), program.scan(271)) == (waits, "")


def test_expensive_scans_are_rare():
    assert [Pacer(Timing()).delay(seconds) for seconds in (0.001, 2)] == [5, 100]


@pytest.mark.parametrize("real_seconds", [0.001, 0.4, 30])
def test_pauses_stay_within_their_share_and_some_pause_is_long_enough(real_seconds):
    budget = PauseBudget(0.01, 0)
    now = paused = held = 0
    while now < 50_000:
        expected = budget.expected(10, 1, 100 << 20)
        now += max(budget.delay(expected, now), 60)
        seconds = min(real_seconds, budget.limit(expected, now))
        budget.spend(seconds, expected, has_held=seconds == real_seconds)
        paused += seconds
        held += seconds == real_seconds
        assert paused <= 0.01 * now + 1e-9
    assert held >= 10


def test_a_long_save_does_not_shorten_the_pause_that_ends_it():
    program = Program([f"c/checkpoint-9/{name}" for name in TRAINER])
    program.write(*(f"c/checkpoint-10/{name}" for name in TRAINER[:-1]))
    assert {program.scan(15) for _ in range(10)} == {"local/c/checkpoint-10 lacks trainer_state.json"}
    program.write("c/checkpoint-10/trainer_state.json")
    assert "keeps changing" in program.scan(1)
    assert program.scan(5) == ""
