"""The periodic job of a run with `cron`. Each launch gets the upload and the secrets of the job's current release."""

from __future__ import annotations

import time
from collections.abc import Mapping
from secrets import token_hex
from typing import Any, Final, final

import msgspec

from orch.model.errors import Conflict, NotFound
from orch.model.lang.cron import BadCron, parse_cron, time_zone
from orch.model.runs.listing import JobListing
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.settings.serve_options import NAME
from orch.task.pasting import shell_command

_FOR_ONE_RUN: Final = ("after", "resume", "ports", "regions")


@final
class ScheduleOptions(RunOptions):
    """Each instance is a new release."""

    def __init__(self, settings: RunSettings, cron: str, zone: str | None) -> None:
        """Raises: TypeError."""
        if not (isinstance(name := settings.get("name"), str) and NAME.fullmatch(name)):
            raise TypeError(
                "a schedule needs a name, as in -name nightly, of up to 64 letters, digits, dashes and underscores"
            )
        if wrong := [setting for setting in _FOR_ONE_RUN if settings.get(setting)]:
            raise TypeError(f"{wrong[0]} is for a single run, and cannot be combined with cron")
        next_launch(cron, zone)
        self._name = name
        self._periodic = {"crons": [cron], "time_zone": zone or "UTC", "prohibit_overlap": True}
        self.release = token_hex(8)
        super().__init__(settings)

    def _job_id(self, program: str) -> str:
        return self._name

    def _kind_of_job(self) -> dict[str, Any]:
        return {**super()._kind_of_job(), "periodic": self._periodic}

    def _run_block(self, shared: Mapping[str, object]) -> dict[str, object]:
        return {**super()._run_block(shared), "release": self.release}

    def _check_names(self, client: Client, namespace: str) -> None:
        super()._check_names(client, namespace)
        try:
            job: Any = api.get_job(self._name, namespace=namespace).send(client)
        except NotFound:
            return
        if not (job["Periodic"] and (job.get("Orch") or {}).get("Run")):
            purging = shell_command("orch job stop -purge", self._name)
            raise Conflict(f"job {self._name!r} is no scheduled run: choose another name, or run `{purging}`")
        if job.get("Owner") and not job["Stop"] and not self._is_own(client, namespace):
            raise Conflict(
                f"the schedule {self._name!r} belongs to {job['Owner']}: choose another name, or end that schedule "
                f"with `{shell_command('orch cancel', self._name)}`"
            )

    def _is_own(self, client: Client, namespace: str) -> bool:
        reply = client.get("/v1/runs/list", match=self._name, mine=True, namespace=namespace)
        return any(job.id == self._name for job in msgspec.convert(reply.data or {}, JobListing).jobs)


def next_launch(cron: object, zone: object) -> int:
    """In seconds. Raises: TypeError for a schedule that is invalid, or that has no further launch."""
    if not isinstance(cron, str) or not isinstance(zone, str | None):
        raise TypeError('cron and time_zone are texts, such as "0 2 * * *" and "Europe/Berlin"')
    try:
        local = time_zone(zone or "UTC")
    except BadCron as error:
        raise TypeError(f"the time zone {zone!r:.80} cannot be used: {error}") from None
    try:
        launch = parse_cron(cron).next_after(int(time.time()), local)
    except BadCron as error:
        raise TypeError(f"{cron!r:.80} is not a cron expression such as '0 2 * * *': {error}") from None
    if launch is None:
        raise TypeError(f"the cron expression {cron!r:.80} names no time in the future")
    return launch
