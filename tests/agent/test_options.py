"""Node options: the documented options match the options that the code reads."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from orch.agent.options import LIMITS, NODE_OPTIONS, check_options, limits
from orch.drivers import options as driver_options
from orch.integrations import vault
from orch.model.errors import UserError
from orch.model.values import SECOND

ROOT = Path(__file__).parents[2]
READ = re.compile(
    r'(?:config\.options\.get\(|\boptions\.get\(|_is_on\(options, |given\.get\(|STAND_IN: Final = )"([\w.]+)"'
)


def test_the_documented_options_are_exactly_those_that_are_read() -> None:
    files = [
        path
        for part in ("runtime", "devices", "integrations", "agent/ledger")
        for path in (ROOT / "orch" / part).rglob("*.py")
    ]
    others = [path for path in files if path.parent.name in ("fetch", "networking")]
    read = {name for path in files if path not in others for name in READ.findall(path.read_text())}
    read |= set(driver_options.OPTIONS)  # tests/drivers/test_gates.py checks that these are read
    assert read | set(LIMITS) | set(vault.OPTIONS) == set(NODE_OPTIONS)


def test_a_misspelled_option_is_rejected() -> None:
    check_options({"gc_max_allocs": "10"})
    with pytest.raises(
        UserError, match=r'unknown node option "docker\.volume\.enabled"; did you mean "docker\.volumes\.enabled"'
    ):
        check_options({"docker.volume.enabled": "1"})


def test_limits_are_parsed_and_invalid_limits_are_reported_together() -> None:
    good = {
        "reserved.cpu": "500",
        "reserved.reserved_ports": "22,8500-8600",
        "max_kill_timeout": "2m",
        "plugin_dir": "/p",
    }
    check_options(good)
    assert limits(good) == {"reserved_cpu": 500, "reserved_ports": "22,8500-8600", "max_kill_timeout": 120 * SECOND}
    with pytest.raises(UserError) as rejected:
        check_options({"reserved.memory": "1G", "max_dynamic_port": "70000", "reserved.reserved_ports": "ssh"})
    assert str(rejected.value).splitlines() == [
        'the option reserved.memory must be a whole number from 0 to 1000000000000, not "1G"',
        'the option max_dynamic_port must be a whole number from 1 to 65535, not "70000"',
        'the option reserved.reserved_ports must be ports such as 22,80,8500-8600, not "ssh"',
    ]
