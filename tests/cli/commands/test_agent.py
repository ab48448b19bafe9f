"""The settings with which `orch agent` starts."""

import pytest

from tests.support.host_settings import SERVER, settings_of


@pytest.mark.parametrize(("client", "follows"), [("", True), ('client { options = { "ray.ledger" = "1" } }', False)])
def test_a_setting_that_needs_the_shared_mode_fixes_the_mode(run, tmp_path, monkeypatch, client, follows):
    started = []

    async def run_agent(settings):
        started.append((settings.follows_cluster, settings.is_dedicated))

    monkeypatch.setattr("orch.cli.commands.agent.run_agent", run_agent)
    monkeypatch.setattr("orch.cli.commands.agent.use_standard_loops", lambda: started.append("loops"))
    settings_of(tmp_path, f"{SERVER}\n{client}", ray='temp_dir = "/nonexistent/ray"\ndedicated = "auto"')
    assert run("agent", "-config", str(tmp_path / "agent.hcl")).code == 0
    assert started == ["loops", (follows, False)]
