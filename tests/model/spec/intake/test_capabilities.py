"""The constraints with which a namespace that may not use raw_exec keeps its tasks isolated."""

from orch.model.spec.intake.capabilities import with_isolated_drivers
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
