"""The ports, constraints, defaults and counts that an endpoint's job gets."""

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.releases import differ_only_in_range
from orch.model.jobs.resources import AllocatedResources, PortMapping, SharedResources
from orch.model.serving.endpoints import DEFAULT_PORT, PROGRAM_PORT, RELAY_PORT, endpoint_path
from orch.model.spec.intake.endpoints import endpoint_variables, with_replicas
from orch.model.spec.intake.prepare import prepare
from orch.model.values import HOUR, MINUTE, SECOND
from tests.support.cases import cases
from tests.support.given_state import endpoint, version
from tests.support.serving import endpoint_job


def group_of(**fields):
    prepared = prepare(endpoint_job("chat", **fields))
    assert prepared.is_accepted, prepared.error
    return prepared.job.task_groups[0]


@cases(
    "fields, mode, static, dynamic, is_alone",
    no_network=({"group": {"Networks": []}}, "bridge", [], [RELAY_PORT], False),
    own_port_on_a_bridge=({"mode": "bridge", "Port": 81}, "bridge", [], [RELAY_PORT], False),
    host_network=({}, "host", [], [RELAY_PORT, PROGRAM_PORT], False),
    own_port_on_the_host=({"Port": 81}, "host", [(PROGRAM_PORT, 81)], [RELAY_PORT], True),
)
def test_network_with(fields, mode, static, dynamic, is_alone):
    group = group_of(**fields)
    (network,) = group.networks
    assert (network.mode, [port.label for port in network.dynamic_ports]) == (mode, dynamic)
    assert [(port.label, port.value) for port in network.reserved_ports] == static
    constraints = [(one.operand, one.right_target) for one in group.constraints]
    assert ("!=", "windows") in constraints
    assert ("distinct_hosts" in dict(constraints)) == is_alone


def test_a_release_proves_itself_on_one_canary_within_the_start_timeout():
    group = group_of(StartTimeout=7 * MINUTE)
    update = group.update
    assert (update.canary, update.auto_promote, update.auto_revert, update.progress_deadline) == (1, True, True, 0)
    for block in (update, group.migrate):
        assert (block.min_healthy_time, block.healthy_deadline) == (SECOND, 7 * MINUTE)
    assert (group.reschedule_policy.delay, group.reschedule_policy.max_delay) == (5 * SECOND, MINUTE)
    assert group.shutdown_delay == HOUR


def test_a_groups_own_settings_win():
    group = group_of(group={"Update": {"Canary": 0}, "ShutdownDelay": 0})
    assert (group.update.canary, group.update.auto_promote, group.shutdown_delay) == (0, False, 0)


@cases(
    "job, existing, count",
    first_submission=(endpoint(count=0), None, 1),
    first_submission_with_a_count=(endpoint(count=3), None, 3),
    minimum=(endpoint(count=1, replicas=(2, 5)), None, 2),
    after_a_stop=(endpoint(count=1), endpoint(count=4, Stop=True), 1),
    after_a_plain_service=(endpoint(count=1), version(0), 1),
    no_endpoint=(version(0), endpoint(count=4), 2),
)
def test_count_of(job, existing, count):
    assert with_replicas(job, existing).task_groups[0].count == count


@cases(
    "job, other, expected",
    other_minimum_and_count=(endpoint(), endpoint(count=2, replicas=(2, 5)), True),
    other_maximum=(endpoint(), endpoint(replicas=(0, 9)), True),
    same_range=(endpoint(), endpoint(count=2), False),
    other_code=(endpoint(), endpoint(code="b", replicas=(0, 9)), False),
    from_a_service=(version(0, Orch={"After": ["a"]}), endpoint(), False),
    to_a_service=(endpoint(), version(0), False),
)
def test_only_the_range_differs_with(job, other, expected):
    assert differ_only_in_range(job, other) == expected


@cases(
    "fields, ports, port",
    bridge=({"mode": "bridge"}, {RELAY_PORT: 20_000}, DEFAULT_PORT),
    own_port_on_a_bridge=({"mode": "bridge", "Port": 81}, {RELAY_PORT: 20_000}, 81),
    host_network=({}, {RELAY_PORT: 20_000, PROGRAM_PORT: 20_001}, 20_001),
)
def test_the_program_learns_its_port_and_prefix_with(fields, ports, port):
    shared = SharedResources(ports=tuple(PortMapping(label=label, value=value) for label, value in ports.items()))
    alloc = Allocation(allocated_resources=AllocatedResources(shared=shared))
    variables = endpoint_variables(prepare(endpoint_job("chat", **fields)).job, alloc)
    assert variables == {"PORT": str(port), "ORCH_URL_PREFIX": endpoint_path("default", "chat")}
    assert endpoint_variables(version(0), alloc) == {}


def test_the_jobs_own_blocks_win_field_by_field():
    own = {"Update": {"AutoPromote": False, "MinHealthyTime": 9 * SECOND}, "Reschedule": {"Delay": 6 * SECOND}}
    (group,) = prepare({**endpoint_job("chat"), **own}).job.task_groups
    assert (group.update.auto_promote, group.update.min_healthy_time, group.update.canary) == (False, 9 * SECOND, 1)
    assert (group.reschedule_policy.delay, group.reschedule_policy.max_delay) == (6 * SECOND, MINUTE)


def test_the_groups_own_ports_stay():
    own = {"Mode": "host", "ReservedPorts": [{"Label": "admin", "Value": 82}], "DynamicPorts": [{"Label": "metrics"}]}
    (network,) = group_of(Port=81, group={"Networks": [own]}).networks
    labels = [port.label for port in (*network.reserved_ports, *network.dynamic_ports)]
    assert labels == ["admin", PROGRAM_PORT, "metrics", RELAY_PORT]
