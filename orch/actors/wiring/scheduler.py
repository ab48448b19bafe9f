"""Opens a scheduler."""

from __future__ import annotations

from orch.actors.scheduler import Scheduler
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import Peers
from orch.config.settings.records import SchedulerSettings
from orch.core.scheduling.ranking.select import Shard


def open_scheduler(settings: SchedulerSettings, peers: Peers) -> Scheduler:
    """Start a scheduler, which dequeues evaluations from the leader."""
    shard = Shard(settings.number, settings.schedulers) if settings.schedulers > 1 else None
    scheduler = Scheduler(settings.name, Servers(settings.servers, peers), shard=shard)
    scheduler.start()
    return scheduler
