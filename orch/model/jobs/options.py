"""The `orch` blocks of a job, a group and a task, which hold what Nomad's job specification does not have."""

from orch.model.document import Items
from orch.model.jobs.fields import Duration, JobBlock, about
from orch.model.jobs.run import Run
from orch.model.jobs.setting import ONE_NODE, Setting
from orch.model.util.sizes import parse_mib


class OrchBlock(JobBlock):
    """A block of orch's own. Nomad's files mean the same in orch, because nothing else is added to their blocks."""

    OMITS_EMPTY = True


class IdleGPU(OrchBlock):
    """What happens to a task whose GPUs all stay below `below` percent for `after` ns: `fail` (or empty) or `warn`."""

    NAME = "OrchIdleGPU"

    below: int = about("Utilization in percent below which a GPU is idle.", is_required=True, is_always_shown=True)
    after: Duration = about(
        "How long the GPUs may stay idle. The task gets a warning event at half of this time.",
        is_required=True,
        is_always_shown=True,
    )
    action: str = about("`fail`, the default, or `warn`, which only records events.", is_always_shown=True)


class TaskOptions(OrchBlock):
    """A task's `orch` block. `gpus` below 1, or `gpu_memory` such as `12GiB`, is a share of one GPU."""

    NAME = "OrchTask"

    gpus: float = about(
        "Whole GPUs, or a share of one GPU if below 1.",
        json="GPUs",
        replaces_tasks=True,
        is_always_shown=True,
        setting=Setting(
            "GPUs: whole GPUs, or a share of one such as 0.5.", "gpus n", section="Resources", in_project="free"
        ),
    )
    gpu_memory: str = about(
        "A share of one GPU by memory, such as `12GiB`.",
        json="GPUMemory",
        replaces_tasks=True,
        is_always_shown=True,
        setting=Setting(in_project="free"),
    )
    gpu_model: str = about(
        "Words of the GPUs' vendor or model, such as `H100` or `amd`. Commas separate alternatives.",
        json="GPUModel",
        replaces_tasks=True,
    )
    host_share: Items[str] = about(
        "`cpu`, `memory` or both: raises the request to the task's share of its host's GPUs, TPUs or FPGAs.",
        replaces_tasks=True,
    )
    ray_driver: bool = about(
        "Lets the task connect to the Ray cluster as a driver.", replaces_tasks=True, is_always_shown=True
    )
    outputs: Items[str] = about(
        "Files and directories below `local/` that the servers store when the task exits.", replaces_tasks=True
    )
    checkpoint: str = about(
        "A directory below `local/` that the task's next allocation finds, on any node.", replaces_tasks=True
    )
    idle_gpu: IdleGPU | None = about(
        "Warns about the task, and then fails it, while all of its GPUs are idle.",
        json="IdleGPU",
        setting=Setting('Fail the run if its GPUs stay idle: `{"below": 5, "after": "1h"}`.', in_project="free"),
    )
    inputs: Items[str] = about(
        "Named data to read, such as `corpus@3:local/data`. The servers pin each entry to one version.",
        replaces_tasks=True,
    )
    publish: Items[str] = about(
        "Directories that become a name's next version when the job succeeds, such as `model:local/out`.",
        replaces_tasks=True,
    )
    fresh: Items[str] = about("Obsolete, and without effect.")

    @property
    def is_share(self) -> bool:
        return bool(self.gpu_memory) or 0 < self.gpus < 1

    def share_mb(self, card_mb: int) -> int:
        """MiB that the task may use of a GPU with that much memory; 0 if the task gets whole GPUs."""
        if self.gpu_memory:
            return parse_mib(self.gpu_memory)
        return int(card_mb * self.gpus) if self.is_share else 0


class GroupOptions(OrchBlock):
    """A group's `orch` block."""

    NAME = "OrchGroup"

    list_passing_only: bool = about(
        "Lists a service instance in orch's catalog only while all of its checks pass.", is_always_shown=True
    )


class Endpoint(JobBlock):
    """Makes a service job an endpoint. Each allocation of the job's one group is a replica."""

    NAME = "OrchEndpoint"
    OMIT_EMPTY = frozenset({"AllowedOrigins", "Sticky", "Localhost"})

    port: int = about(
        "Port that the program listens on, and finds in `PORT`. Unset: 8000, or any free port in the host's network.",
        replaces_tasks=True,
        setting=Setting(
            "Port that the program listens on. Default: the port in $PORT.", "port port", in_project="free"
        ),
    )
    check: str = about(
        "Path that responds with a status below 400 once the program is ready. Unset: `/` must give no server error.",
        replaces_tasks=True,
        setting=Setting(
            "Path that responds with a status below 400 once the program is ready, such as /health.",
            "check path",
            in_project="free",
        ),
    )
    min_replicas: int = about("Fewest replicas. With 0, an idle endpoint sleeps.", default=1)
    max_replicas: int = about("Most replicas.", default=1)
    concurrency: int = about(
        "Open requests for each replica, above which the endpoint grows.",
        default=32,
        setting=Setting(flag="concurrency n", in_project="free"),
    )
    idle_timeout: Duration = about(
        "How long a replica stays after the load last needed it.",
        default="5m",
        setting=Setting(flag="idle-timeout duration", in_project="free"),
    )
    start_timeout: Duration = about(
        "How long a replica may take to become ready, and a request may wait for a replica.",
        default="30m",
        setting=Setting(flag="start-timeout duration", in_project="free"),
    )
    max_queue: int = about(
        "Requests that may wait for a replica, at each ingress.",
        default=1000,
        setting=Setting(flag="max-queue n", in_project="free"),
    )
    max_request_size: str = about(
        "Largest body of a request.", default="1GiB", setting=Setting(flag="max-request-size size", in_project="free")
    )
    allowed_origins: Items[str] = about(
        "Origins of pages that may call the endpoint, such as `https://app.example.com`, or `*` for all.",
        setting=Setting(
            "Origin of a page that may call the endpoint, or * for all.", "allow-origin origin", in_project="trusted"
        ),
    )
    sticky: bool = about(
        "Sends all requests of one token and address to the same replica.",
        setting=Setting(flag="sticky", in_project="free"),
    )
    localhost: bool = about(
        "Gives the program `Host: localhost:PORT`, for programs that reject other names.",
        setting=Setting(flag="localhost", in_project="free"),
    )

    def nearest_count(self, count: int) -> int:
        return min(max(count, self.min_replicas), self.max_replicas)


