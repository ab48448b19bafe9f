"""No driver config key is accepted and then silently ignored."""

from __future__ import annotations

import ast
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch.drivers.configs import CONFIGS, config_problems
from orch.drivers.schema import check_config, convert
from tests.drivers.key_effects import KEY_EFFECTS, UNSUPPORTED, leaves

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("driver", CONFIGS)
def test_the_table_has_every_key_and_agrees_with_the_schema(driver: str) -> None:
    expected = {key: bool(field.unsupported) for key, field in leaves(CONFIGS[driver])}
    assert {key: test == UNSUPPORTED for key, test in KEY_EFFECTS[driver].items()} == expected


def test_every_test_in_the_table_exists() -> None:
    for test in {test for table in KEY_EFFECTS.values() for test in table.values()} - {UNSUPPORTED}:
        file, *names = test.split("::")
        scope: Any = ast.parse((ROOT / file).read_text())
        for name in names:
            scope = next((node for node in scope.body if getattr(node, "name", "") == name), None)
            assert scope is not None, f"there is no test {test}"


@pytest.mark.parametrize(
    ("driver", "key", "value", "is_warning"),
    [
        ("docker", "container_exists_attempts", 3, True),
        ("podman", "auth", [{"tls_verify": True}], True),
        ("podman", "auth", [{"tls_verify": False}], False),
        ("podman", "init_path", "/bin/tini", False),
        ("podman", "socket", "rootless", False),
    ],
)
def test_an_unsupported_key_is_reported_at_its_position(driver: str, key: str, value: Any, is_warning: bool) -> None:
    config = {"image": "a", key: value}
    (problem,) = config_problems({"TaskGroups": [{"Tasks": [{"Driver": driver, "Config": config}]}]})
    assert (problem.path, problem.is_warning) == (f"TaskGroups[0].Tasks[0].Config.{key}", is_warning)
    assert "is not supported" in problem.message
    assert check_config(config, CONFIGS[driver]) == ((problem.message,) if key == "socket" else ()), "stored jobs start"


NAMES = st.sampled_from(sorted({part for table in KEY_EFFECTS.values() for key in table for part in key.split(".")}))
VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.sampled_from(["", "1", "1.5", "true", "nan", "٣", "5m"]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(NAMES, inner, max_size=2),
    max_leaves=4,
)


@settings(max_examples=150, derandomize=True)
@given(value=VALUES)
def test_any_value_is_rejected_or_converts_to_a_valid_value(value: Any) -> None:
    for fields in CONFIGS.values():
        for name, field in fields.items():
            one = {name: field._replace(required=False)}
            if not check_config({name: value}, one):
                converted = convert({name: value}, one)
                assert (check_config(converted, one), convert(converted, one)) == ((), converted)
