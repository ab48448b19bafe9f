"""Every command by name, with its module and its one-line summary.

Help, completion and the CLI reference are generated from this table. Only the module of the command that runs is
imported, so `orch status` does not pay for the others.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Entry(NamedTuple):
    """A command: `module:function` in `cli.commands` (empty: a group of commands), and its summary."""

    target: str
    line: str


def _group(line: str) -> Entry:
    return Entry("", line)


FIRST_SCREEN: Final = {
    "Run": ("dev", "run", "shell", "serve"),
    "Follow runs and get their results": ("ls", "logs", "wait", "outputs", "cancel", "data"),
    "Cluster": ("status", "node", "ui", "up"),
}
"""What `orch -h` lists, by purpose. The help must fit a terminal of 24 lines."""
COMMON: Final = ("run", "serve", "stop", "status", "alloc", "job", "node", "agent")
"""Listed first in the whole help, in this order."""
OWN: Final = (
    "up",
    "down",
    "dev",
    "team",
    "context",
    "context add",
    "context env",
    "context list",
    "context remove",
    "context use",
    "overview",
    "top",
    "doctor",
    "ray-env",
    "migrate",
    "completion",
    "sim",
    "ls",
    "logs",
    "wait",
    "outputs",
    "cancel",
    "retry",
    "extend",
    "trust",
    "queue",
    "data",
    "job convert",
    "job generations",
    "job items",
    "job keep",
    "job logs",
    "job outputs",
    "job retry",
    "job schema",
    "job stacks",
    "eval explain",
    "shell",
    "ssh",
    "serve",
    "endpoint",
    "alloc port-forward",
)
"""Commands that Nomad does not have. Help omits them when the program is invoked as `nomad`."""

COMMANDS: Final[dict[str, Entry]] = {
    "up": Entry("cluster:up", "Start orch on a running Ray cluster, or repair it"),
    "down": Entry("cluster:down", "Stop orch on the Ray cluster; tasks keep running"),
    "dev": Entry("cluster:dev", "Run a single-machine cluster for development"),
    "team": _group("Create teams, and invite their members"),
    "team create": Entry("access.teams:create", "Create or change a team's namespace, quota and policy"),
    "team invite": Entry("access.teams:invite", "Print an invitation for a member"),
    "team revoke": Entry("access.teams:revoke", "End a member's access"),
    "context": _group("Store and choose the cluster that commands use"),
    "context add": Entry("access.contexts:add", "Store an invitation, and use it"),
    "context env": Entry("access.contexts:env", "Print the variables for curl, nomad and Terraform"),
    "context list": Entry("access.contexts:list_contexts", "List the stored contexts"),
    "context remove": Entry("access.contexts:remove", "Delete a context from this machine"),
    "context use": Entry("access.contexts:use", "Make a context current"),
    "overview": Entry("overview:overview", "Summarize servers, nodes, jobs and recent failures"),
    "top": Entry("overview:top", "Show a live summary of the cluster"),
    "doctor": Entry("doctor:doctor", "Diagnose this machine and the cluster"),
    "ray-env": Entry("ray_env:ray_env", "Print the environment variables to set before `ray start`"),
    "migrate": Entry("migrate:migrate", "Report which jobs of a Nomad cluster orch can run, and copy them"),
    "sim": Entry("sim:sim", "Run the deterministic fault simulator"),
    "completion": Entry("completion:completion", "Print the shell setup for tab completion"),
    "run": Entry("script_run:run", "Run a job file, a Python script or a command"),
    "serve": Entry("serving:serve", "Serve a model or any HTTP program at a lasting URL"),
    "shell": Entry("shell:shell", "Open a shell on the cluster, with GPUs if asked"),
    "ssh": Entry("ssh:ssh", "Reach a run with ssh, scp, rsync or an editor"),
    "ls": Entry("ls:ls", "List runs: unfinished first, then the newest, with why they failed"),
    "logs": Entry("logs:logs", "Print a run's output; alone, that of your latest run"),
    "wait": Entry("wait:wait", "Wait until runs have ended, and exit with their exit code"),
    "outputs": Entry("outputs:outputs", "Download a run's files; alone, those of your latest run"),
    "cancel": Entry("cancel:cancel", "Stop runs by ID, name or pattern"),
    "retry": Entry("retry:retry", "Start a run again, with its own upload and secrets"),
    "extend": Entry("extend:extend", "Add time to a run's time limit, or to its hold"),
    "trust": Entry("trust:trust", "Allow what a project's pyproject.toml asks for, such as secrets"),
    "stop": Entry("job.stop:stop", "Stop jobs and their allocations"),
    "start": Entry("job.stop:start", "Bring stopped jobs back"),
    "status": Entry("status:status", "List jobs, or look up any object by ID prefix"),
    "action": Entry("alloc.action:action", "Run one of a job's named actions inside a task"),
    "agent": Entry("agent:agent", "Run orch on this host"),
    "agent-info": Entry("servers:agent_info", "Print the agent's internal statistics"),
    "exec": Entry("alloc.exec:execute", "Run a command inside a run or a running task"),
    "fmt": Entry("fmt:fmt", "Format HCL files"),
    "login": Entry("access.login:login", "Get an ACL token from an OIDC or JWT auth method"),
    "monitor export": Entry("servers:export", "Print the log lines that a server or node has buffered"),
    "monitor": Entry("servers:monitor", "Follow the log of a server or node"),
    "ui": Entry("ui:ui", "Open the web UI in a browser"),
    "version": Entry("version:version", "Print the program's version"),
    "job": _group("Submit, inspect and change jobs"),
    "job action": Entry("alloc.action:action", "Run one of a job's named actions inside a task"),
    "job allocs": Entry("job.lists:allocs", "List a job's allocations"),
    "job cancel": Entry("job.items:cancel", "Cancel items of an array or calls of a map"),
    "job convert": Entry("job.convert:convert", "Convert a job file between HCL and JSON"),
    "job deployments": Entry("job.lists:deployments", "List a job's deployments"),
    "job dispatch": Entry("job.children:dispatch", "Launch a parameterized job"),
    "job eval": Entry("job.children:evaluate", "Have the scheduler re-evaluate a job"),
    "job keep": Entry("job.keep:keep", "Keep a batch job's outputs and checkpoint from expiring"),
    "job generations": Entry("job.generations:generations", "List the stored generations of a job's checkpoint"),
    "job history": Entry("job.history:history", "List a job's versions, newest first"),
    "job init": Entry("job.init:init", "Write a starter job file"),
    "job inspect": Entry("job.history:inspect", "Print a job's stored definition"),
    "job items": Entry("job.items:items", "List the finished items of an array"),
    "job logs": Entry("job.logs:logs", "Print the logs of all of a job's allocations"),
    "job outputs": Entry("job.outputs:outputs", "Download the files that a job has stored as its outputs"),
    "job periodic": _group("Control periodic jobs"),
    "job periodic force": Entry("job.children:force", "Launch a periodic job now, outside its schedule"),
    "job plan": Entry("job.plan:plan", "Preview what submitting a job file would change"),
    "job promote": Entry("job.change:promote", "Accept a job's canaries and continue the rollout"),
    "job restart": Entry("job.restart:restart", "Restart a job's allocations in batches"),
    "job retry": Entry("job.items:retry", "Run the failed items of an array or a map again"),
    "job revert": Entry("job.change:revert", "Roll a job back to an earlier version"),
    "job run": Entry("job.run:run", "Submit a job file and follow its rollout"),
    "job scale": Entry("job.change:scale", "Set a task group's count"),
    "job scaling-events": Entry("job.lists:scaling_events", "List the count changes of a job's task groups"),
    "job schema": Entry("job.convert:schema", "Print the JSON Schema of job files, for editors"),
    "job start": Entry("job.stop:start", "Bring stopped jobs back"),
    "job stacks": Entry("job.stacks:stacks", "Print the Python stacks of a job's tasks, grouped by rank"),
    "job status": Entry("job.status:status", "List jobs, or show one job in detail"),
    "job stop": Entry("job.stop:stop", "Stop jobs and their allocations"),
    "job tag": _group("Name job versions"),
    "job tag apply": Entry("job.history:tag", "Tag a job version"),
    "job tag unset": Entry("job.history:untag", "Untag a job version"),
    "job validate": Entry("job.validate:validate", "Check a job file for errors"),
    "alloc": _group("Inspect and control allocations"),
    "alloc checks": Entry("alloc.control:checks", "Show the latest results of an allocation's health checks"),
    "alloc exec": Entry("alloc.exec:execute", "Run a command inside a run or a running task"),
    "alloc fs": Entry("alloc.fs:fs", "List or print an allocation's files"),
    "alloc logs": Entry("alloc.logs:logs", "Print a task's stdout or stderr"),
    "alloc port-forward": Entry("alloc.port_forward:port_forward", "Forward local ports to an allocation's ports"),
    "alloc restart": Entry("alloc.control:restart", "Restart an allocation's tasks on the same node"),
    "alloc signal": Entry("alloc.control:signal", "Send a signal to an allocation's tasks"),
    "alloc status": Entry("alloc.status:status", "Show an allocation's tasks, resources and events"),
    "alloc stop": Entry("alloc.control:stop", "Stop an allocation so that the scheduler replaces it"),
    "config": _group("Check configuration files"),
    "config show": Entry("config:show", "Print the effective settings and their sources"),
    "config validate": Entry("config:validate", "Check configuration files for errors"),
    "deployment": _group("Inspect and control rolling updates"),
    "deployment fail": Entry("deployments:fail", "Abort a deployment"),
    "deployment list": Entry("deployments:list_all", "List the deployments of every job"),
    "deployment pause": Entry("deployments:pause", "Suspend a deployment's placements"),
    "deployment promote": Entry("deployments:promote", "Accept a deployment's canaries and continue the rollout"),
    "deployment resume": Entry("deployments:resume", "Continue a paused deployment"),
    "deployment status": Entry("deployments:status", "Show a deployment's progress by task group"),
    "deployment unblock": Entry("deployments:unblock", "Mark a blocked multi-region deployment successful"),
    "queue": Entry("queue:list_queue", "List waiting jobs with their order, wait time and reason"),
    "eval": _group("Inspect the scheduler's evaluations"),
    "eval delete": Entry("evals:delete", "Remove one evaluation, or all that match a filter"),
    "eval explain": Entry("evals:explain", "Explain the scheduler's decisions for an evaluation or job"),
    "eval list": Entry("evals:list_all", "List evaluations, newest first"),
    "eval status": Entry("evals:status", "Show an evaluation's trigger, placements and failures"),
    "node": _group("Inspect, drain and group nodes"),
    "node config": Entry("node.config:config", "List the servers that nodes connect to"),
    "node drain": Entry("node.drain:drain", "Migrate all allocations off a node"),
    "node eligibility": Entry("node.drain:eligibility", "Allow or forbid new allocations on a node"),
    "node identity": _group("Inspect node identities"),
    "node identity get": Entry("node.config:identity", "Print the claims of a node's identity"),
    "node intro": _group("Issue introduction tokens for provisioning tools"),
    "node intro create": Entry("node.config:introduce", "Issue a node introduction token"),
    "node meta": _group("Read and change node metadata"),
    "node meta apply": Entry("node.config:meta_apply", "Set or unset metadata on a running node"),
    "node meta read": Entry("node.config:meta_read", "Print a node's effective, dynamic and static metadata"),
    "node pool": _group("Manage node pools"),
    "node pool apply": Entry("node.pools:apply", "Write a node pool from a file"),
    "node pool delete": Entry("node.pools:delete", "Remove a node pool that no job or node uses"),
    "node pool info": Entry("node.pools:info", "Show a node pool's settings"),
    "node pool init": Entry("node.pools:init", "Write a starter node pool file"),
    "node pool jobs": Entry("node.pools:jobs", "List the jobs that use a node pool"),
    "node pool list": Entry("node.pools:list_all", "List the cluster's node pools"),
    "node pool nodes": Entry("node.pools:nodes", "List the nodes that belong to a node pool"),
    "node status": Entry("node.status:status", "List nodes, or show one node in detail"),
    "namespace": _group("Manage namespaces"),
    "namespace apply": Entry("namespaces:apply", "Write a namespace from a name or a file"),
    "namespace delete": Entry("namespaces:delete", "Remove a namespace that has no jobs"),
    "namespace inspect": Entry("namespaces:inspect", "Print a namespace as JSON"),
    "namespace list": Entry("namespaces:list_all", "List the cluster's namespaces"),
    "namespace status": Entry("namespaces:status", "Show a namespace's capabilities and metadata"),
    "quota": _group("Manage resource quotas"),
    "quota apply": Entry("quotas:apply", "Write the quota that a file defines"),
    "quota delete": Entry("quotas:delete", "Delete a quota that no namespace uses"),
    "quota init": Entry("quotas:init", "Write a starter quota file"),
    "quota inspect": Entry("quotas:inspect", "Print a quota and its usage as JSON"),
    "quota list": Entry("quotas:list_all", "List the quotas"),
    "quota status": Entry("quotas:status", "Show a quota's limits and usage in each region"),
    "usage": Entry("quotas:usage", "Show CPU, GPU and memory hours by namespace"),
    "data": _group("Store and find named data sets and models"),
    "data delete": Entry("named_data:delete", "Delete a version, or all versions of a name"),
    "data get": Entry("named_data:get", "Download a version"),
    "data list": Entry("named_data:list_all", "List the names, with their newest versions"),
    "data note": Entry("named_data:note", "Set the note and the metadata of a version"),
    "data put": Entry("named_data:put", "Upload a directory or a file as a name's next version"),
    "data share": Entry("named_data:share", "Let another team read a name"),
    "data show": Entry("named_data:show", "Show the versions of a name, or one version"),
    "data tag": Entry("named_data:tag", "Point a tag at a version"),
    "endpoint": _group("Inspect, open and scale served endpoints, and manage their tokens"),
    "endpoint list": Entry("serving:list_all", "List endpoints, with their URLs"),
    "endpoint open": Entry("serving:open_page", "Show an endpoint's pages in a browser"),
    "endpoint revoke": Entry("serving:revoke", "Delete a token of an endpoint"),
    "endpoint scale": Entry("serving:scale", "Change an endpoint's range of replicas"),
    "endpoint status": Entry("serving:status", "Show an endpoint's URLs, requests and tokens"),
    "endpoint token": Entry("serving:token", "Create a token that can only call one endpoint"),
    "webhook": _group("Manage the webhooks that jobs notify"),
    "webhook apply": Entry("webhooks:apply", "Create or change a webhook"),
    "webhook delete": Entry("webhooks:delete", "Delete a webhook"),
    "webhook list": Entry("webhooks:list_all", "List webhooks, with their backlogs and errors"),
    "server": _group("Inspect and remove servers, and join regions"),
    "server force-leave": Entry("servers:force_leave", "Remove a failed server, or another region"),
    "server join": Entry("servers:join", "Federate this region with other regions"),
    "server members": Entry("servers:members", "List the servers of all regions and show the leaders"),
    "service": _group("Query the service catalog"),
    "service delete": Entry("services:delete", "Remove one instance from the service catalog"),
    "service info": Entry("services:info", "List a service's instances and addresses"),
    "service list": Entry("services:list_all", "List the services in the catalog"),
    "scaling": _group("Inspect autoscaling settings"),
    "scaling policy": _group("Inspect the scaling policies of jobs"),
    "scaling policy info": Entry("scaling:info", "Show one scaling policy"),
    "scaling policy list": Entry("scaling:list_all", "List the scaling policies of jobs"),
    "system": _group("Run cluster maintenance"),
    "system gc": Entry("servers:collect", "Garbage-collect terminal objects now"),
    "system reconcile": _group("Recompute derived state"),
    "system reconcile summaries": Entry("servers:summaries", "Recompute the allocation counts of every job"),
    "volume": _group("Manage host volumes and CSI volumes"),
    "volume claim": _group("Manage claims on sticky host volumes"),
    "volume claim delete": Entry("volume.parts:delete_claim", "Release a task group's claim on a sticky volume"),
    "volume claim list": Entry("volume.parts:claims", "List the claims on sticky host volumes"),
    "volume create": Entry("volume.changes:create", "Provision a volume from a file"),
    "volume delete": Entry("volume.changes:delete", "Destroy a volume and its data"),
    "volume deregister": Entry("volume.changes:deregister", "Unregister a CSI volume and keep its data"),
    "volume detach": Entry("volume.changes:detach", "Unpublish a CSI volume from a node"),
    "volume init": Entry("volume.changes:init", "Write a starter volume file"),
    "volume register": Entry("volume.changes:register", "Register existing storage as a volume"),
    "volume snapshot": _group("Manage snapshots of CSI volumes"),
    "volume snapshot create": Entry("volume.parts:create_snapshot", "Take a snapshot of a CSI volume"),
    "volume snapshot delete": Entry("volume.parts:delete_snapshot", "Destroy a snapshot of a CSI volume"),
    "volume snapshot list": Entry("volume.parts:list_snapshots", "List the snapshots that a CSI plugin holds"),
    "volume status": Entry("volume.status:status", "List volumes, or show one volume in detail"),
    "plugin": _group("Inspect CSI plugins"),
    "plugin status": Entry("volume.status:plugins", "List CSI plugins, or show one plugin's health"),
    "var": _group("Manage encrypted variables"),
    "var get": Entry("variables:get", "Print a variable's items"),
    "var init": Entry("variables:init", "Write a starter variable file"),
    "var list": Entry("variables:list_all", "List variable paths, optionally under a prefix"),
    "var lock": Entry("var_lock:lock", "Run a program while holding a distributed lock"),
    "var purge": Entry("variables:purge", "Delete a variable permanently"),
    "var put": Entry("variables:put", "Write a variable"),
    "operator": _group("Administer Raft, snapshots, keys and the scheduler"),
    "operator api": Entry("operators.operator_api:api", "Send a request to the HTTP API"),
    "operator archive": _group("Manage the archive of job history"),
    "operator archive take-over": Entry(
        "operators.backups:take_over_archive", "Make this cluster the owner of its archive"
    ),
    "operator autopilot": _group("Configure automatic management of the Raft peer set"),
    "operator autopilot get-config": Entry("operators.operator:autopilot_get", "Print the autopilot settings"),
    "operator autopilot health": Entry(
        "operators.operator:autopilot_health", "Show server health and failure tolerance"
    ),
    "operator autopilot set-config": Entry("operators.operator:autopilot_set", "Change autopilot settings"),
    "operator backup": _group("Back up and restore the cluster state with its run data"),
    "operator backup restore": Entry(
        "operators.backups:restore", "Replace the cluster state and run data with a backup"
    ),
    "operator backup save": Entry("operators.backups:save", "Back up the cluster state and its run data"),
    "operator client-state": Entry(
        "operators.disk_state:client_state", "Print the allocations in a node's data directory as JSON"
    ),
    "operator debug": Entry("operators.debug:debug", "Collect diagnostics into an archive"),
    "operator federation": Entry(
        "servers:federation", "Show the connections to other regions and the state of replication"
    ),
    "operator gossip": _group("Compatibility with Nomad's gossip commands"),
    "operator gossip keyring": _group("Compatibility with Nomad's gossip keyring"),
    "operator gossip keyring generate": Entry("operators.operator:gossip_key", "Print a random 32-byte key in base64"),
    "operator metrics": Entry("operators.operator_api:metrics", "Print the agent's metrics"),
    "operator raft": _group("Inspect and change the Raft peer set and log"),
    "operator raft add-peer": Entry("operators.operator:add_peer", "Start a server on another host"),
    "operator raft info": Entry(
        "operators.disk_state:raft_info", "Summarize the Raft log in a server's data directory"
    ),
    "operator raft list-peers": Entry("operators.operator:peers", "List the Raft peers and their roles"),
    "operator raft logs": Entry(
        "operators.disk_state:raft_logs", "Print the Raft log in a data directory as JSON lines"
    ),
    "operator raft promote-peer": Entry("operators.operator:promote_peer", "Make a non-voter a voter immediately"),
    "operator raft recover": Entry("cluster:recover", "Restart from the surviving servers after quorum loss"),
    "operator raft remove-peer": Entry(
        "operators.operator:remove_peer", "Permanently remove a server from the Raft peer set"
    ),
    "operator raft state": Entry(
        "operators.disk_state:raft_state", "Replay a data directory and print the state as JSON"
    ),
    "operator raft transfer-leadership": Entry("operators.operator:transfer", "Make another server the leader"),
    "operator root": _group("Manage the keys that protect variables and identities"),
    "operator root keyring": _group("List, rotate and remove root keys"),
    "operator root keyring list": Entry("operators.operator:root_keys", "Show the root keys and which is active"),
    "operator root keyring remove": Entry(
        "operators.operator:remove_key", "Delete a root key that is no longer in use"
    ),
    "operator root keyring rotate": Entry("operators.operator:rotate_keys", "Generate a root key and make it active"),
    "operator run-data": _group("Manage the bucket or shared directory of run data"),
    "operator run-data take-over": Entry(
        "operators.backups:take_over", "Make this cluster the owner of its run data store"
    ),
    "operator scheduler": _group("Configure bin packing, preemption and the eval broker"),
    "operator scheduler get-config": Entry("operators.scheduler_config:show", "Print the scheduler settings"),
    "operator scheduler set-config": Entry("operators.scheduler_config:change", "Change scheduler settings"),
    "operator snapshot": _group("Back up and restore the cluster state"),
    "operator snapshot inspect": Entry("operators.snapshots:inspect", "Verify a snapshot file and count its contents"),
    "operator snapshot redact": Entry("operators.snapshots:redact", "Strip the root keys from a snapshot file"),
    "operator snapshot restore": Entry("operators.snapshots:restore", "Replace the cluster state with a snapshot"),
    "operator snapshot save": Entry("operators.snapshots:save", "Back up the cluster state to a file"),
    "operator snapshot state": Entry("operators.snapshots:state", "Print the tables of a snapshot file as JSON"),
    "operator upgrade": _group("Upgrade orch one host at a time"),
    "operator upgrade finalize": Entry(
        "operators.upgrade:finalize", "Raise the feature level after all hosts are upgraded"
    ),
    "operator upgrade restart": Entry("operators.upgrade_host:restart", "Restart one host from its installed package"),
    "operator upgrade status": Entry(
        "operators.upgrade:status", "Show each host's version and the next step of an upgrade"
    ),
    "acl": _group("Manage access control"),
    "acl bootstrap": Entry("access.acl:bootstrap", "Create the first management token"),
    "acl policy": _group("Manage ACL policies"),
    "acl policy apply": Entry("access.acl:policy_apply", "Write an ACL policy from a rules file"),
    "acl policy delete": Entry("access.acl:policy_delete", "Remove an ACL policy"),
    "acl policy info": Entry("access.acl:policy_info", "Show an ACL policy and its rules"),
    "acl policy list": Entry("access.acl:policy_list", "List the cluster's ACL policies"),
    "acl policy self": Entry("access.acl:own_policies", "List the ACL policies of the current token"),
    "acl auth-method": _group("Manage OIDC and JWT auth methods"),
    "acl auth-method create": Entry("access.acl_objects:method_create", "Add an ACL auth method"),
    "acl auth-method delete": Entry("access.acl_objects:method_delete", "Remove an ACL auth method"),
    "acl auth-method info": Entry("access.acl_objects:method_info", "Show one ACL auth method"),
    "acl auth-method list": Entry("access.acl_objects:method_list", "List the cluster's ACL auth methods"),
    "acl auth-method update": Entry("access.acl_objects:method_update", "Change an ACL auth method"),
    "acl binding-rule": _group("Map login claims to roles and policies"),
    "acl binding-rule create": Entry("access.acl_objects:rule_create", "Add an ACL binding rule"),
    "acl binding-rule delete": Entry("access.acl_objects:rule_delete", "Remove an ACL binding rule"),
    "acl binding-rule info": Entry("access.acl_objects:rule_info", "Show one ACL binding rule"),
    "acl binding-rule list": Entry("access.acl_objects:rule_list", "List the cluster's ACL binding rules"),
    "acl binding-rule update": Entry("access.acl_objects:rule_update", "Change an ACL binding rule"),
    "acl role": _group("Manage named sets of ACL policies"),
    "acl role create": Entry("access.acl_objects:role_create", "Add an ACL role"),
    "acl role delete": Entry("access.acl_objects:role_delete", "Remove an ACL role"),
    "acl role info": Entry("access.acl_objects:role_info", "Show one ACL role"),
    "acl role list": Entry("access.acl_objects:role_list", "List the cluster's ACL roles"),
    "acl role update": Entry("access.acl_objects:role_update", "Change an ACL role"),
    "acl token": _group("Manage ACL tokens"),
    "acl token create": Entry("access.acl_tokens:create", "Issue an ACL token"),
    "acl token delete": Entry("access.acl_tokens:delete", "Invalidate an ACL token"),
    "acl token info": Entry("access.acl_tokens:info", "Show an ACL token by accessor ID"),
    "acl token list": Entry("access.acl_tokens:list_all", "List the cluster's ACL tokens"),
    "acl token self": Entry("access.acl_tokens:own", "Show the current ACL token"),
    "acl token update": Entry("access.acl_tokens:update", "Change an ACL token's name, type, policies or roles"),
    "setup": _group("Compatibility with Nomad's setup commands"),
    "setup vault": Entry("compatibility:setup_vault", "Check that no job depends on legacy Vault tokens"),
    "tls": _group("Create and inspect TLS certificates"),
    "tls ca": _group("Create and inspect a private CA"),
    "tls ca create": Entry("access.tls:ca_create", "Write a new CA certificate and key"),
    "tls ca info": Entry("access.tls:ca_info", "Print a CA certificate's subject and expiry"),
    "tls cert": _group("Create and inspect certificates signed by the CA"),
    "tls cert create": Entry("access.tls:cert_create", "Issue a certificate for a server, a node or the CLI"),
    "tls cert info": Entry("access.tls:cert_info", "Print a certificate's subject and expiry"),
}

HIDDEN: Final = ("setup", "operator gossip")
"""Groups that help omits: the few commands in them exist only for scripts written for Nomad."""

UNSUPPORTED: Final = {
    "alloc pause": "tasks have no time-based schedules",
    **dict.fromkeys(("license", "license get", "license inspect"), "there is no license key to manage"),
    "node identity renew": "node identities do not expire",
    **dict.fromkeys(
        (f"operator gossip keyring {verb}" for verb in ("install", "list", "remove", "use")),
        "servers do not use a gossip protocol",
    ),
    "operator snapshot agent": "run `orch operator snapshot save` in a periodic job",
    "operator utilization": "there is no license reporting",
    **dict.fromkeys(
        ("recommendation", *(f"recommendation {verb}" for verb in ("apply", "dismiss", "info", "list"))),
        "resource recommendations are not implemented",
    ),
    **dict.fromkeys(
        ("sentinel", *(f"sentinel {verb}" for verb in ("apply", "delete", "list", "read"))),
        "Sentinel policies are not implemented",
    ),
    "setup consul": "docs/reference/consul.md has the commands that configure Consul",
    **dict.fromkeys(
        ("windows", "windows service install", "windows service uninstall"),
        "orch runs as no Windows service: use `ray start` and then `orch up`",
    ),
}
"""Nomad commands and groups that orch does not implement, with the reason. They are hidden from help and exit 1."""

ALIASES: Final = {
    "plan": "job plan",
    "validate": "job validate",
    "inspect": "job inspect",
    "init": "job init",
    "fs": "alloc fs",
    "debug": "operator debug",
    "alloc-status": "alloc status",
    "node-status": "node status",
    "node-drain": "node drain",
    "eval-status": "eval status",
    "server-members": "server members",
    "server-join": "server join",
    "server-force-leave": "server force-leave",
}
"""Alternative names, which help omits."""
NOMAD_ALIASES: Final = {**ALIASES, "run": "job run", "logs": "alloc logs"}
"""The alternative names when the program is invoked as `nomad`."""

SYNONYMS: Final = {
    **dict.fromkeys(("ps", "list", "jobs", "runs", "history", "squeue", "sacct"), "ls"),
    **dict.fromkeys(("kill", "abort", "rm", "delete", "terminate", "scancel"), "cancel"),
    **dict.fromkeys(("submit", "launch", "train", "sbatch", "srun"), "run"),
    **dict.fromkeys(("download", "fetch", "pull", "get", "results", "artifacts", "cp"), "outputs"),
    **dict.fromkeys(("tail", "attach", "follow", "watch"), "logs -f"),
    **dict.fromkeys(("nodes", "hosts", "gpus", "sinfo"), "node status"),
    **dict.fromkeys(("show", "describe", "info"), "status"),
    "salloc": "shell",
    "dashboard": "ui",
}
"""The command to suggest for a word of other tools, which spelling alone would not find."""


def is_group(name: str) -> bool:
    """Whether this is a group of commands."""
    return name in COMMANDS and not COMMANDS[name].target


def members(group: str) -> list[str]:
    """The sorted names that help lists in a group; the empty group is the top level."""
    start = f"{group} " if group else ""
    names = (name.removeprefix(start) for name in COMMANDS if name.startswith(start) and name not in HIDDEN)
    return sorted(name for name in names if " " not in name)


def find(words: tuple[str, ...], program: str = "orch") -> tuple[str, tuple[str, ...]]:
    """The longest command or group that the words start with (empty if there is none), and the remaining words."""
    aliases = NOMAD_ALIASES if program == "nomad" else ALIASES
    if words and words[0] in aliases:
        words = (*aliases[words[0]].split(), *words[1:])
    if words[:2] == ("job", "list"):
        words = ("job", "status", *words[2:])
    for length in range(min(len(words), 4), 0, -1):
        name = " ".join(words[:length])
        if name in COMMANDS or name in UNSUPPORTED:
            return name, words[length:]
    return "", words
