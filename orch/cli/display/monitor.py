"""Follows an evaluation, and then its deployment, until both are terminal."""

from __future__ import annotations

import time
from typing import Final

from orch.cli.command import Call
from orch.cli.display.render import moment, short
from orch.cli.display.shapes import shown
from orch.cli.display.tables import (
    DEPLOYMENT_OVER,
    alloc_list,
    deployment_text,
    placement_failures,
    waiting_for_capacity,
)
from orch.model import responses
from orch.sdk.client import api

POLL: Final = "1s"
"""Wait time of each blocking query."""
UNPLACED: Final = 2
DONE: Final = ("complete", "failed", "canceled")


def monitor(call: Call, eval_id: str, *, verbose: bool = False) -> int:
    """Monitor an evaluation and return the exit code: 2 if an allocation was not placed or did not become healthy."""
    follower = _Follower(call, verbose)
    return follower.follow(eval_id)


class _Follower:
    """Follows one evaluation chain, and tracks what has been printed."""

    def __init__(self, call: Call, verbose: bool) -> None:
        self._call = call
        self._verbose = verbose
        self._status = ""
        self._allocs: dict[str, str] = {}
        self._deployment = ""

    def follow(self, eval_id: str) -> int:
        call = self._call
        name = short(eval_id, self._verbose)
        self._head(f'Monitoring evaluation "{name}"')
        request = api.get_evaluation(eval_id)
        with call.trying("Error: cannot read the evaluation"):
            for found in request.watch(call.client, POLL):
                self._print_eval(evaluation := shown(request, found))
                if evaluation["Status"] in DONE:
                    break
        if not evaluation["FailedTGAllocs"]:
            self._head(f'Evaluation "{name}" finished with status "{evaluation["Status"]}"')
        else:
            self._head(f'Evaluation "{name}" finished with status "{evaluation["Status"]}"'
                       ", and some allocations are unplaced:")  # fmt: skip
            for title, reasons in placement_failures(evaluation["FailedTGAllocs"], "      "):
                self._line(f"{title}\n{reasons}")
            if self._call.program != "nomad":
                self._line(f"For reasons and suggestions: {self._call.command_for('eval status -explain', name)}")
            if evaluation["BlockedEval"]:
                blocked = short(evaluation["BlockedEval"], self._verbose)
                self._line(waiting_for_capacity(blocked))
        return self._after(evaluation)

    def _after(self, evaluation: responses.Evaluation) -> int:
        """Continue with the next evaluation or the deployment."""
        if evaluation["NextEval"]:
            return self.follow(evaluation["NextEval"])
        if self._deployment:
            self._head(f'Following deployment "{short(self._deployment, self._verbose)}"')
            status = follow_deployment(self._call, self._deployment, verbose=self._verbose)
            return 0 if status == "successful" and not evaluation["FailedTGAllocs"] else UNPLACED
        return UNPLACED if evaluation["FailedTGAllocs"] else 0

    def _print_eval(self, evaluation: responses.Evaluation) -> None:
        """Print the changes since the last poll."""
        if not self._status:
            if evaluation["TriggeredBy"] == "node-update" or not evaluation["JobID"]:
                self._line(f'Evaluating node "{short(evaluation["NodeID"], self._verbose)}"')
            else:
                self._line(f'Evaluating job "{evaluation["JobID"]}"')
        allocs = self._call.read(api.get_evaluation_allocations(evaluation["ID"]))
        for one in allocs:
            self._print_alloc(one, evaluation)
        is_stop = evaluation["TriggeredBy"] == "job-deregister"  # succeeds however the last deployment ended
        if evaluation["DeploymentID"] and not self._deployment and not is_stop:
            self._deployment = evaluation["DeploymentID"]
            self._line(f'Part of deployment "{short(self._deployment, self._verbose)}"')
        status = evaluation["Status"]
        if (self._status or "pending") != status:
            self._line(f'Evaluation went from "{self._status or "pending"}" to "{status}"')
        self._status = status

    def _print_alloc(self, alloc: responses.AllocationListStub, evaluation: responses.Evaluation) -> None:
        before = self._allocs.get(alloc["ID"])
        name, status = short(alloc["ID"], self._verbose), alloc["ClientStatus"]
        self._allocs[alloc["ID"]] = status
        if before is None:
            verb = "modified" if alloc["CreateIndex"] < evaluation["CreateIndex"] else "created"
            node = short(alloc["NodeID"], self._verbose)
            self._line(f'Allocation "{name}" {verb}: node "{node}", group "{alloc["TaskGroup"]}"')
        elif before != status:
            why = f" ({alloc['ClientDescription']})" if alloc["ClientDescription"] else ""
            self._line(f'Allocation "{name}" went from "{before}" to "{status}"{why}')

    def _head(self, text: str) -> None:
        self._call.say(f"{self._call.bold('==>')} {moment(time.time_ns())}: {text}")

    def _line(self, text: str) -> None:
        self._call.say(f"    {moment(time.time_ns())}: {text}")


def follow_deployment(call: Call, id: str, *, verbose: bool = False) -> str:
    """Print a deployment whenever it changes, and return its final status.

    If the deployment fails and the job auto-reverts, the rollback's deployment is followed too.
    """
    if call.is_terminal and call.has_colours:
        from orch.cli.display.progress import watch_deployment

        deployment = watch_deployment(call, id)
    else:
        deployment = _print_deployment(call, id, verbose=verbose)
    groups = deployment["TaskGroups"] or {}
    if deployment["Status"] != "failed" or not any(state["AutoRevert"] for state in groups.values()):
        return deployment["Status"]
    newer = _rollback(call, deployment)
    if newer:
        follow_deployment(call, newer, verbose=verbose)
    return "failed"


def _print_deployment(call: Call, id: str, *, verbose: bool) -> responses.Deployment:
    states, last = api.get_deployment(id).watch(call.client, POLL), ""
    while True:
        with call.trying("Error: cannot get the deployment"):
            deployment = next(states)
            text = deployment_text(deployment, call.bold, verbose=verbose)
            if verbose:
                allocs = call.read(api.get_deployment_allocations(id))
                text += f"\n\n{call.bold('Allocations')}\n{alloc_list(allocs, verbose=True)}"
        if text != last:  # a blocking query also returns on timeout
            call.say(f"\n{moment(time.time_ns())}\n{text}")
        if deployment["Status"] in DEPLOYMENT_OVER:
            return deployment
        last = text


def _rollback(call: Call, failed: responses.Deployment) -> str:
    """The ID of the deployment that rolls back a failed deployment; empty if none starts."""
    deadline = time.monotonic() + 5
    while time.monotonic() < deadline:
        latest = call.read(api.get_job_deployment(failed["JobID"], namespace=failed["Namespace"]))
        if latest and latest["ID"] != failed["ID"]:
            return latest["ID"]
        time.sleep(0.2)
    return ""
