"""Decides which of an ingress's load reports its server passes on to all servers.

An ingress reports every second. For example, if one request ends at 10 s, the reports of 10 s and 11 s are passed on,
because the second shows that the load is over. Then only those of 14 s, 17 s and so on follow, as heartbeats.
"""

from __future__ import annotations

from typing import Final, final

from orch.model.serving.endpoint_load import LoadReport

QUIET_REPORT_SECONDS: Final = 3.0
"""How often an ingress without any request is reported. An endpoint sleeps at most this much later for that."""


@final
class ReportFilter:
    """Drops the reports that say nothing new, so that idle endpoints cost the servers little (stateful)."""

    def __init__(self) -> None:
        self._previous = LoadReport()
        self._heartbeat_due = 0.0

    def passes(self, report: LoadReport, now: float, *, has_endpoints: bool) -> bool:
        """Whether the servers need this report. A cluster without endpoints needs no heartbeats."""
        previous, self._previous = self._previous, report
        has_changed = bool(report.loads or previous.loads) or report.ready != previous.ready
        is_heartbeat = has_endpoints and now >= self._heartbeat_due
        if not (has_changed or is_heartbeat):
            return False
        self._heartbeat_due = now + QUIET_REPORT_SECONDS
        return True
