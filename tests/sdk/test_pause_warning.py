"""What `orch serve` says before a release that has no room beside the old replica."""

import pytest

from orch.model.values import SECOND
from orch.sdk.endpoint.serving import pause_warning


@pytest.mark.parametrize(("drain_timeout", "shown"), [(None, "1h"), ("5s", "5s"), (7 * SECOND, "7s")])
def test_the_warning_names_the_drain_timeout(drain_timeout, shown):
    assert f"wait up to {shown}" in pause_warning({"TaskGroups": [{"ShutdownDelay": drain_timeout}]})
