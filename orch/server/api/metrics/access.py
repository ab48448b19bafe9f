"""Which series a caller gets: those about what its token may list.

The series that describe only the server's own work name no job, node or quota, and every caller gets them.
"""

from __future__ import annotations

from typing import Final, final

from orch.core.acl.acl import ACL
from orch.core.state.snapshot import Snapshot
from orch.server.api.metrics.formats import Series, names_of

_OF_SERVERS: Final = ("nomad.nomad.autopilot.", "nomad.orch.server.")


@final
class Access:
    """One caller's view of a scrape. It keeps nothing of the state, and so may be used on a thread."""

    def __init__(self, acl: ACL, state: Snapshot) -> None:
        self._acl = acl
        self._reads_nodes = acl.allows_level("node", "read")
        self._own_quotas = {namespace.quota for namespace in state.namespaces() if acl.knows(namespace.name)}
        self._listed: dict[str, bool] = {}

    @property
    def needs_nodes(self) -> bool:
        """Whether any series that a node reports could be shown."""
        return self._reads_nodes or self._acl.allows("*", "list-jobs")

    def lists_jobs(self, namespace: str) -> bool:
        """The result is kept, because a scrape asks for each series."""
        if namespace not in self._listed:
            self._listed[namespace] = self._acl.allows(namespace, "list-jobs")
        return self._listed[namespace]

    def shows(self, series: Series) -> bool:
        """Whether the token may list everything that the series names."""
        labels = series.labels
        if ("node_id" in labels or "node_pool" in labels) and not self._reads_nodes and "task" not in labels:
            return False
        if namespace := labels.get("namespace"):
            return self.lists_jobs(namespace)
        if "quota_name" in labels:
            return labels["quota_name"] in self._own_quotas or self._acl.allows_level("quota", "read")
        return not names_of(series)[0].startswith(_OF_SERVERS) or self._acl.allows_level("operator", "read")
