"""In-place or destructive updates, in cases that the recorded vectors do not cover."""

from __future__ import annotations

import pytest

from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.jobs.options import GroupOptions
from orch.model.jobs.service import Service, ServiceCheck
from orch.reconcile.updates import difference, tasks_updated
from tests.support import given_state
from tests.support.cases import cases


def _job(group: str, driver: str = "exec") -> Job:
    return Job(id="web", task_groups=(TaskGroup(name=group, tasks=(Task(name="main", driver=driver),)),))


def test_a_group_that_one_version_lacks_cannot_be_updated_in_place() -> None:
    assert tasks_updated(_job("api"), _job("old"), "api")
    assert tasks_updated(_job("old"), _job("api"), "api")


def test_the_first_difference_is_named() -> None:
    assert difference(_job("api"), _job("api"), "api") is None
    assert difference(_job("api", "docker"), _job("api"), "api") == "task main: driver"


@pytest.mark.parametrize("is_gated", [False, True])
def test_changed_checks_replace_only_a_group_that_lists_passing_instances(is_gated: bool) -> None:
    def version(path: str, *tags: str) -> Job:
        service = Service(name="api", tags=tags, checks=(ServiceCheck(type="http", path=path),))
        group = TaskGroup(name="api", services=(service,), orch=GroupOptions(list_passing_only=is_gated))
        return Job(id="web", task_groups=(group,))

    assert tasks_updated(version("/new"), version("/old"), "api") == is_gated
    assert not tasks_updated(version("/old", "tag"), version("/old"), "api")


def test_a_service_that_becomes_an_endpoint_or_ceases_to_be_one_restarts() -> None:
    service, endpoint = given_state.version(0), given_state.endpoint()
    assert tasks_updated(endpoint, service, "api") and tasks_updated(service, endpoint, "api")


@cases(
    "fields, change",
    tags=({"Tags": ["new"]}, None),
    port=({"PortLabel": "other"}, "port"),
    cluster=({"Cluster": "other"}, "cluster"),
    native=({"Connect": {"SidecarService": {}, "Native": True}}, "connect: native"),
    gateway=({"Connect": {"SidecarService": {}, "Gateway": {"Proxy": {}}}}, "connect: gateway"),
    sidecar_task=({"Connect": {"SidecarService": {}, "SidecarTask": {"User": "proxy"}}}, "connect: sidecar task"),
    sidecar_port=({"Connect": {"SidecarService": {"Port": "other"}}}, "connect: sidecar port"),
)
def test_a_mesh_service_restarts_for_its(fields: dict, change: str | None) -> None:
    old, new = (
        given_state.version(0, given_state.group(Services=[{"Name": "api", "Connect": {"SidecarService": {}}, **more}]))
        for more in ({}, fields)
    )
    found = difference(new, old, "api")
    assert found is None if change is None else found.endswith(change)
