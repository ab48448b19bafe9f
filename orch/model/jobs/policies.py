"""The policies of a group: updates, migration, rescheduling, restarts, disconnects, its disk and scaling."""

from orch.model.document import FreeMap, Present, StrMap
from orch.model.jobs.fields import Duration, JobBlock, UInt, about


class UpdateStrategy(JobBlock):
    """The rolling update strategy. `max_parallel` 0 updates all at once, without a deployment. Times are in ns."""

    INPUT_ORDER = "stagger max_parallel health_check min_healthy_time healthy_deadline progress_deadline canary"

    stagger: Duration = about(
        "Shortest time between the starts of two batches of a system job's update.", default="30s"
    )
    max_parallel: int = about("Number of allocations replaced at a time.", default=1)
    health_check: str = about(
        "How an allocation's health is determined.", default="checks", choices=("checks", "task_states", "manual")
    )
    min_healthy_time: Duration = about("Time that an allocation must stay healthy.", default="10s")
    healthy_deadline: Duration = about(
        "Time after which an allocation that is not healthy is marked unhealthy.", default="5m"
    )
    progress_deadline: Duration = about(
        "Time without a newly healthy allocation after which the deployment fails.", default="10m"
    )
    auto_revert: bool = about("Revert to the last stable version if the deployment fails.", default=False)
    auto_promote: bool = about("Promote the canaries once all are healthy.", default=False)
    canary: int = about("Number of canary allocations to start before old ones are replaced.", default=0)

    @property
    def is_empty(self) -> bool:
        """Whether the job updates without deployments (R-116: max_parallel 0)."""
        return self.max_parallel == 0


class MigrateStrategy(JobBlock):
    """How allocations migrate off a draining node."""

    max_parallel: int = about("Number of allocations migrated at a time.", default=1)
    health_check: str = about(
        "How a replacement's health is determined.", default="checks", choices=("checks", "task_states")
    )
    min_healthy_time: Duration = about("Time that a replacement must stay healthy.", default="10s")
    healthy_deadline: Duration = about(
        "Time after which a replacement that is not healthy is marked unhealthy.", default="5m"
    )


class ReschedulePolicy(JobBlock):
    """When a failed allocation is replaced, possibly on another node. Delays are constant, exponential or fibonacci."""

    attempts: int = about("Number of replacements allowed within `interval`.", is_nullable=True)
    interval: Duration = about("Window in which attempts are counted.", is_nullable=True)
    delay: Duration = about("Delay before the first replacement.", is_nullable=True)
    delay_function: str = about(
        "How the delay grows.", is_nullable=True, choices=("constant", "exponential", "fibonacci")
    )
    max_delay: Duration = about("Upper limit of the delay.", is_nullable=True)
    unlimited: bool = about("Replace failed allocations without limit.", is_nullable=True)

    @property
    def is_enabled(self) -> bool:
        """Whether failed allocations are replaced at all (R-118)."""
        return self.attempts > 0 or self.unlimited


class RestartPolicy(JobBlock):
    """When a task that exited restarts on its node. Mode after too many attempts: `fail` or `delay`."""

    INPUT_ORDER = "interval"

    attempts: int = about("Number of restarts allowed within `interval`.", is_nullable=True)
    interval: Duration = about("Window in which restarts are counted.", is_nullable=True)
    delay: Duration = about("Delay before a restart.", is_nullable=True)
    mode: str = about(
        "What happens when the attempts are used up: fail, or wait for the next interval.",
        is_nullable=True,
        choices=("fail", "delay"),
    )
    render_templates: bool = about("Render the templates again at each restart.", is_nullable=True, replaces_tasks=True)


class DisconnectStrategy(JobBlock):
    """What happens to the allocations of a node that misses its heartbeats (R-120)."""

    lost_after: Duration = about(
        "Time for which a disconnected node may reconnect before its allocations are lost.", is_nullable=True
    )
    stop_on_client_after: Duration | None = about("Time after which a disconnected node stops the allocation itself.")
    replace: bool | None = about("Start a replacement while the node is disconnected.", default=True)
    reconcile: str = about(
        "Which allocation is kept when the node reconnects.",
        default="best_score",
        choices=("best_score", "longest_running", "keep_original", "keep_replacement"),
    )


class EphemeralDisk(JobBlock):
    """The allocation's shared directory. sticky: keep its node and data; migrate: copy the data to a new node."""

    INPUT_ORDER = "sticky migrate"

    sticky: bool = about("Prefer the same node for a replacement, and keep the data there.", default=False)
    size_mb: int = about("Size in MiB.", hcl="size", default=300)
    migrate: bool = about("Copy the data to a replacement on another node.", default=False)


class ScalingPolicy(JobBlock):
    """Bounds and rules for an autoscaler. The policy document is interpreted only by the autoscaler."""

    INPUT_ORDER = "min max policy enabled type id namespace"

    id: str = about(hcl="")
    type: str = about("`horizontal` for a group. In a task, the block's label sets the type.", if_empty="horizontal")
    target: StrMap[str] = about(hcl="")
    policy: Present[FreeMap] = about("Settings for the autoscaler.")
    min: int = about("Minimum count.", is_nullable=True)
    max: int = about("Maximum count.", is_nullable=True, is_required=True)
    enabled: bool = about("Whether the autoscaler may act.", default=True)
    create_index: UInt = about(hcl="")
    modify_index: UInt = about(hcl="")

    class Input:
        namespace: str = about(hcl="")
