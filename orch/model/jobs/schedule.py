"""A periodic job's schedule: its next launch."""

from __future__ import annotations

from datetime import tzinfo

from orch.model.jobs.job import PeriodicConfig
from orch.model.lang.cron import BadCron, parse_cron, time_zone
from orch.model.values import SECOND


def next_launch(periodic: PeriodicConfig, after: int) -> int | None:
    """The job's next launch time after an instant (ns); None if there is none (R-775).

    With several expressions, the earliest time counts.

    Raises: BadCron for an invalid expression or time zone.
    """
    zone = time_zone(periodic.time_zone)
    launches = []
    for spec in dict.fromkeys(expressions(periodic)):
        try:
            launches.append(next_of(spec, after // SECOND, zone))
        except BadCron as error:
            raise BadCron(f'the cron expression "{spec}" is wrong: {error}') if periodic.specs else error from None
    due = min((launch for launch in launches if launch is not None), default=None)
    return None if due is None else due * SECOND


def next_of(spec: str, after: int, zone: tzinfo) -> int | None:
    """The next launch time of one cron expression, in seconds.

    Raises: BadCron.
    """
    try:
        return parse_cron(spec).next_after(after, zone)
    except BadCron as error:
        raise BadCron(f'the cron expression "{spec}" is wrong: {error}') from None


def schedule_text(periodic: PeriodicConfig) -> str:
    """Such as `0 2 * * * (UTC)`."""
    return f"{', '.join(expressions(periodic))} ({periodic.time_zone or 'UTC'})"


def expressions(periodic: PeriodicConfig) -> tuple[str, ...]:
    """The expressions of `crons`, or the single expression of `cron`."""
    return tuple(periodic.specs) or ((periodic.spec,) if periodic.spec else ())
