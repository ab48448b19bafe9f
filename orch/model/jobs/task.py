"""A task and the blocks inside it."""

from orch.model.document import FreeMap, Items, StrMap
from orch.model.jobs.constraint import Affinity, Constraint
from orch.model.jobs.fields import Duration, JobBlock, about
from orch.model.jobs.lazy_block import LazyBlock
from orch.model.jobs.options import TaskOptions
from orch.model.jobs.policies import RestartPolicy, ScalingPolicy
from orch.model.jobs.resources import Resources
from orch.model.jobs.service import Identity, LogConfig, Service
from orch.model.jobs.setting import Setting
from orch.model.volumes.volume import VolumeMount


class ConsulConfig(JobBlock):
    """The Consul cluster, namespace and partition that a group or task uses."""

    namespace: str = about(unsupported="Services and keys are in Consul's default namespace.")
    cluster: str = about("Consul cluster for the services and templates.", if_empty="default")
    partition: str = about("Runs only on nodes whose Consul agent is in this partition.")


class VaultConfig(JobBlock):
    """How a task obtains and receives its Vault token."""

    INPUT_ORDER = "policies"

    role: str = about("Role that the task logs in with. Default: the auth method's default role.")
    namespace: str = about("Vault namespace that the task logs in to.", default="")
    cluster: str = about("Vault cluster that the task logs in to.", if_empty="default")
    env: bool = about("Set VAULT_TOKEN, VAULT_ADDR and VAULT_NAMESPACE.", default=True, is_preset=True)
    disable_file: bool = about("Do not write the token to `secrets/vault_token`.", default=False, is_preset=True)
    change_mode: str = about(
        "Action when the token changes.", default="restart", choices=("noop", "restart", "signal"), is_preset=True
    )
    change_signal: str = about('Signal to send with change_mode = "signal".', default="SIGHUP")
    allow_token_expiration: bool = about("Do not renew the token.", default=False)

    class Input:
        policies: Items[str] = about(
            unsupported="Tasks log in with a workload identity: attach the policies to a Vault role, and set `role`."
        )


class Artifact(JobBlock):
    """A file, archive or repository fetched before a task starts."""

    getter_source: str = about("URL: http, https, git, s3 or gcs.", hcl="source", default="")
    getter_options: StrMap[str] = about("Download options, such as `checksum`.", hcl="options", drops_empty=True)
    getter_headers: StrMap[str] = about("HTTP request headers.", hcl="headers", drops_empty=True)
    getter_mode: str = about(
        "Whether the destination is a file or a directory.", hcl="mode", default="any", choices=("any", "file", "dir")
    )
    getter_insecure: bool = about("Accept any TLS certificate of the source.", hcl="insecure", default=False)
    relative_dest: str = about("Path in the task directory. Default: `local/`.", hcl="destination", is_nullable=True)
    chown: bool = about("Give the files to the task's user.")


class WaitConfig(JobBlock):
    """How long a template waits for its data to settle."""

    min: Duration | None = about("Time for which the data must be stable before a change is rendered.")
    max: Duration | None = about("Longest delay of a change. Default: four times `min`.")


class ChangeScript(JobBlock):
    """A command that runs in the task when a rendered template changes."""

    command: str = about("Program to run in the task.", default="")
    args: Items[str] = about("Arguments of the program.", default=[], is_preset=True)
    timeout: Duration = about("Time after which the script fails.", default="5s", is_preset=True)
    fail_on_error: bool = about("Fail the task if the script fails.", default=False, is_preset=True)
    run_on_first_render: bool = about("Also run the script when the task has started.", default=False, is_preset=True)


