"""What `orch operator upgrade restart` says to a cluster whose level the installed release does not support."""

from types import SimpleNamespace

import pytest

from orch.cluster import upgrade
from orch.model.errors import UserError
from orch.model.levels import Member, Release, UpgradeStatus
from tests.support.cases import cases

INSTALLED = Release(version="new", oldest=6, newest=7)


@cases(
    "level, newest, advice",
    an_unfinished_upgrade=(5, 6, "level 5: finish the last upgrade with `orch operator upgrade finalize` and repeat"),
    a_skipped_release=(5, 5, "level 5: upgrade all hosts together"),
    an_earlier_release=(8, 8, "level 8: there is no way back"),
)
def test_the_advice_after(monkeypatch, level, newest, advice):
    server = Member(role="server", id="1", host="a", release=Release(oldest=newest - 1, newest=newest))
    monkeypatch.setattr(upgrade, "_ask_leader", lambda *_: UpgradeStatus(level=level, members=(server,)))
    with pytest.raises(UserError, match=advice):
        upgrade._check_release(SimpleNamespace(label="a"), INSTALLED, {}, print)
