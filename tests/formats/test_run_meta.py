"""Runs as keys of `meta`, up to feature level 6, and as a block from level 7."""

import json
import os
import subprocess
import sys

import pytest

from orch.formats import run_documents, run_meta
from orch.model.command import ClusterMetadata, JobRegister, StateRestore
from orch.model.encoding.codec import decode_command, encode_command, pack, unpack
from orch.model.encoding.level_gate import check_level
from orch.model.errors import BadRequest, UserError
from orch.model.jobs.job import Job
from orch.model.levels import this_release
from orch.model.run_data.stored import DataRecord, upload_name
from orch.model.runs.run_json import RUN_PROGRAM
from orch.model.spec.faults import Faults
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.intake.similar import prepare_shared
from orch.model.spec.read_json import read_job
from orch.model.spec.tasks.task_env import Workload, build
from orch.reconcile.updates import tasks_updated
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, store_of
from tests.support.releases import extract_commit
from tests.support.snapshots import saved, upload
from tests.support.state_commands import make_alloc, make_node

LAST_RELEASE_WITH_KEYS = "f59b382b"
RELEASE = "0123456789abcdef"
UPLOAD = {"orch_input": "manifest"}
RUNS = {
    "script": (UPLOAD, {"Script": {}}),
    "script_with_all_shared_fields": (
        {
            **UPLOAD,
            "orch_commit": "ab-dirty",
            "orch_directory": "src",
            "orch_secrets": "true",
            "orch_whole_output": "true",
        },
        {"Script": {}, "Commit": "ab-dirty", "Directory": "src", "OwnsSecrets": True, "WholeOutput": True},
    ),
    "shell": ({**UPLOAD, "orch_shell": "true"}, {"Shell": {}}),
    "empty_map": ({**UPLOAD, "orch_calls": "0"}, {"Function": {"Calls": 0}}),
    "retried_map": ({**UPLOAD, "orch_calls": "5", "orch_round": "2"}, {"Function": {"Calls": 5, "Round": 2}}),
    "map_without_an_upload_on_the_node": ({"orch_calls": "5"}, {"Function": {"Calls": 5}, "FetchesUpload": True}),
    "array": (
        {
            **UPLOAD,
            "orch_array": "true",
            "orch_calls": "3",
            "orch_item_outputs": '["out", "gr\\u00fcn"]',
            "orch_item_directories": "true",
        },
        {"Array": {"Items": 3, "Outputs": ["out", "grün"], "ItemDirectories": True}},
    ),
    "kept_worker": (
        {**UPLOAD, "orch_calls": "0", "orch_keep_warm": "1500"},
        {"KeptWorker": {"KeepWarm": 1500 * 10**6}},
    ),
    "endpoint": ({"orch_input": RELEASE}, {"Endpoint": {"Release": RELEASE}}),
}
"""The keys that an SDK has written, and the block that says the same."""
each_run = cases("keys, run", **RUNS)


def document(run=None, meta=None, *, args=("-c", "true"), **fields):
    is_service = "Endpoint" in (run or {}) or (meta or {}).get("orch_input") == RELEASE
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "sh", "args": list(args)}}
    return {
        "ID": "j",
        "Type": "service" if is_service else "batch",
        "Meta": meta,
        "Orch": run and {"Run": run},
        "TaskGroups": [{"Name": "g", "Tasks": [task]}],
        **fields,
    }


def accepted(given, level):
    prepared = prepare_shared(given, ServerSettings(level=level))
    assert prepared.is_accepted, prepared.error
    return prepared.job


def stored_versions(state):
    return [state.job("default", "j"), *state.job_versions("default", "j")]


@each_run
def test_level_6_accepts_either_form_and_stores_only_the_keys(keys, run):
    job = accepted(document(run, {"own": "1"}), 6)
    assert job == accepted(document(None, {**keys, "own": "1"}), 6) == accepted(job.to_json(), 6)
    assert (job.meta, job.run.to_json()) == ({**keys, "own": "1"}, run)
    assert "Orch" not in unpack(pack(job), dict)
    assert unpack(pack(job), Job) == job
    check_level(JobRegister(job=job), this_release("1"), 6)


