"""The summaries behind the web UI's lists: health, paging, parse errors and what a token may see."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import pytest

from orch.core.job_state.allocs import RECENT, cause, health
from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus, DesiredTransition, TaskEvent, TaskState
from orch.model.errors import BadRequest
from orch.model.spec.schema import SCHEMA
from orch.server import ui
from orch.server.api.http.query import Query
from orch.server.api.routes.job_checks import LARGE_FILE
from orch.server.api.summaries.paging import PAGE_SIZE, page_of
from tests.support.secured import job_of, secured, shell_task

NOW: Final = 100 * RECENT


def restarted(times: int, *, at: int = NOW, state: str = "running", reason: str = "Restart within policy") -> Any:
    events = (TaskEvent(type="Terminated", time=at), TaskEvent(type="Restarting", time=at, restart_reason=reason))
    return {"t": TaskState(state=state, restarts=times, last_restart=at, events=events * times)}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"task_states": restarted(1)}, "running"),
        ({"task_states": restarted(2)}, "crash loop"),
        ({"task_states": restarted(5, reason="")}, "running"),
        ({"task_states": restarted(2, at=NOW - RECENT)}, "running"),
        ({"task_states": restarted(2, at=NOW - RECENT, state="pending"), "client_status": "pending"}, "crash loop"),
        ({"task_states": restarted(2), "client_status": "complete"}, "complete"),
        ({"task_states": restarted(2), "desired_status": "stop"}, "stopping"),
        ({"client_status": "complete", "client_description": "allocation exceeded max_run_duration"}, "failed"),
        ({"client_status": "complete", "desired_status": "stop"}, "stopped"),
        ({"client_status": "complete", "desired_status": "evict"}, "preempted"),
        ({"deployment_status": AllocDeploymentStatus(healthy=False)}, "unhealthy"),
    ],
)
def test_health_of_an_allocation(fields: dict[str, Any], expected: str) -> None:
    assert health(Allocation(**{"client_status": "running", "desired_status": "run", **fields}), NOW) == expected


def test_an_allocation_that_lost_its_gpu_to_ray_says_so() -> None:
    moved = DesiredTransition(migrate=True, no_shutdown_delay=True, reason="displaced")
    alloc = Allocation(desired_status="stop", desired_description="alloc is being migrated", desired_transition=moved)
    assert cause(alloc, NOW)[1].startswith("Ray's own tasks or actors took")


def numbers(**values: str) -> dict[str, Any]:
    query, rows = Query(values=values), range(4 * PAGE_SIZE + 2)
    return page_of(rows, query, status=lambda row: "odd" if row % 2 else "even", orders={"n": int}, show=int)


def test_pages_cover_the_filtered_rows_once_and_count_all_rows() -> None:
    pages = [numbers(status="odd", sort="-n", page=str(number)) for number in (1, 2, 3)]
    assert [row for page in pages for row in page["Items"]] == list(range(4 * PAGE_SIZE + 1, 0, -2))
    assert pages[0]["Statuses"] == {"odd": 2 * PAGE_SIZE + 1, "even": 2 * PAGE_SIZE + 1}
    assert numbers(status="odd", sort="-n", page="99") == pages[2]


@pytest.mark.parametrize("values", [{"sort": "colour"}, {"page": "-1"}, {"page": "²"}, {"page": "9" * 5000}])
def test_a_bad_sort_or_page_is_rejected(values: dict[str, str]) -> None:
    with pytest.raises(BadRequest, match=next(iter(values))):
        numbers(**values)


def test_the_diff_knows_each_duration_of_the_job_schema() -> None:
    script = (Path(ui.__file__).with_name("files") / "components" / "diff.js").read_text()
    listed = set(script.partition("const DURATIONS =")[2].split("`")[1].split())
    fields = [field for block in SCHEMA.values() for field in block.fields]
    durations = {field.json for field in fields if field.item == "duration"}
    ambiguous = durations & {field.json for field in fields if field.item != "duration"}
    assert (listed, ambiguous) == (durations - ambiguous, {"Min", "Max", "After"})


async def test_the_editor_takes_flags_and_tells_errors_in_the_variables_from_those_in_the_file(tmp_path: Path) -> None:
    task = 'task "t" {\n driver = "raw_exec"\n config { command = var.img }\n}'
    source = f'variable "img" {{ type = string }}\njob "a" {{\n group "g" {{\n{task}\n}}\n}}'
    async with secured(tmp_path) as api:
        for padding in ("", "\n" * LARGE_FILE):
            request = {"Source": source + padding, "VariableFlags": {"img": '{"lr": 0.1}'}}
            job = (await api.ok("PUT", "/v1/ui/parse", request))["Job"]
            assert job["TaskGroups"][0]["Tasks"][0]["Config"]["command"] == '{"lr": 0.1}'
            problems = (await api.ok("PUT", "/v1/ui/parse", {**request, "Variables": "\n\nimg = = 1"}))["Problems"]
            assert {(problem["InVariables"], problem["Line"]) for problem in problems} == {(True, 3)}


@pytest.mark.slow
async def test_summaries_follow_the_token_and_generated_files_plan_no_change(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("hidden", shell_task("exit 1"), Type="batch")})
        alloc = await api.alloc("hidden", "failed")
        assert (await api.ok("GET", "/v1/ui/overview"))["Problems"][0]["Broken"]["ID"] == alloc.id  # fills the caches
        outsider = await api.secret("outsider", 'namespace "other" { policy = "write" }\nnode { policy = "read" }')
        for path in (
            "overview", "jobs?namespace=*", "job?job=hidden", "source?job=hidden", "allocations?namespace=*",
            f"allocations?namespace=*&node={alloc.node_id}", f"allocation/{alloc.id}", f"node/{alloc.node_id}",
        ):  # fmt: skip
            status, text = await api.raw("GET", f"/v1/ui/{path}", token=outsider)
            assert status in (200, 403, 404) and "hidden" not in text, path

        source = await api.ok("GET", "/v1/ui/source?job=hidden")
        for padding in ("", "\n" * LARGE_FILE):
            parsed = await api.ok("PUT", "/v1/ui/parse", {"Source": source["Source"] + padding})
            plan = await api.ok("PUT", "/v1/job/hidden/plan", {"Job": parsed["Job"], "Diff": True})
            assert (source["Generated"], plan["Diff"]["Type"]) == (True, "None")
            broken = await api.ok("PUT", "/v1/ui/parse", {"Source": 'job "a" {\n  colour = 1\n}' + padding})
            assert broken["Job"] is None
            assert any(one["Line"] == 2 and "colour" in one["Message"] for one in broken["Problems"])
        for text in ("", "{", '{"TaskGroups": 1}', '{"Job": {"TaskGroups": [{"Tasks": [null]}]}}', "\0"):
            rejected = await api.ok("PUT", "/v1/ui/parse", {"Source": text})
            assert rejected["Job"] is None and rejected["Problems"], text


async def test_the_editor_rejects_an_unknown_key_in_json(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        parsed = await api.ok("PUT", "/v1/ui/parse", {"Source": '{"ID": "a", "TaskGroups": [{"Cuont": 3}]}'})
        assert (parsed["Job"], [problem["Hint"] for problem in parsed["Problems"]]) == (None, ['Did you mean "Count"?'])
