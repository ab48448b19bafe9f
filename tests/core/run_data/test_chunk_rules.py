"""Which chunks may be reserved, which are durable, and when records and chunks are deleted."""

from itertools import product

import pytest

from orch.core.raft.messages import Change, ChangeKind
from orch.core.run_data import blobs, rules
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.protocol import MAX_BATCH, Reserve
from orch.model.errors import BadRequest
from orch.model.jobs.job_history import JobHistory
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.segments import Use
from tests.core.run_data.builders import chunk, digest, member, record, segment

DAY = 86_400


@pytest.mark.parametrize(
    ("valid", "invalid"),
    [
        ([(bytes(32), 0)], [(bytes(32), -1)]),
        ([(bytes(32), CHUNK_BYTES)], [(bytes(32), CHUNK_BYTES + 1)]),
        ([], [(bytes(31), 1)]),
        ([], [(bytes(33), 1)]),
        ([(bytes(32), 1)] * MAX_BATCH, [(bytes(32), 1)] * (MAX_BATCH + 1)),
    ],
)
def test_the_limits_of_a_reservation(valid, invalid):
    rules.check_reservation(Reserve(chunks=valid))
    with pytest.raises(BadRequest):
        rules.check_reservation(Reserve(chunks=invalid))


@pytest.mark.parametrize("name", ["", "A", "-a", "a/b", "input.manifest", "a" * 81])
def test_invalid_blob_names(name):
    with pytest.raises(BadRequest, match="not a blob name"):
        blobs.check_name(name)


def test_a_reservation_is_charged_for_new_and_revived_chunks():
    sizes = [(digest(number), size) for number, size in ((1, 300), (1, 200), (2, 5), (3, 5), (4, 5), (5, 0))]
    assert rules.added_bytes(sizes, [chunk(2, references=1), chunk(3), chunk(4, hold="discarded")]) == 310


def test_voters_keep_the_used_and_the_pinned_chunks_of_the_disks():
    chunks = [chunk(1, references=1), chunk(2, pin_clock=0), chunk(3), chunk(4, references=1, is_in_bucket=True)]
    assert list(filter(rules.is_replicated, chunks)) == chunks[:2]


def test_a_chunk_is_durable_with_a_quorum_of_each_group():
    for responses in product(("has", "lacks", "is down"), repeat=4):
        lacking = {at: [0] * (one == "lacks") for at, one in enumerate(responses) if one != "is down"}
        is_durable = responses[:3].count("has") >= 2 and responses.count("has") >= 3
        assert rules.not_durable(1, lacking, [(0, 1, 2), (0, 1, 2, 3)]) == ([] if is_durable else [0])
        assert rules.nowhere([0], lacking) == ([] if "has" in responses else [0])


def test_only_a_change_of_the_voters_needs_copies():
    for kind in ChangeKind:
        groups = [rules.groups_after((1, 2, 3), Change(kind=kind, server=server)) for server in (2, 4)]
        assert groups == ([(), ((1, 2, 3, 4), (4,))] if kind is ChangeKind.ADD_VOTER else [((1, 3),), ()])


@pytest.mark.parametrize(
    ("use", "delay", "is_full", "seconds"),
    [
        ({"hold": "upload"}, DAY, False, DAY),
        ({"hold": "upload"}, 7, False, rules.UPLOAD_SECONDS),
        ({"hold": "upload"}, DAY, True, rules.UPLOAD_SECONDS),
        ({"hold": "discarded"}, DAY, False, rules.DISCARDED_SECONDS),
        ({"hold": "discarded"}, 7, False, 7),
        ({"hold": "collected"}, DAY, False, DAY),
        ({"hold": "collected"}, DAY, True, 0),
        ({"hold": "collected", "pin_clock": 1005}, DAY, True, DAY + 5),
    ],
)
def test_how_long_an_unused_row_or_member_stays(use, delay, is_full, seconds):
    rows = [chunk(0, references=1), chunk(1, idle_clock=1000, **use)]
    used, mixed = segment(Use(references=1)), segment(Use(references=1), Use(idle_clock=1000, **use))
    for late in (-1, 0, 1):
        moment = {"clock": 1000 + seconds + late, "delay": delay, "is_full": is_full}
        assert rules.plan_sweep([], rows, [], [], **moment).chunks == (rows[1].key,) * (late >= 0)
        assert rules.plan_member_sweep([used, mixed], **moment) == {mixed: 0b10 * (late >= 0)}


def sweep(clock, **fields):
    histories = [
        JobHistory(namespace="team", job_id="evicted", job_index=1),
        JobHistory(namespace="team", job_id="run", job_index=1, output_bytes=1),
    ]
    records = [record("r", clock=1023, **fields)]
    return rules.plan_sweep(records, [], histories, [("team", "overflowing")], clock=clock, delay=0, is_full=False)


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [
        ({"job_id": key_of(HISTORY_OWNER)}, rules.UNLISTED_SECONDS),
        ({"job_id": "evicted", "is_history": True}, rules.RECALLED_SECONDS),
        ({"job_index": 0}, rules.UPLOAD_SECONDS),
    ],
)
def test_a_record_without_an_owner_expires(fields, seconds):
    assert [len(sweep(1023 + seconds + late, **fields).records) for late in (-1, 0, 1)] == [0, 1, 1]


@pytest.mark.parametrize(
    "fields", [{}, {"is_history": True}, {"job_id": "evicted"}, {"job_id": "overflowing", "job_index": 0}]
)
def test_other_records_stay_and_need_no_clock(fields):
    assert sweep(DAY, **fields) is None


def test_a_deletion_names_only_the_objects_of_the_bucket():
    row, on_disk, in_bucket = chunk(9), member(0), member(1, is_in_bucket=True)
    deletion = rules.sweep_of([row, on_disk, in_bucket], 5)
    assert deletion.chunks == (row.key,)
    assert deletion.members == ((on_disk.address, ""), (in_bucket.address, in_bucket.name))


def test_a_loss_counts_the_bytes_that_each_record_lacks():
    records = [
        record("a", chunk(8), chunk(9), member(1), member(2)),
        record("b", chunk(9), job_id=key_of(HISTORY_OWNER)),
        record("c", member(0), member(3), job_id="other"),
    ]

    def losses(*lost):
        return [(one.job_id, one.kind, one.missing_bytes) for one in rules.lost_records(records, *lost)]

    assert losses([chunk(9, size=3), member(2)]) == [("run", "blob", 13), ("", "history", 3)]
    assert losses([member(3)]) == [("other", "blob", 10)]
    assert losses([], [segment(*[Use()] * 4)]) == [("run", "blob", 20), ("other", "blob", 20)]


def test_a_namesake_in_another_namespace_keeps_no_upload():
    assert len(sweep(DAY, namespace="other", job_id="overflowing", job_index=0).records) == 1
    assert sweep(DAY, namespace="other", job_id="evicted", is_history=True) is None


def test_one_command_deletes_a_bounded_number_of_records_and_chunks(monkeypatch):
    monkeypatch.setattr(rules, "MAX_DELETIONS", 2)
    records = [record(name, job_index=0) for name in "abc"]
    plan = rules.plan_sweep(records, map(chunk, range(3)), [], [], clock=DAY, delay=0, is_full=False)
    assert (len(plan.records), len(plan.chunks), rules.sweep_of([], 5).decided_index) == (2, 2, 5)


def test_a_loss_damages_no_record_of_another_space():
    assert rules.lost_records([record("a", chunk(9), space="2-other")], [chunk(9)]) == []
