"""Who selects the old rules, and the rules of format 3. Each rule of level 4 or 5 is tested beside today's rule."""

import pytest

from orch.core.state.snapshots.archive import before_log, dump, load
from orch.core.state.store import StateStore
from orch.formats.state.replay import rules_at
from orch.model.command import ClusterMetadata, JobDeregister, JobRegister, NamespaceDelete, NamespaceUpsert
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.errors import Conflict
from orch.model.levels import FORMAT_VERSION, this_release
from orch.model.run_data.names import variable_path
from orch.model.tenants.security import Namespace, StoredVariable
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, store_of
from tests.support.state_commands import make_job

OLD_HISTORY = [4, 5, 6, 7, 8, 9]
HISTORY = [0, 1, 2, *OLD_HISTORY]
TEAM = NamespaceUpsert(namespaces=(Namespace(name="team"),))


def at_level(level, store=None):
    store = store or StateStore()
    after(store, ClusterMetadata(cluster_id="c", level=level))
    return store


@cases(
    "make_store, versions",
    a_new_state=(StateStore, HISTORY),
    a_log_that_names_no_level=(before_log, OLD_HISTORY),
    a_log_of_a_new_cluster=(lambda: at_level(FORMAT_VERSION, before_log()), HISTORY),
    a_log_of_level_4=(lambda: at_level(4), OLD_HISTORY),
    a_snapshot_of_level_4=(lambda: load(dump(at_level(4))()), OLD_HISTORY),
    a_snapshot_that_names_no_level=(lambda: load(dump(before_log())()), OLD_HISTORY),
    a_copy_of_such_a_state=(lambda: before_log().copy(), OLD_HISTORY),
    a_raised_level=(lambda: at_level(6, at_level(4)), HISTORY),
)
def test_the_versions_that_stay_in(make_store, versions):
    jobs = (make_job(count=number + 1, Meta={"code": str(min(number, 2))}) for number in range(10))
    state = after(make_store(), *(JobRegister(job=job, namespace="default") for job in jobs))
    assert sorted(job.version for job in state.job_versions("default", "web")) == versions


def test_only_the_previous_releases_rules_apply_in_a_running_cluster():
    previous = this_release("").oldest
    assert rules_at(previous, TEAM) == rules_at(previous) and not rules_at(FORMAT_VERSION)


def logged(command, version):
    return decode_command(encode_command(command, version))


def team_with_a_finished_run(*rows):
    store = store_of(Namespace(name="team"), *rows, level=4)
    job = make_job("run", kind="batch", Namespace="team", Orch=run_blocks.script(OwnsSecrets=True))
    after(store, JobRegister(job=job, namespace="team"), JobDeregister(namespace="team", job_id="run"))
    return store


@cases("version, is_left", format_3=(3, True), format_4=(4, False))
def test_the_jobs_of_a_deleted_namespace_in(version, is_left):
    state = after(team_with_a_finished_run(), logged(NamespaceDelete(namespaces=("team",)), version))
    assert (state.job("team", "run") is not None) == is_left


@cases("version, is_inherited", format_3=(3, True), format_4=(4, False))
def test_the_jobs_of_a_namesake_in(version, is_inherited):
    deletion = logged(NamespaceDelete(namespaces=("team",)), 3)
    state = after(team_with_a_finished_run(), deletion, logged(TEAM, version))
    assert (state.job("team", "run") is not None) == is_inherited


def test_the_variable_of_a_run_keeps_its_namespace_only_in_format_3():
    store = team_with_a_finished_run(StoredVariable(namespace="team", path=variable_path("run", "")))
    deletion = NamespaceDelete(namespaces=("team",))
    with pytest.raises(Conflict, match="still has the variable"):
        after(store, logged(deletion, 3))
    assert after(store, logged(deletion, 4)).namespace("team") is None
