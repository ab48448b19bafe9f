"""Which generation an attempt starts from, and which generations stay."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.formats.state.replay import rules_at
from orch.model.errors import NotFound
from orch.model.run_data import generations as module
from orch.model.run_data.generations import (
    Room,
    by_preference,
    generation_id,
    id_of,
    kept,
    listed,
    notes_on_choice,
)
from orch.model.run_data.stored import DataRecord, Part
from orch.model.values import HOUR, MINUTE
from tests.support.cases import cases

KINDS = {
    "running": {"origin": "running"},
    "declared": {"origin": "declared"},
    "exit": {"origin": "exit"},
    "failure": {"origin": "failure", "suspicion": "changed"},
    "again": {"origin": "failure", "suspicion": "changed", "has_failed_again": True},
    "inherited": {"origin": "running", "suspicion": "changed"},
    "torn": {"origin": "failure", "suspicion": "cut off", "is_torn": True},
    "uncaptured": {"origin": "running", "uncaptured": "db kept changing"},
    "stopped": {"origin": "failure", "suspicion": "changed", "is_stopped": True},
}
UNLOADABLE = "running+running exit+failure | " * 2 + "exit+failure | " * 4


def generation(number, kinds, *, every=MINUTE, **fields):
    kinds = kinds.split("+")
    parts = [
        Part(number=number, rank=rank, ranks=len(kinds), **KINDS[kind] | fields) for rank, kind in enumerate(kinds)
    ]
    return tuple(DataRecord(name=part.name, kind="generation", part=part, time=number * every) for part in parts)


def history(text):
    """Oldest first in the text. `KIND=N` has the files of generation N."""
    made = []
    for number, word in enumerate(text.split()):
        kinds, _, base = word.partition("=")
        made.insert(0, generation(number, kinds, repeats=base and id_of(Part(number=int(base)))))
    return made


def numbers(generations):
    return [generation[0].part.number for generation in generations]


@pytest.mark.parametrize(
    ("text", "default"),
    [
        ("running failure", 1),
        ("running torn", 0),
        ("torn torn", 1),
        ("running failure inherited again", 0),
        ("running failure again=1", 0),
        ("running failure again=1 failure=0", 0),
        ("failure again", 1),
        ("running failure again running", 3),
        ("running failure again failure", 3),
        ("running uncaptured", 1),
        ("running+running exit+failure", 0),
        ("exit+failure", 0),
        ("running+running exit+exit", 1),
        ("running+running running+running exit+failure=1", 1),
        ("exit+failure inherited+running", 1),
    ],
)
def test_the_default(text, default):
    generations = history(text)
    assert numbers(by_preference(generations))[0] == default
    assert numbers(by_preference(kept(generations, Room.LEAST)))[0] == default


def test_a_resumed_run_goes_back_to_what_it_resumed_from():
    inherited = generation(99, "exit")
    assert numbers(by_preference(history("failure"), inherited)) == [0, 99]
    assert numbers(by_preference(history("failure again"), inherited))[0] == 99


@given(st.lists(st.sampled_from(list(KINDS)), min_size=1, max_size=40), st.sampled_from(Room))
def test_the_last_good_and_the_last_declared_generation_stay(kinds, room):
    staying = []
    for number, kind in enumerate(kinds):
        staying = kept([generation(number, kind), *staying], room)
    good = [number for number, kind in enumerate(kinds) if kind in ("running", "declared", "exit", "uncaptured")]
    declared = [number for number, kind in enumerate(kinds) if kind == "declared" and room > Room.LEAST]
    assert {len(kinds) - 1, *good[-1:], *declared[-1:]} <= set(numbers(staying))
    assert len(staying) <= {Room.LEAST: 3, Room.SOME: 6, Room.PLENTY: 11}[room]


def committed(text, room, keep=kept):
    """The numbers of what stays after each generation of the text was committed in turn. `|` begins an attempt."""
    steps = [(attempt, kinds) for attempt, words in enumerate(text.split("|")) for kinds in words.split()]
    staying = []
    for number, (attempt, kinds) in enumerate(steps):
        staying = keep([generation(number, kinds, attempt=attempt), *staying], room)
    return numbers(staying)


@given(st.lists(st.tuples(st.integers(0, 5), st.sampled_from(["failure", "again", "torn"])), min_size=1, max_size=12))
def test_without_a_declared_save_each_failure_and_the_good_generation_before_it_stay(starts):
    text = " | ".join("running " * saves + ending for saves, ending in starts)
    words = text.replace("|", "").split()
    failures = {number for number, word in enumerate(words) if word != "running"}
    assert failures | {number - 1 for number in failures if number} <= set(committed(text, Room.PLENTY))


@cases(
    "text, room, staying",
    declared_save_frees_the_failures_before_it=("failure | failure | declared failure", Room.PLENTY, [3, 2]),
    retries_displace_no_stop=("stopped" + " | failure" * 5, Room.PLENTY, [5, 4, 3, 2, 1, 0]),
    three_earlier_stops_stay=("stopped | " * 6, Room.PLENTY, [5, 4, 3, 2]),
    short_room_keeps_two_failures_and_a_stop=("stopped | stopped" + " | failure" * 3, Room.SOME, [4, 3, 1]),
    failures_of_a_service_are_bounded=("failure | " * 102, Room.PLENTY, list(range(101, 1, -1))),
)
def test_over_several_starts(text, room, staying):
    assert committed(text, room) == staying


def test_a_few_generations_stay_by_age_and_the_last_before_each_of_three_restarts():
    staying = []
    for number in range(300):
        staying = kept([generation(number, "running", restarts=number // 70), *staying], Room.PLENTY)
    assert {299, 298, 297, 279, 209, 139} <= set(numbers(staying))
    ages = [(299 - number) * MINUTE for number in numbers(staying)]
    assert (len(staying) <= 9, max(ages) > 4 * HOUR, any(MINUTE < age <= HOUR for age in ages)) == (True, True, True)
    assert numbers(kept(staying, Room.SOME)) == [299, 298, 279]
    assert numbers(kept(staying, Room.LEAST)) == [299]


@cases(
    "text, room, at_level_6, at_level_5",
    retry_that_loads_slowly=("failure | failure | inherited again", Room.SOME, [3, 1, 0], [3, 2, 1]),
    retry_that_is_stopped=("failure | failure | again | failure", Room.PLENTY, [3, 1, 0], [3, 1]),
    first_generation_that_looks_good=("failure | running torn | failure", Room.PLENTY, [3, 2, 1, 0], [3, 2, 1]),
    retries_whose_generations_look_good=(
        "running failure" + " | running failure" * 3,
        Room.PLENTY,
        [7, 6, 5, 4, 3, 2, 1, 0],
        [7, 6, 5, 4, 3, 2, 0],
    ),
    gang_without_a_good_generation=("exit+failure " * 3 + "exit+again " * 3, Room.SOME, [5, 2, 1], [5, 2, 1]),
    gang_that_cannot_load=(UNLOADABLE, Room.PLENTY, [7, 3, 2, 1, 0], [7, 3, 2, 1, 0]),
    gang_that_cannot_load_in_little_room=(UNLOADABLE, Room.SOME, [7, 2, 0], [7, 2, 0]),
)
def test_old_entries_keep_their_rule_for_a(text, room, at_level_6, at_level_5):
    assert [committed(text, room, rules_at(level)[kept]) for level in (6, 5)] == [at_level_6, at_level_5]


@cases("hours, staying", within_a_day=(8, [3, 2, 1, 0]), after_a_day=(9, [3, 2, 1]))
def test_at_level_6_the_first_failure_stays_only(hours, staying):
    kinds = ["failure", "running", "failure", "running"]
    generations = [generation(number, kinds[number], every=hours * HOUR) for number in reversed(range(4))]
    assert numbers(rules_at(6)[kept](generations, Room.PLENTY)) == staying


def test_an_earlier_version_keeps_its_generation_while_there_is_room():
    generations = [generation(number, "running", work="new" if number else "old") for number in (3, 2, 1, 0)]
    assert 0 in numbers(kept(generations, Room.PLENTY))
    assert 0 not in numbers(kept(generations, Room.SOME))


def test_an_exit_that_changed_nothing_is_not_listed():
    generations = history("declared running exit=1")
    rows = [(row.id, row.origin, row.is_default) for row in listed(generations, (), len)]
    assert rows == [(generation_id(generations[1]), "exit", True), (generation_id(generations[2]), "declared", False)]


def test_users_learn_of_every_choice_but_that_of_a_good_newest_generation():
    def notes(text):
        return " ".join(notes_on_choice(history(text), by_preference(history(text))[0]))

    assert notes("failure running") == ""
    assert "the next start failed without a new save" in notes("running failure again=1")
    assert "different steps" in notes("running+running exit+failure")
    assert notes("torn").startswith("Warning")
    assert "db kept changing" in notes("uncaptured")


@cases(
    "parts, origin, suspicion, is_unsafe",
    failed_rank=([KINDS["exit"], KINDS["failure"]], "failure", "changed", True),
    ranks_that_answered_a_stop=([{"origin": "failure", "has_answered_stop": True}] * 2, "failure", "", False),
    one_rank_that_answered=(
        [{"origin": "failure", "has_answered_stop": True}, KINDS["failure"]],
        "failure",
        "changed",
        True,
    ),
    round_after_an_exit=([KINDS["exit"], KINDS["running"]], "running", "", False),
    declaration_after_an_exit=([KINDS["exit"], KINDS["declared"]], "declared", "", False),
    inherited_suspicion=([KINDS["inherited"]] * 2, "running", "changed", False),
    new_save_of_one_rank=([KINDS["inherited"], KINDS["running"]], "running", "", False),
    torn_without_a_reason=(
        [{"origin": "failure", "is_torn": True}],
        "failure",
        "the task ended during a save",
        True,
    ),
)
def test_generation_with(parts, origin, suspicion, is_unsafe):
    records = tuple(DataRecord(name="", part=Part(ranks=len(parts), **fields)) for fields in parts)
    assert (module.origin_of(records), module.suspicion_of(records)) == (origin, suspicion)
    assert module.is_unsafe_to_restore(records) == is_unsafe


@cases(
    "text, least, some, plenty",
    two_good_generations=("running running running running", [3], [3, 2], [3, 2, 0]),
    last_good_before_a_failure=("running running failure", [2, 1], [2, 1, 0], [2, 1, 0]),
    files_of_an_unchanged_exit=("running torn exit=1", [2, 1, 0], [2, 1, 0], [2, 1, 0]),
    last_declaration=("exit declared declared running running", [4], [4, 3, 2], [4, 3, 2, 0]),
    last_with_all_files=("exit running running uncaptured uncaptured", [4], [4, 3, 2], [4, 3, 2, 0]),
    first_and_last_failure=("failure failure failure running running", [4], [4, 3], [4, 3, 2, 0]),
    default_behind_a_torn_save=("running failure torn", [2, 1, 0], [2, 1, 0], [2, 1, 0]),
)
def test_retention_at_level_6_of(text, least, some, plenty):
    assert [numbers(rules_at(6)[kept](history(text), room)) for room in Room] == [least, some, plenty]


@cases(
    "text, least, some, plenty",
    good_generations=("running running running running running", [4], [4, 3], [4, 3, 2, 0]),
    files_of_an_unchanged_exit=("running torn exit=1", [2, 1, 0], [2, 1, 0], [2, 1, 0]),
    last_declaration=("exit declared declared running running running", [5], [5, 4, 2], [5, 4, 3, 2, 0]),
    last_with_all_files=("exit exit running running running uncaptured", [5], [5, 4, 3], [5, 4, 3, 2, 0]),
    default_behind_a_torn_save=("running failure torn", [2, 1, 0], [2, 1, 0], [2, 1, 0]),
)
def test_retention_of(text, least, some, plenty):
    assert [numbers(kept(history(text), room)) for room in Room] == [least, some, plenty]


@cases(
    "fields, staying",
    two_earlier_versions=(lambda number: {"work": str(number)}, [4, 3, 2]),
    two_earlier_starts=(lambda number: {"restarts": number, "every": 25 * HOUR}, [4, 3, 2]),
    oldest_within_each_age=(lambda number: {"every": 5 * MINUTE}, [4, 3, 2, 0]),
)
def test_at_level_6_plenty_of_room_keeps(fields, staying):
    generations = [generation(number, "running", **fields(number)) for number in reversed(range(5))]
    assert numbers(rules_at(6)[kept](generations, Room.PLENTY)) == staying
    assert set(staying) <= set(numbers(kept(generations, Room.PLENTY)))


def test_generations_are_found_by_slot_and_id_and_resumed_without_gaps():
    first, second, third = (generation(at, "exit+exit+exit", slot=slot) for at, slot in enumerate("aba"))
    assert module.by_slot([first, second, third]) == [[first, third], [second]]
    assert module.find_generation([(), first, second], generation_id(second), "run") is second
    with pytest.raises(NotFound, match="orch job generations run"):
        module.find_generation([first], "unknown", "run")
    records = module.resume_records(first[::2])
    rows = [(record.name, record.kind, record.is_upload, record.part.rank, record.part.ranks) for record in records]
    assert rows == [("resume.0", "resume", True, 0, 2), ("resume.1", "resume", True, 1, 2)]


@cases(
    "fields, is_good",
    running=(KINDS["running"], True),
    failure_without_changes=({"origin": "failure"}, False),
    inherited_suspicion=(KINDS["inherited"], False),
)
def test_whether_a_generation_is_good(fields, is_good):
    assert module.is_good((DataRecord(name="", part=Part(**fields)),)) == is_good


@cases(
    "bases, is_repeat",
    all_ranks_unchanged=((1, 1), True),
    one_rank_with_new_files=((1, None), False),
    ranks_with_different_bases=((0, 1), False),
    deleted_base=((7, 7), False),
)
def test_whether_an_exit_repeats_a_generation(bases, is_repeat):
    earlier = history("running+running running+running")
    repeats = ["" if base is None else id_of(Part(number=base)) for base in bases]
    last = tuple(generation(2, "exit+exit", repeats=base)[rank] for rank, base in enumerate(repeats))
    assert module.repeated_id(last, [last, *earlier]) == generation_id(earlier[0]) * is_repeat
    assert numbers(by_preference([last, *earlier])) == ([1, 0] if is_repeat else [2, 1, 0])


@cases(
    "generations, inherited, starts_over",
    only_cut_off_saves=(history("torn torn"), (), True),
    cut_off_save_of_one_rank=(history("exit+torn"), (), True),
    earlier_good_save=(history("running torn"), (), False),
    suspect_files=(history("failure"), (), False),
    resumed_run=(history("torn"), generation(99, "torn"), False),
    failed_gang_below_level_5=([generation(0, "torn", suspicion="")], (), False),
)
def test_whether_an_attempt_starts_from_its_upload(generations, inherited, starts_over):
    assert bool(module.torn_first_save(generations, inherited)) == starts_over


@cases(
    "text, reason",
    cut_off_save=("running torn", "cut off"),
    suspect_files_with_their_one_chance=("running failure", ""),
    suspect_files_that_a_start_could_not_load=("again", "changed, and the next start failed without a new save"),
    good_files_after_such_a_start=("again running", ""),
)
def test_the_reason_to_avoid_the_newest_generation(text, reason):
    generations = history(text)
    assert module.reason_to_avoid(generations[0], generations) == reason
    assert len(module.passed_over(generations, generation(99, "exit"))) == bool(reason)
    assert notes_on_choice(generations, ()) == []


@cases(
    "generations, origins",
    failure_that_changed_nothing=(history("running failure=0"), ["running"]),
    exit_after_a_declaration=(history("running declared exit=1"), ["declared", "running"]),
)
def test_the_listed_origins(generations, origins):
    assert [row.origin for row in listed(generations, (), len)] == origins


def test_the_list_ends_with_the_resumed_generation_and_says_what_speaks_against_each():
    generations = [generation(1, "exit+failure", suspicion=""), generation(0, "torn+uncaptured")]
    rows = list(listed(generations, generation(99, "exit"), len))
    assert [(row.suspicion, row.is_default) for row in rows] == [
        ("a rank did not exit cleanly, so the ranks' files may be of different steps", False),
        ("cut off; db kept changing", False),
        ("", True),
    ]


def test_retention_without_a_good_generation():
    assert [numbers(kept(history(text), Room.PLENTY)) for text in ("", "failure torn")] == [[], [1, 0]]


def test_an_id_names_the_slot_the_attempt_and_the_number_but_no_rank():
    assert len(set(map(id_of, (Part(), Part(slot="a"), Part(attempt=1), Part(number=1), Part(rank=1))))) == 4


def test_a_row_has_the_time_of_the_last_rank_and_a_running_rank_outweighs_a_declaration():
    parts = [Part(rank=rank, ranks=2, origin=origin) for rank, origin in enumerate(("declared", "running"))]
    ranks = tuple(DataRecord(name="", part=part, time=5 + part.rank, alloc_id=f"a{part.rank}") for part in parts)
    row = module.StoredGeneration(id=id_of(Part()), time=6, origin="running", size=2, alloc_id="a0", is_default=True)
    assert list(listed([ranks], (), len)) == [row]


def test_the_oldest_generation_within_ten_minutes_an_hour_and_a_day_stays():
    minutes_ago = (0, 1, 9, 10, 11, 60, 61, 24 * 60, 24 * 60 + 1)
    generations = [generation(10_000 - age, "running") for age in minutes_ago]
    assert [10_000 - number for number in numbers(kept(generations, Room.PLENTY))] == [0, 1, 9, 10, 60, 24 * 60]


def test_an_unchanged_exit_takes_no_place_of_a_good_generation():
    assert numbers(kept(history("running running exit=1"), Room.SOME)) == [2, 1, 0]
