"""Each flag of `orch agent` has the effect of its key in a configuration file."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from orch.config.files import Config, load
from tests.support.agent_flags import KEYS, given

VAULT: Final = 'vault { enabled = true address = "http://127.0.0.1:1" }'


def settings(config: Config) -> object:
    return {key: one.value for key, one in config.values.items()}, config.host


@pytest.mark.parametrize("line", KEYS)
def test_a_flag_sets_its_key(tmp_path: Path, line: str) -> None:
    (base := tmp_path / "a.hcl").write_text(VAULT)
    (key := tmp_path / "b.hcl").write_text(KEYS[line])
    assert settings(load([base], given(line.split()[1]))) == settings(load([base, key])) != settings(load([base]))