class JobOptions(OrchBlock):
    """A job's `orch` block. `max_parallel` 0 means no limit."""

    NAME = "OrchJob"

    gang: bool = about(
        "Places, restarts and preempts all allocations of the job together.", replaces_tasks=True, is_always_shown=True
    )
    gang_within: str = about(
        "Node attribute, such as `${meta.rack}`, that has one value on all nodes of the gang.",
        is_always_shown=True,
        setting=Setting(
            "Node attribute that all nodes of a gang must share, such as meta.rack.",
            "gang-within attribute",
            section="Several nodes",
            not_for=("endpoint", "array", "kept worker"),
            array_advice=ONE_NODE,
            in_project="free",
        ),
    )
    after: Items[str] = about(
        "IDs of batch jobs in the same namespace that must succeed before this job starts.",
        is_always_shown=True,
        setting=Setting("Job that must succeed first.", "after job", also_takes="HasId", in_project="never"),
    )
    max_parallel: int = about(
        "Limit on running allocations of a batch job, or on running children of a parameterized job.",
        is_always_shown=True,
    )
    regions: Items[str] = about(
        "Regions that may run the job, in order of preference.",
        is_always_shown=True,
        setting=Setting(not_for=("endpoint", "kept worker"), in_project="trusted"),
    )
    nodes: int = about("Makes the job's one group a gang, with one member on each of this many nodes.")
    min_run_duration: Duration = about(
        "Time from its placement during which an allocation is not preempted. The namespace caps it.",
        setting=Setting(
            "Time for which the run is not preempted, such as 20m.",
            "min-run-duration duration",
            section="Resources",
            not_for=("endpoint",),
            in_project="free",
        ),
    )
    stall_timeout: Duration = about(
        "Time without output or checkpoint writes on any rank, after which the attempt counts as failed.",
        setting=Setting(
            "Save the stacks and use a retry when all ranks have been quiet for this long, such as 10m.",
            "stall-timeout duration",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint", "kept worker"),
            in_project="free",
        ),
    )
    # A shell takes no rule for exit codes, because the shell's exit code is not that of its task.
    fail_on_exit_codes: Items[int] = about(
        "Exit codes after which a task is neither restarted nor rescheduled.",
        setting=Setting(
            "Exit code that fails the run without a retry.",
            "fail-on-exit-code code",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint"),
            in_project="free",
        ),
    )
    requeue_on_exit_codes: Items[int] = about(
        "Exit codes after which the allocation or gang is queued again without using an attempt.",
        setting=Setting(
            "Exit code that queues the run again without using a retry.",
            "requeue-on-exit-code code",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint", "array"),
            array_advice="use retries to run a failed item again",
            in_project="free",
        ),
    )
    requeue_at_time_limit: bool = about(
        "Queues an allocation or gang again when `max_run_duration` has stopped it, without using an attempt.",
        setting=Setting(
            "Queue the run again at its time limit, without using a retry.",
            "requeue-at-time-limit",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint", "array"),
            array_advice="use timeout with retries to continue a long item from its checkpoint",
            in_project="free",
        ),
    )
    restore_own_files: bool = about(
        "Gives each rank of a gang only the checkpoint and output files that this rank has written.",
        setting=Setting(
            flag="restore-own-files",
            section="Several nodes",
            not_for=("shell", "endpoint", "array", "kept worker"),
            array_advice=ONE_NODE,
            in_project="free",
        ),
    )
    notify: Items[str] = about(
        "Webhooks of the namespace to notify: `team` for every event, or `team:failed,preempted`.",
        setting=Setting("Webhook to notify, such as team or team:failed.", "notify name", in_project="free"),
    )
    yield_to_endpoints: bool = about(
        "Lets any endpoint preempt the job for its capacity or quota. The job is queued again and uses no attempt.",
        setting=Setting(
            "Let an endpoint that lacks room preempt the run, which resumes later.",
            "yield-to-endpoints",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint"),
            in_project="free",
        ),
    )
    endpoint: Endpoint | None = about("Serves the job at a URL of the ingress, and scales the job by its requests.")
    run: Run | None = about(
        "Makes the job a run of an upload. The SDK and `orch run` write this block.", replaces_tasks=True
    )
    rerun: str = about(
        "Any text. A change runs the job's tasks again; `rerun()` of the SDK sets it.", replaces_tasks=True
    )
