"""What `orch status` says about the copies of run data."""

import pytest

from orch.cli.display.attention import _store_problems


@pytest.mark.parametrize(("responding", "is_at_risk"), [(2, True), (3, False)])
def test_data_that_only_one_running_server_has_is_at_risk(responding, is_at_risk):
    healthy = {"IsFull": False, "Error": "", "IsMigrating": False}
    servers = [{**healthy, "ID": number, "LackingBytes": 2048 * (number == 1)} for number in range(responding)]
    (item,) = _store_problems({"Servers": servers})
    assert item.text.startswith("server 1 is copying 2.0 KiB of run data")
    assert ("one more failure may lose that data" in item.text) == is_at_risk
