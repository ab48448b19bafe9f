"""A service's release needs its upload, and a restore carries only the uploads that a job version names."""

import pytest

from orch.core.state.workloads.releases import is_of_unnamed_release, release_variables
from orch.model.command import JobRegister
from orch.model.errors import BadRequest
from orch.model.run_data.names import PACKAGES_PREFIX
from orch.model.run_data.stored import DataRecord, upload_name
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, state_of, store_of, version

OLD, NEW, OTHER = "a" * 16, "b" * 16, "c" * 16


def release(number, name):
    return version(number, CreateIndex=7, Orch=run_blocks.endpoint(name))


def record(name, job_index=7, namespace="default"):
    return DataRecord(name=name, namespace=namespace, job_id="web", job_index=job_index)


@cases(
    "rows, level",
    waiting_upload=([record(upload_name(NEW), 0)], 5),
    upload_of_an_earlier_version=([record(upload_name(NEW))], 5),
    level_4=([], 4),
)
def test_a_release_is_accepted_with(rows, level):
    state = after(store_of(release(0, OLD), *rows, level=level), JobRegister(job=release(0, NEW)))
    assert state.job("default", "web").run.endpoint.release == NEW
    assert [one.name for one in state.data_records(("default", "web", 7))] == [one.name for one in rows]


@cases("rows", other_release=[record(upload_name(OLD))], purged_namesake=[record(upload_name(NEW), 3)])
def test_a_release_is_rejected_with_only_the_upload_of(rows):
    with pytest.raises(BadRequest, match=f"no upload for release {NEW}"):
        after(store_of(release(0, OLD), *rows, level=5), JobRegister(job=release(0, NEW)))


@cases(
    "name, is_unnamed",
    current_upload=(upload_name(NEW), False),
    earlier_upload=(upload_name(OLD), False),
    other_upload=(upload_name(OTHER), True),
    current_packages=(PACKAGES_PREFIX + NEW, False),
    other_packages=(PACKAGES_PREFIX + OTHER, True),
    upload_of_a_run=(upload_name(), False),
)
def test_no_version_names_the_release_of(name, is_unnamed):
    assert is_of_unnamed_release(state_of(release(0, OLD), release(1, NEW)), record(name)) == is_unnamed


def test_only_the_variables_of_a_namespaces_own_releases_go_with_the_namespace():
    state = state_of(record(upload_name(OLD)), record(upload_name()), record(upload_name(NEW), namespace="team"))
    assert release_variables(state, "default") == {f"nomad/jobs/web/{OLD}"}