@each_run
def test_level_7_stores_only_the_block(keys, run):
    job = accepted(document(run), 7)
    assert (job.meta, job.run.to_json()) == ({}, run)
    assert unpack(pack(job), Job) == job == accepted(job.to_json(), 7)
    assert accepted(accepted(document(run), 6).to_json(), 7) == job, "a job that was read at level 6"
    with pytest.raises(BadRequest, match=r"JobOptions\.run needs feature level 7"):
        check_level(JobRegister(job=job), this_release("1"), 6)


@each_run
def test_the_keys_mean_nothing_at_level_7(keys, run):
    plain, shell = (accepted(document(block, keys, Type="batch"), 7) for block in (None, {"Shell": {}, "Commit": "c"}))
    assert (plain.meta, plain.orch, shell.meta, shell.run.given_kinds) == (keys, None, keys, ["shell"])
    for job in (plain, shell, accepted(document(None, keys), 7)):
        assert decode_command(encode_command(JobRegister(job=job))).job == job
        snapshot, store = saved(store_of(job)), store_of()
        state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
        assert [(kept.meta, kept.orch) for kept in stored_versions(state)] == [(keys, job.orch)] * 2


def test_level_6_writes_no_mark_for_a_key_that_a_dispatch_has_added():
    child = accepted(document(), 6).changed(meta=UPLOAD)
    with pytest.raises(BadRequest, match="needs feature level 7"):
        check_level(JobRegister(job=child), this_release("1"), 6)


@pytest.mark.parametrize(
    "meta",
    [
        {"orch_input": "3"},
        {"orch_calls": "many"},
        {"orch_calls": "-2"},
        {"orch_calls": "9" * 5000},
        {"orch_secrets": "no"},
        {"orch_array": "7", "orch_item_outputs": "["},
        {"orch_run": "1"},
    ],
)
def test_a_senseless_key_stays_the_jobs_own_metadata(meta):
    job = unpack(pack(accepted(document(None, meta), 6)), Job)
    assert (job.meta, job.orch) == (meta, None)
    assert run_meta.migrated(job) is job


@cases(
    "keys, block",
    raised_in_the_keys=({"orch_round": "2"}, {"Round": 1}),
    raised_in_the_block=({"orch_round": "1"}, {"Round": 2}),
)
def test_a_retry_at_level_6_counts_if_the_round_is(keys, block):
    job = accepted(document({"Function": {"Calls": 5, **block}}, {**UPLOAD, "orch_calls": "5", **keys}), 6)
    assert (job.run.function.round, job.meta["orch_round"]) == (2, "2")


@pytest.mark.parametrize("level", [6, 7])
@cases(
    "before, later",
    retry=(run_blocks.function(2), {"Run": {"Function": {"Calls": 2, "Round": 1}, "FetchesUpload": True}}),
    release=(run_blocks.endpoint(RELEASE), run_blocks.endpoint("f" * 16)),
    rerun_of_a_run=(run_blocks.script(), {**run_blocks.script(), "Rerun": "a"}),
    rerun_of_a_plain_job=({"Rerun": "a"}, {"Rerun": "b"}),
)
def test_tasks_and_their_checkpoints_are_replaced_by_a(before, later, level):
    old, new = (accepted(document(options.get("Run"), Orch=options), level) for options in (before, later))
    assert tasks_updated(new, old, "g")
    assert run_meta.hashed_meta(new) != run_meta.hashed_meta(old)
    assert ("Orch" in unpack(pack(new), dict)) == (level == 7)


@each_run
@pytest.mark.parametrize("way", ["finalize", "restore", "late write"])
def test_the_migration_changes_only_the_form(keys, run, way):
    meta = {**keys, "orch_run": "ab", "own": "1"}
    old = accepted(document(None, meta, args=[RUN_PROGRAM, "run"]), 6)
    code = DataRecord(name=upload_name(RELEASE), kind="input", namespace="default", job_id="j")
    store = store_of(old, old.changed(version=1, priority=60), code, level=6)
    if way == "restore":
        snapshot, store = saved(store), store_of()
        state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
    else:
        state = after(store, ClusterMetadata(cluster_id="c", level=7))
    if way == "late write":
        state = after(store, JobRegister(job=old.changed(priority=70)))
    versions = stored_versions(state)
    assert [job.version for job in versions] == ([2, 2, 1, 0] if way == "late write" else [1, 1, 0])
    for job in versions:
        assert (job.meta, job.run.to_json(), job.orch.rerun) == ({"own": "1"}, run, "ab")
        assert not tasks_updated(versions[0], job, "g")
        assert run_meta.hashed_meta(job) == meta, "or else the task would start without its checkpoint"