class Template(JobBlock):
    """A file rendered from a template, and what happens when its data changes."""

    INPUT_ORDER = "source_path dest_path embedded_tmpl change_mode change_script change_signal once"

    source_path: str = about("File that holds the template, instead of `data`.", hcl="source", default="")
    dest_path: str = about("Path in the task directory.", hcl="destination", default="")
    embedded_tmpl: str = about("Text of the template.", hcl="data", default="")
    change_mode: str = about(
        "Action when the rendered file changes.",
        default="restart",
        choices=("noop", "restart", "signal", "script"),
        is_preset=True,
    )
    change_signal: str = about('Signal to send with change_mode = "signal".', is_nullable=True)
    change_script: ChangeScript | None = about('Script to run with change_mode = "script".')
    splay: Duration = about("Longest random delay before the action.", default="5s", is_preset=True)
    once: bool = about("Render the file once, and ignore changes of the data.", default=False)
    perms: str = about('File mode in octal, such as "644".', default="0644", is_preset=True)
    uid: int | None = about("Numeric user that owns the file.")
    gid: int | None = about("Numeric group that owns the file.")
    left_delim: str = about("Characters that open an action.", hcl="left_delimiter", default="{{")
    right_delim: str = about("Characters that close an action.", hcl="right_delimiter", default="}}")
    envvars: bool = about("Read the rendered NAME=value lines as environment variables.", hcl="env", default=False)
    vault_grace: Duration = about(default="0s")
    wait: WaitConfig | None = about("Delays rendering until the data is stable.")
    err_missing_key: bool = about(
        "Fail if the template uses a key that does not exist.",
        hcl="error_on_missing_key",
        default=False,
        is_preset=True,
    )


class Lifecycle(JobBlock):
    """When a task runs relative to the main tasks: prestart, poststart or poststop. A sidecar keeps running."""

    hook: str = about(
        "Phase in which the task starts.", choices=("prestart", "poststart", "poststop"), is_required=True
    )
    sidecar: bool = about("Keep the task running beside the main tasks.")


class DispatchPayload(JobBlock):
    """Where a dispatched job's payload is written."""

    file: str = about("Path below the task's `local/` directory.")


class Secret(JobBlock):
    """A secret that is fetched from a provider for the task's templates and environment."""

    name: str = about(is_label=True)
    provider: str = about("Source of the secret: nomad or vault.")
    path: str = about("Path of the variable or of the Vault secret.")
    config: FreeMap = about("With the provider nomad, `namespace` names the variable's namespace.", drops_empty=True)
    env: StrMap[str] = about(
        unsupported="It configures secret plugins; orch has only the providers nomad and vault.", drops_empty=True
    )


class Action(JobBlock):
    """A named command that an operator may run inside a task."""

    name: str = about(is_label=True)
    command: str = about("Program to run.", is_required=True)
    args: Items[str] = about("Arguments of the program.")


class ScheduleCron(JobBlock):
    """Start and end of a task's daily window."""

    start: str = ""
    end: str = ""
    timezone: str = ""


class Schedule(JobBlock):
    """When a task may run."""

    cron: ScheduleCron | None = None


class CSIPluginConfig(JobBlock):
    """Marks a task as a CSI plugin."""

    id: str = about("ID by which volumes name the plugin; the same for its controller and node tasks.")
    type: str = about("Role of the CSI plugin.", choices=("node", "controller", "monolith"))
    mount_dir: str = about("Directory in the task where the plugin creates its socket.", if_empty="/csi")
    stage_publish_base_dir: str = about(
        "Directory in the task below which the plugin mounts volumes.", if_empty="/local/csi"
    )
    health_timeout: Duration = about("Time that the plugin has to become healthy after its start.", if_empty="30s")


