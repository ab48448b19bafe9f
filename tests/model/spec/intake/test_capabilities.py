"""The constraints with which a namespace that may not use raw_exec keeps its tasks isolated."""

from orch.model.spec.intake.capabilities import with_allowed_network, with_isolated_drivers
from orch.model.tenants.security import NamespaceCapabilities
from tests.support.cases import cases
from tests.support.given_state import group, version

NO_RAW_EXEC = NamespaceCapabilities(disabled_task_drivers=("raw_exec",))


@cases(
    "driver, rules, is_constrained",
    plugin=("plugin", NO_RAW_EXEC, True),
    python=("python", NO_RAW_EXEC, True),
    python_that_is_listed=("python", NamespaceCapabilities(enabled_task_drivers=("python",)), True),
    plugin_that_is_listed=("plugin", NamespaceCapabilities(enabled_task_drivers=("plugin",)), False),
    driver_that_always_isolates=("docker", NO_RAW_EXEC, False),
    namespace_that_may_use_raw_exec=("plugin", NamespaceCapabilities(disabled_task_drivers=("qemu",)), False),
    namespace_without_rules=("plugin", None, False),
)
def test_isolation_of(driver, rules, is_constrained):
    (given,) = version(0, group(task={"Driver": driver})).task_groups
    targets = [constraint.left_target for constraint in with_isolated_drivers(given, rules).constraints]
    assert targets == [f"${{attr.driver.{driver}.isolated}}"] * is_constrained


def test_each_driver_of_a_group_is_constrained_and_a_node_without_the_attribute_passes():
    tasks = [{"Name": name, "Driver": name} for name in ("first", "second")]
    (given,) = version(0, group(Tasks=tasks)).task_groups
    added = [
        (one.left_target, one.operand, one.right_target)
        for one in with_isolated_drivers(given, NO_RAW_EXEC).constraints
    ]
    assert added == [(f"${{attr.driver.{name}.isolated}}", "!=", "0") for name in ("first", "second")]


@cases(
    "rules, modes",
    a_disabled_host_network=(NamespaceCapabilities(disabled_network_modes=("host",)), ["bridge"]),
    only_a_bridge=(NamespaceCapabilities(enabled_network_modes=("bridge",)), ["bridge"]),
    neither_mode=(NamespaceCapabilities(disabled_network_modes=("host", "bridge")), []),
    both_modes=(NamespaceCapabilities(), []),
    no_rules=(None, []),
)
def test_the_network_of_a_run_in_a_namespace_with(rules, modes):
    (given,) = with_allowed_network(version(0, kind="batch"), rules).task_groups
    assert [network.mode for network in given.networks] == modes
