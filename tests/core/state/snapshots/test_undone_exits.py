"""Which last files of a gang's ranks a restore drops, and which it keeps."""

from orch.core.state.snapshots.undone_exits import undone_exits
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Part
from tests.support.cases import cases
from tests.support.given_state import state_of, version
from tests.support.state_commands import make_alloc

JOB, OWNER = version(0, CreateIndex=7), ("default", "web", 7)
RUNNING, FINISHED = make_alloc("a"), make_alloc("a", client_status="complete")
STOPPED = make_alloc("a", desired_status="stop")


def last_files(index, alloc_id="a", rank=0):
    part = Part(slot="s", number=FINAL_NUMBER, rank=rank, ranks=3)
    fields = {"namespace": "default", "job_id": "web", "job_index": 7, "alloc_id": alloc_id}
    return DataRecord(name=part.name, kind="generation", part=part, index=index, **fields)


EARLIER, LATER = last_files(10), last_files(20)


@cases(
    "saved, present, settings, dropped, lasting",
    rank_finished_in_a_later_start=([JOB, RUNNING, EARLIER], [FINISHED, LATER], {}, [10, 20], [20]),
    rank_was_stopped_in_a_later_start=([JOB, RUNNING, EARLIER], [STOPPED, LATER], {}, [10, 20], []),
    rank_finished_in_the_same_start=([JOB, RUNNING], [FINISHED, LATER], {}, [], []),
    rank_is_unknown_to_the_snapshot=(
        [JOB, RUNNING, EARLIER],
        *([make_alloc("b", client_status="complete"), last_files(20, "b")], {}, [10, 20], []),
    ),
    other_rank_had_ended=([JOB, RUNNING, EARLIER, last_files(11, "b", 1)], [FINISHED, LATER], {}, [10, 20], []),
    rewound_job=([JOB, RUNNING, EARLIER], [FINISHED, LATER], {"rewound": [OWNER]}, [10], []),
    level_4=([JOB, RUNNING, EARLIER], [FINISHED, LATER], {"level": 4}, [10, 20], []),
    collected_job=([EARLIER, last_files(11, "b", 1)], [LATER, last_files(11, "b", 1)], {}, [20], []),
    collected_job_of_the_same_start=([EARLIER], [EARLIER, last_files(20, "b", 1)], {}, [], []),
    collected_job_at_level_4=([EARLIER], [LATER], {"level": 4}, [], []),
)
def test_restore_with(saved, present, settings, dropped, lasting):
    restored = state_of(*saved, level=settings.get("level", 5))
    exits = undone_exits(state_of(*present), restored, settings.get("rewound", ()))
    assert [record.index for record in exits.dropped] == dropped
    assert [record.index for record in exits.lasting] == lasting
