"""The web UI's lists filter and count a kept worker by the state that its row shows."""

from types import SimpleNamespace

import pytest

from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.routes import ui_data
from orch.server.api.summaries import live_rows
from orch.server.api_state import ApiState
from tests.support import run_blocks
from tests.support.given_state import state_of
from tests.support.state_commands import make_alloc, make_job


@pytest.fixture
def server():
    """Two kept workers, of which only `busy` has a call."""
    names = ("busy", "resting")
    jobs = [make_job(name, kind="batch", Status="running", Orch=run_blocks.kept_worker()) for name in names]
    state = state_of(*jobs, *(make_alloc(name, name, client_status="running") for name in names))

    async def ask(_, request):
        return SimpleNamespace(is_idle=request.job[1] == "resting")

    return SimpleNamespace(state=lambda: state, call_logs=SimpleNamespace(ask=ask), api_state=ApiState())


@pytest.mark.parametrize("order", ["status", "name"])
@pytest.mark.parametrize(("status", "job_id"), [("running", "busy"), ("idle", "resting")])
async def test_the_status_filter_tells_idle_from_running(server, order, status, job_id):
    page = await live_rows.search_jobs(server.state(), Query(values={"status": status, "sort": order}), server)
    assert [(row["ID"], row["Status"]) for row in page["Items"]] == [(job_id, status)]
    assert page["Statuses"] == {"running": 1, "idle": 1}


async def test_the_overview_counts_as_the_list_does(server):
    found = ui_data.overview(server.state(), Query())
    shown = await in_time_slices(found.body()) | await found.more_fields(server)
    assert shown["Jobs"] == {"running": 1, "idle": 1}