class Task(LazyBlock):
    """One process, container or virtual machine, started by a task driver."""

    PROBED = ("scaling_policies", "csi_plugin_config", "vault", "orch")
    INPUT_ORDER = """
        name driver user lifecycle config constraints affinities env services resources restart_policy meta kill_timeout
        log_config artifacts vault consul templates dispatch_payload volume_mounts csi_plugin_config leader
        shutdown_delay kill_signal kind scaling_policies secrets
    """

    name: str = about(is_label=True)
    driver: str = about(
        "Task driver: docker, podman, exec, raw_exec, java, python, qemu, or a plugin.",
        examples=("docker", "podman", "exec", "exec2", "raw_exec", "java", "python", "qemu"),
        replaces_tasks=True,
    )
    user: str = about("User that the task runs as.", replaces_tasks=True)
    config: FreeMap = about("The driver's settings.", replaces_tasks=True)
    env: StrMap[str] = about(
        "Environment variables.",
        form="either",
        replaces_tasks=True,
        setting=Setting(
            "Environment variable for the run.",
            "env name=value",
            section="Packages and variables",
            in_project="variables",
        ),
    )
    services: Items[Service] = about("Services to register for discovery.", hcl="service")
    vault: VaultConfig | None = about("Gives the task a Vault token.", replaces_tasks=True)
    consul: ConsulConfig | None = about("Consul cluster and partition of the task.")
    templates: Items[Template] = about(
        "Files rendered from variables, secrets and services.", hcl="template", replaces_tasks=True
    )
    constraints: Items[Constraint] = about("Conditions that a node must meet.", hcl="constraint")
    affinities: Items[Affinity] = about("Preferences for or against nodes.", hcl="affinity")
    resources: Resources | None = about("CPU, memory and devices to reserve.", default={})
    restart_policy: RestartPolicy | None = about("Policy for restarting the task on its node.", hcl="restart")
    dispatch_payload: DispatchPayload | None = about("Where the payload of a dispatched job is written.")
    lifecycle: Lifecycle | None = about("Runs the task before, beside or after the main tasks.", replaces_tasks=True)
    meta: StrMap[str] = about("Metadata, passed to the task as NOMAD_META_ variables.", form="either")
    kill_timeout: Duration = about(
        "Time between the kill signal and SIGKILL.",
        default="5s",
        setting=Setting(
            help="Time for the program to save and exit after the stop signal. Default: 30s.",
            flag="kill-timeout duration",
            section="Checkpoints, failures and stops",
            in_project="free",
        ),
    )
    log_config: LogConfig | None = about("Log rotation.", hcl="logs", default={})
    artifacts: Items[Artifact] = about("Files to download before the task starts.", hcl="artifact", replaces_tasks=True)
    leader: bool = about("Stop the other tasks when this task exits.")
    shutdown_delay: Duration = about("Delay between deregistering the task's services and the kill signal.")
    volume_mounts: Items[VolumeMount] = about("Mounts of the group's volumes.", hcl="volume_mount", replaces_tasks=True)
    scaling_policies: Items[ScalingPolicy] = about(
        "Policies labelled `cpu` or `mem`, which are stored for an external autoscaler.", hcl="scaling"
    )
    kill_signal: str = about(
        "Signal that asks the task to stop. Default: SIGINT, or a container's own stop signal.",
        setting=Setting(
            help="Signal that asks the program to stop. Default: SIGTERM if the program handles it, else SIGINT.",
            flag="kill-signal signal",
            section="Checkpoints, failures and stops",
            in_project="free",
        ),
    )
    kind: str = about(unsupported="It marks the proxies of Consul Connect.")
    csi_plugin_config: CSIPluginConfig | None = about(
        "Makes the task a CSI plugin.", hcl="csi_plugin", omits_null=True, replaces_tasks=True
    )
    identity: Identity | None = about(hcl="", replaces_tasks=True)
    identities: Items[Identity] = about(
        "Workload identities: signed tokens that identify the task.", hcl="identity", replaces_tasks=True
    )
    actions: Items[Action] = about("Named commands that operators may run in the task.", hcl="action")
    schedule: Schedule | None = None
    secrets: Items[Secret] = about(
        "Secrets that are read at the task's start, for `${secret.LABEL.KEY}`.", hcl="secret", replaces_tasks=True
    )
    orch: TaskOptions | None = about("Settings that only orch has.")
