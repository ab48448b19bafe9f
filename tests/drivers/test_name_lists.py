"""A misspelt entry in a node's lists of drivers or template functions gives a warning."""

import pytest

from orch.drivers.name_lists import unknown_names


@pytest.mark.parametrize("option", ["driver.allowlist", "driver.denylist", "user.checked_drivers"])
def test_an_unknown_driver_gets_a_suggestion(option: str) -> None:
    assert list(unknown_names({option: "exec,dokcer"})) == [
        f'the option {option} lists "dokcer", which is not a driver; did you mean "docker"?'
    ]


def test_a_pattern_that_matches_no_function_gets_a_suggestion() -> None:
    (warning,) = unknown_names({"template.function_denylist": "nomadvar,file,sprig_*,secret,key,scratch,plugin"})
    assert warning.endswith('lists "nomadvar", which matches no template function; did you mean "nomadVar"?')


def test_defaults_and_plugin_drivers_give_no_warning() -> None:
    assert not list(unknown_names({}))
    assert not list(unknown_names({"driver.allowlist": "virt,qemu"}, ["virt"]))