@each_run
def test_the_migration_leaves_the_keys_to_a_job_that_starts_no_runs_program(keys, run):
    meta = {**keys, "orch_run": "mine"}
    code = DataRecord(name=upload_name(RELEASE), kind="input", namespace="default", job_id="j")
    store = store_of(accepted(document(None, meta), 6), code, level=6)
    job = after(store, ClusterMetadata(cluster_id="c", level=7)).job("default", "j")
    assert (job.meta, job.orch) == (meta, None)
    assert unpack(pack(job), Job) == job


def test_the_migration_makes_a_run_of_a_script_with_the_zip_runner():
    given = document()
    given["TaskGroups"][0]["Tasks"][0]["Templates"] = [{"DestPath": "local/orch_runner.py", "EmbeddedTmpl": "pass"}]
    state = after(store_of(accepted(given, 6), level=6), ClusterMetadata(cluster_id="c", level=7))
    job = state.job("default", "j")
    assert (job.run.to_json(), run_meta.hashed_meta(job)) == ({"Script": {}, "FetchesUpload": True}, {})


@each_run
def test_an_earlier_task_program_gets_the_keys_that_it_reads(keys, run):
    read = keys if "Endpoint" in run or "FetchesUpload" in run else {}
    job = accepted(document({**run, "Commit": "" if "FetchesUpload" in run else "c"}), 7)
    (group,) = job.task_groups
    environment = build(
        Workload(
            node=make_node("n1"), alloc=make_alloc("a"), job=job, group=group, task=group.tasks[0], region="global"
        )
    )
    variables = {name: value for name, value in environment.variables.items() if name.startswith("NOMAD_META_orch_")}
    assert variables == {f"NOMAD_META_{key}": value for key, value in read.items()}


@each_run
def test_a_document_for_another_release_and_back(keys, run):
    older = run_documents.with_keys(document(run, {"own": "1"}, args=[RUN_PROGRAM]))
    assert (older["Meta"], older["Orch"]) == ({**keys, "own": "1"}, {})
    assert not run_documents.has_new_fields(older)
    job = accepted(run_documents.with_block(read_job(older, into=Faults())), 7)
    assert (job.meta, job.run.to_json()) == ({"own": "1"}, run)


def test_a_document_of_a_plain_job_gets_no_block_and_an_invalid_block_is_not_hidden():
    plain = read_job(document(None, UPLOAD), into=Faults())
    assert run_documents.with_block(plain) == plain
    with pytest.raises(UserError, match="items must be from 1"):
        run_documents.with_keys(document({"Array": {"Items": 0}}))


def test_level_7_tells_an_earlier_sdk_to_upgrade():
    accepted(document(None, UPLOAD, args=["similar", "run"]), 7)
    given = document(None, UPLOAD, args=[RUN_PROGRAM, "run"])
    assert "upgrade orch where the run is submitted" in prepare_shared(given, ServerSettings(level=7)).error
    assert prepare(given, ServerSettings(level=6)).is_accepted


PEER = """
import json, sys
from orch.model.command import JobRegister
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.spec.intake.prepare import prepare
for entry, document in json.load(sys.stdin):
    job, prepared = decode_command(bytes.fromhex(entry)).job, prepare(document)
    assert prepared.is_accepted and prepared.job == job, prepared.error
    print(json.dumps([dict(job.meta), encode_command(JobRegister(job=prepared.job)).hex()]))
"""


@pytest.mark.slow
def test_the_released_code_reads_what_level_6_writes_and_the_reverse(tmp_path):
    extract_commit(LAST_RELEASE_WITH_KEYS, tmp_path, "orch")
    documents = [document(run) for _, run in RUNS.values()]
    jobs = [accepted(given, 6) for given in documents]
    entries = [encode_command(JobRegister(job=job), 6).hex() for job in jobs]
    sent = json.dumps(list(zip(entries, map(run_documents.with_keys, documents), strict=True)))
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    lines = subprocess.check_output([sys.executable, "-c", PEER], input=sent, cwd=tmp_path, env=environment, text=True)
    metas, written = zip(*map(json.loads, lines.splitlines()), strict=True)
    assert list(metas) == [keys for keys, _ in RUNS.values()]
    assert [bytes.fromhex(entry)[0] for entry in written] == [6] * len(jobs), "the peer is not the release"
    assert [decode_command(bytes.fromhex(entry)).job for entry in written] == jobs
