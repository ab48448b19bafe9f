"""Node options: what passes the checks is what the node reads."""

from __future__ import annotations

import pytest

from orch.config.settings.node_options import check_options, limits
from orch.model.errors import UserError
from orch.model.values import SECOND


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
