"""The API over TLS, where both sides show certificates."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.certificates import client_tls, make
from tests.support.plain_cluster import plain_cluster
from tests.support.vectors import files
from tests.vectors.api.playing import load_player
from tests.vectors.api.scenarios import EVERYWHERE


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_scenarios_over_tls_are_answered_as_recorded(tmp_path: Path) -> None:
    player = load_player()
    recorded = (one for path in files("api", "*.json") for one in player.scenarios_in(path))
    scenarios = [one for one in recorded if one.get("profile") == "tls"]
    if not scenarios:
        pytest.skip("no scenarios over TLS")
    make(tmp_path, "-server")
    make(tmp_path, "-cli")
    own = client_tls(tmp_path)
    with plain_cluster("tls", str(tmp_path)) as address:
        actor = player.Agent(address, ca_cert=own.ca, client_cert=own.cert, client_key=own.key)
        wrong = [problem for scenario in scenarios for problem in _problems(player, player.Player(actor, {}), scenario)]
    assert not wrong, "\n".join(wrong)


def _problems(player: Any, actor: Any, scenario: dict[str, Any]) -> Iterator[str]:
    for number, step in enumerate(scenario["steps"]):
        response = actor.play(step)
        for problem in player.judge(step, response) if response is not None and "expect" in step else ():
            if not any(entry.covers(scenario["id"], number, problem) for entry in EVERYWHERE):
                yield f"{scenario['id']} step {number} ({step.get('what')}): {problem[:300]}"
