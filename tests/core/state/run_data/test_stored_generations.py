"""Which of a job's committed parts make generations, and which of those are needed, spare or only for downloads."""

from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.formats.state.replay import rules_at
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Part
from tests.support.cases import cases
from tests.support.state_commands import make_job

OWNER = "default", "run", 1


class State:
    """Has the parts, in the order of their commits, of a job that is still running or has been collected."""

    def __init__(self, parts, level=6, job=None):
        fields = {"kind": "generation", "namespace": "default", "job_id": "run", "job_index": 1}
        self.records = [DataRecord(name=part.name, part=part, index=at, **fields) for at, part in enumerate(parts)]
        self.level, self._job = level, job

    def data_records(self, owner):
        return [DataRecord(name="blob"), *self.records]

    def job(self, namespace, job_id):
        return self._job

    def rule(self, function):
        return rules_at(self.level).get(function, function)


def good(number, **fields):
    return Part(number=number, origin="running", **fields)


def numbers(generations):
    return [[record.part.number for record in generation] for generation in generations]


TORN = Part(number=9, origin="failure", is_torn=True, suspicion="cut off")
FAILED = Part(number=8, origin="failure", suspicion="changed")


@cases(
    "parts, newest, preferred, needed, needed_at_level_4, spare",
    good_generations=([good(1), good(2), good(3)], [[3]], [[3]], [[3]], [[3]], [1]),
    order_of_the_commits=([good(2), good(1)], [[1]], [[1]], [[1]], [[1]], []),
    torn_newest_generation=([good(1), TORN], [[9]], [[1]], [[9], [1]], [[9], [1]], []),
    suspect_newest_generation=([good(1), FAILED], [[8]], [[8]], [[8], [1]], [[8]], []),
    incomplete_round=([good(1, ranks=2), good(1, rank=1, ranks=2), good(2, ranks=2)], *[[[1, 1]]] * 4, []),
    two_slots=([good(1, slot="a"), good(2, slot="b")], *[[[2], [1]]] * 4, []),
)
def test_generations_of(parts, newest, preferred, needed, needed_at_level_4, spare):
    def distinct(generations):
        return sorted(numbers(dict.fromkeys(generations)), reverse=True)

    state = State(parts)
    assert distinct(stored.newest_generations(state, OWNER)) == newest
    assert distinct(stored.preferred_generations(state, OWNER)) == preferred
    assert distinct(stored.lasting_generations(State(parts, level=7), OWNER)) == distinct(
        stored.generations(state, OWNER)
    )
    assert distinct(stored.lasting_generations(state, OWNER)) == needed
    assert distinct(stored.lasting_generations(State(parts, level=4), OWNER)) == needed_at_level_4
    assert stored.spare_records(state.records) == [
        record.key for record in state.records if record.part.number in spare
    ]
    assert not stored.spare_records(replace(record, is_history=True) for record in state.records)


def round_of(number, *ranks, attempt=1):
    return [Part(number=number, rank=rank, ranks=2, attempt=attempt, is_final=number == FINAL_NUMBER) for rank in ranks]


@cases(
    "parts, commits",
    lost_rank=(round_of(1, 0, 1) + round_of(FINAL_NUMBER, 1), [0, 2]),
    lost_rank_without_a_round_of_this_attempt=(round_of(1, 0, 1, attempt=0) + round_of(FINAL_NUMBER, 1), [2]),
    complete_exit=(round_of(FINAL_NUMBER, 0, 1), None),
    unfinished_round=(round_of(1, 0, 1) + round_of(2, 0), None),
)
def test_remains_of_a_gang_with_a(parts, commits):
    remains = stored.remains(State(parts), OWNER)
    assert [[record.index for record in generation] for generation in remains] == ([commits] if commits else [])
    assert all(record.part.is_torn and record.part.suspicion for generation in remains for record in generation)
    assert set(commits or ()) <= {record.index for record in stored.lasting_records(State(parts), OWNER)}
    assert not stored.remains(State(parts, job=make_job(Status="running")), OWNER)
