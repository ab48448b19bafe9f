"""The deployment watcher against recorded stories."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from orch.core.watchers import deployment_calls as calls
from orch.core.watchers.deployments import DeploymentWatcher
from orch.model.command_base import Command
from orch.model.encoding.codec import to_json
from orch.model.errors import UserError
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.cores.watching import Story, check_requests
from tests.vectors.errors import as_recorded

DIFFERS: Final[Mapping[str, str]] = {
    "deadline-011": "orch says in the description of an overdue deployment what the deployment waits for",
}


def test_deployments_go_as_recorded() -> None:
    check_cases(cases("cores", "health*.json"), check, DIFFERS)


def check(case: Case) -> str | None:
    story = Story(lambda ids: DeploymentWatcher(ids=ids), case["in"]["now"])
    for number, (step, expected) in enumerate(zip(case["in"]["steps"], case["expect"], strict=True), 1):
        error = None
        match step["op"]:
            case "message":
                story.message(step)
            case "wait":
                story.wait(step["for"])
            case "call":
                error = as_recorded(case["id"], expected.get("error"), call(story, step))
        where = f"step {number} {step.get('name') or step.get('method') or 'wait'}"
        difference = check_requests(story, case["id"], expected, where)
        if difference is None and step["op"] == "call" and error != expected.get("error"):
            difference = f"{where}: {error}, recorded {expected.get('error')}"
        difference = difference or check_deployments(story, expected, where)
        if difference is not None:
            return difference
    return None


def call(story: Story, step: Case) -> str | None:
    try:
        command = read_call(story, step)
    except UserError as rejected:
        return str(rejected)
    error = story.propose(command)
    story.settle()
    return error


def read_call(story: Story, step: Case) -> Command:
    view, args = story.store.snapshot(), step["args"]
    timing: dict[str, Any] = {"now": story.now, "ids": story.next_id}
    deployment_id = args["DeploymentID"]
    match step["method"]:
        case "PauseDeployment":
            return calls.pause(view, deployment_id, args.get("Pause", False), **timing)
        case "PromoteDeployment":
            return calls.promote(view, deployment_id, None if args.get("All") else args["Groups"], **timing)
        case "FailDeployment":
            return calls.fail(view, deployment_id, **timing)
        case "SetAllocHealth":
            healthy, unhealthy = args.get("HealthyAllocationIDs", ()), args.get("UnhealthyAllocationIDs", ())
            return calls.set_health(view, deployment_id, healthy=healthy, unhealthy=unhealthy, **timing)
    raise AssertionError(f"a call that this test does not know: {step['method']}")


def check_deployments(story: Story, expected: Case, where: str) -> str | None:
    for deployment_id, recorded in expected.get("deployments", {}).items():
        found = story.store.snapshot().deployment(deployment_id)
        if found is None:
            return f"{where}: deployment {deployment_id} is gone"
        response = {"Status": found.status, "StatusDescription": found.status_description}
        if any(recorded[name] != value for name, value in response.items()):
            return f"{where}: deployment is {response}, recorded {recorded}"
        for name, group in recorded["TaskGroups"].items():
            fields = to_json(found.task_groups[name])
            if any(fields.get(field) != value for field, value in group.items()):
                return f"{where}: group {name} is {fields}, recorded {group}"
    return None
