"""Decides from API responses whether a job has reached a goal, may still reach it, or never will. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from orch.model import responses
from orch.model.errors import OrchError
from orch.model.runs.run_json import calls_of

OVER: Final = ("complete", "failed", "lost")
"""The terminal client statuses of an allocation."""
GOALS: Final = ("running", "healthy", "complete")


def failure_of(alloc: responses.AllocationListStub) -> str:
    """Why a terminal allocation did not finish its work, as the servers recorded it; empty if it did, or still runs."""
    how = alloc.get("Termination")
    if alloc["ClientStatus"] not in OVER:
        return ""
    if how is None:
        raise OrchError("the servers do not report why an allocation terminated: upgrade them to this release of orch")
    if how["Reason"] == "success":
        return ""
    if how["Reason"] == "time limit":
        return "it was stopped at its time limit (max_run_duration)"
    if how["Task"]:
        return f"task {how['Task']!r}: {how['Message']}"
    state = "was stopped" if alloc["ClientStatus"] == "complete" else f"is {alloc['ClientStatus']}"
    return f"it {state}: {how['Message']}"


def status_of(alloc: responses.AllocationListStub) -> str:
    """The client status; for an allocation that is `complete` only because it was stopped, the reason for the stop."""
    reason = (alloc.get("Termination") or {}).get("Reason")
    return reason if alloc["ClientStatus"] == "complete" and reason and reason != "success" else alloc["ClientStatus"]


def failing_task(alloc: responses.AllocationListStub) -> str:
    """The task that failed, else a task that was restarted or could not be set up; empty if there is none."""
    states = alloc["TaskStates"] or {}
    marked = (name for key in ("Failed", "Restarts") for name, state in states.items() if state[key])
    # A failed set-up of the whole allocation marks no task as failed, and leaves only this event.
    noted = (name for name, state in states.items() for one in state["Events"] or () if one["Type"] == "Setup Failure")
    return next(marked, "") or next(noted, "")


def _holds_slot(alloc: responses.AllocationListStub) -> bool:
    status = alloc.get("DeploymentStatus")
    is_canary = status is not None and status["Canary"]
    return alloc["DesiredStatus"] == "run" and alloc["ClientStatus"] not in ("complete", "lost") and not is_canary


def _failing_checks(alloc: responses.AllocationListStub) -> list[responses.CheckState]:
    return [check for check in alloc.get("Checks") or () if check["Status"] == "failure"]


def last_error(alloc: responses.AllocationListStub) -> str:
    """The event that says why the troubled task exited or did not start, or else a failing check."""
    task = failing_task(alloc)
    if not task and (checks := _failing_checks(alloc)):
        return f"check {checks[0]['Check']!r} of service {checks[0]['Service']!r} fails: {checks[0]['Output']}"
    events = ((alloc["TaskStates"] or {})[task]["Events"] or ()) if task else ()
    last_start = max((position for position, event in enumerate(events) if event["Type"] == "Started"), default=-1)
    causes = [
        event["DisplayMessage"]
        for position, event in enumerate(events)
        if event["Type"] == "Terminated"
        or ("Fail" in event["Type"] and position > last_start)  # a later start has overcome the failure
        or (event.get("FailsTask") and event["Type"] != "Not Restarting")
    ]
    return f"task {task!r}: {causes[-1]}" if causes else ""


@dataclass(frozen=True)
class Progress:
    """The present version of a job with its evaluations, allocations and newest deployment."""

    job: responses.Job
    evals: Sequence[responses.Evaluation]
    allocs: Sequence[responses.AllocationListStub]
    deployment: responses.Deployment | None = None
    outcome: responses.Outcome | None = None
    """The servers' outcome of a job that is dead. Where it is given, it decides."""

    @cached_property
    def newest(self) -> list[responses.AllocationListStub]:
        """The latest allocation of this version in each slot."""
        by_node = self.job["Type"] in ("system", "sysbatch")
        slots = {
            (alloc["Name"], by_node and alloc["NodeID"]): alloc
            for alloc in sorted(self.allocs, key=lambda alloc: alloc["CreateIndex"])
            if alloc["JobVersion"] == self.job["Version"]
        }
        return [alloc for alloc in slots.values() if self._is_wanted(alloc)]

    def _is_wanted(self, alloc: responses.AllocationListStub) -> bool:
        """Not scaled away, nor a system allocation whose node has left."""
        if self.job["Type"] == "system":
            return alloc["DesiredStatus"] == "run"
        if self.job["Type"] == "service" and _holds_slot(alloc):  # scaling down can leave gaps in the indexes
            return True
        return int(alloc["Name"].rpartition("[")[2][:-1]) < self._counts.get(alloc["TaskGroup"], 0)

    @cached_property
    def _counts(self) -> dict[str, int]:
        """Without the groups that this version does not update, because their content has failed."""
        left_out = self.job.get("RejectedGroups") or ()
        return {group["Name"]: group["Count"] or 0 for group in self.job["TaskGroups"] if group["Name"] not in left_out}

    @property
    def is_scheduling(self) -> bool:
        """Whether a scheduler has yet to place something, now or later."""
        return any(one["Status"] in ("pending", "blocked") for one in self.evals)

    @property
    def _options(self) -> responses.JobOptions:
        return self.job.get("Orch") or {}

    @property
    def may_place(self) -> bool:
        """Whether more allocations may come. A job that is held, or waits for an exit, has no open evaluation."""
        may_wait = any(self._options.get(name) for name in ("Gang", "After", "MaxParallel"))
        return self.is_scheduling or (may_wait and self.job["Status"] != "dead")

    @property
    def description(self) -> str:
        """The server's reason why the job waits, or why it will never start."""
        return self.job.get("StatusDescription") or ""

    @property
    def unplaced(self) -> responses.Evaluation | None:
        """The evaluation that explains why allocations are missing."""
        failed = [one for one in self.evals if one.get("FailedTGAllocs")]
        is_missing = len(self.newest) < sum(self._counts.values()) or self.is_scheduling
        is_held = bool(self.description) and not self.is_scheduling
        return max(failed, key=lambda one: one["ModifyIndex"]) if failed and is_missing and not is_held else None

    @property
    def is_waiting(self) -> bool:
        """Whether work waits to be placed. One worker of a map or an array is enough to do all the work."""
        has_worker = any(status_of(alloc) in ("pending", "running", "complete") for alloc in self.newest)
        if has_worker and calls_of(self.job) is not None and not self._options.get("Gang"):
            return False
        return bool(self.unplaced or self.description) and not self.is_gang_stopping

    @property
    def is_gang_stopping(self) -> bool:
        """Whether members of a broken gang are still exiting; only then is it known if the gang restarts."""
        stopping = (one["DesiredStatus"] != "run" and one["ClientStatus"] not in OVER for one in self.newest)
        return bool(self._options.get("Gang")) and any(stopping)

    @property
    def is_over(self) -> bool:
        """Whether nothing runs, and nothing more will be placed."""
        has_ended = all(alloc["ClientStatus"] in OVER for alloc in self.allocs)
        return has_ended and (self.job["Stop"] or not self.may_place)

    @property
    def _own_deployment(self) -> responses.Deployment | None:
        found, job = self.deployment, self.job
        is_own = found and (found["JobVersion"], found["JobCreateIndex"]) == (job["Version"], job["CreateIndex"])
        return found if is_own and any(self._counts.values()) else None  # at a count of 0, a deployment only waits

    @property
    def _is_outdated(self) -> bool:
        """Whether the job was replaced between the reads, as by a revert, so that its own deployment is not seen."""
        found, job = self.deployment, self.job
        if found is None:
            return False
        return (found["JobCreateIndex"], found["JobVersion"]) > (job["CreateIndex"], job["Version"])

    @property
    def rollout_index(self) -> int:
        """The index after which the present version's running deployment changes next; 0 if none is running."""
        deployment = self._own_deployment
        return deployment["ModifyIndex"] if deployment and deployment["Status"] == "running" else 0

    def has_reached(self, goal: str) -> bool:
        """Whether every allocation that the job asks for is at the goal."""
        if self.outcome is not None and self.outcome["Reason"] and (goal == "complete" or not self.job["Stop"]):
            return self.outcome["Status"] == "complete"
        if self.job["Stop"] or (goal == "complete" and self.job["Type"] in ("batch", "sysbatch")):
            return False  # only the servers know whether more allocations are due
        if goal == "healthy" and self._is_outdated:
            return False
        if goal == "healthy" and (deployment := self._own_deployment):
            return deployment["Status"] == "successful"
        if self._options.get("Gang") and any(alloc["DesiredStatus"] != "run" for alloc in self.newest):
            return False
        statuses = ("complete",) if goal == "complete" else ("running", "complete")
        return len(self.newest) >= sum(self._counts.values()) and all(
            alloc["ClientStatus"] in statuses and not failure_of(alloc) for alloc in self.newest
        )

    @property
    def culprit(self) -> responses.AllocationListStub | None:
        """The allocation that best explains a failure or a delay."""
        failed = [alloc for alloc in self.newest if failure_of(alloc)]
        earlier = [alloc for alloc in self.allocs if alloc["JobVersion"] == self.job["Version"] and failing_task(alloc)]
        failed.sort(key=lambda alloc: (bool(alloc["FollowupEvalID"]), alloc["DesiredStatus"] != "run"))
        return next(iter(failed + earlier + list(filter(_failing_checks, self.newest))), None)

    def dead_end(self, goal: str) -> str:
        """Why the goal cannot be reached any more; empty while it can."""
        if self.job["Stop"]:
            return "it was stopped"
        if (self.job["Periodic"] or self.job["ParameterizedJob"]) and not self.job["ParentID"]:
            return "a periodic or parameterized job runs nothing itself; wait for a job that it launches"
        if self.description and self.job["Status"] == "dead":
            return self.description
        if self._options.get("Gang"):
            if self.job["Status"] != "dead":
                return ""
            if (alloc := self.culprit) is not None and (reason := failure_of(alloc)):
                return f"the gang will not be restarted after {alloc['Name']}: {reason}"
        deployment = self._own_deployment
        if deployment and deployment["Status"] in ("failed", "cancelled"):
            return f"its deployment finished: {deployment['StatusDescription']}"
        is_rolling = deployment is not None and deployment["Status"] != "successful"
        may_replace = any(
            one["Status"] == "blocked" or (one["Status"] == "pending" and not one.get("WaitUntil"))
            for one in self.evals
        )
        others_take_over = (calls_of(self.job) or 0) > 1 and self.job["Status"] != "dead"
        if not (may_replace or is_rolling or others_take_over):
            for alloc in self.newest:
                if (reason := failure_of(alloc)) and not (alloc["FollowupEvalID"] and self.may_place):
                    fate = "has failed" if self.job["Type"] == "system" else "will not be rescheduled"
                    return f"{alloc['Name']} {fate}: {reason}"
        if self.outcome is not None and self.outcome["Reason"]:
            return self.outcome["Message"]
        if self.job["Status"] == "dead" and not self.is_scheduling:
            return "it has finished, and not all of its allocations are on record"
        return ""


def why_unplaced(group: responses.Explanation) -> str:
    """One group of a placement report: what keeps it off the nodes, and what would help."""
    filtered = (group["Obstacles"] or ())[:5]
    reasons = [f"{line['Count']} node(s): {'; '.join(line['Obstacles'] or ())}" for line in filtered]
    fixes = [f"To fix: {one['Text']}" for one in (group["Remedies"] or ())[:3]]
    if not reasons and not group["Fits"]:
        reasons = ["no node has capacity left" if group["Nodes"] else "no node is ready"]
    lines = reasons + fixes
    return f"\ngroup {group['Group']!r} has {group['Missing']} unplaced allocation(s):" + "".join(
        f"\n  {one}" for one in lines
    )
