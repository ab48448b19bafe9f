"""Server options (`orch up -server-option NAME=VALUE`), named as in Nomad's server block."""

from typing import Final

from orch.model.options.kinds import ABSOLUTE_PATH, DURATION, NAMES, SWITCH, WEB_ADDRESS, matching, number, one_of
from orch.model.options.option import Option, declared, switch

_POSITIVE: Final = number(1, 10**6)
_PRIORITY: Final = number(1, 32766)
_ARCHIVE: Final = matching(
    r"(s3|gs)://[\w.-]+(/[^?#]*)?|/.*|[A-Za-z]:[\\/].*", "an absolute path, s3://BUCKET/PREFIX or gs://BUCKET/PREFIX"
)

GC_INTERVAL = Option("job_gc_interval", DURATION, "5m", "Interval between garbage collections")
JOB_GC = Option("job_gc_threshold", DURATION, "4h", "Age at which a dead job is garbage-collected")
EVAL_GC = Option("eval_gc_threshold", DURATION, "1h", "Age for terminal evaluations and their allocations")
BATCH_EVAL_GC = Option("batch_eval_gc_threshold", DURATION, "24h", "Age for evaluations of batch jobs")
DEPLOYMENT_GC = Option("deployment_gc_threshold", DURATION, "1h", "Age for terminal deployments")
NODE_GC = Option("node_gc_threshold", DURATION, "24h", "Age for nodes that are down")
TOKEN_GC = Option("acl_token_gc_threshold", DURATION, "1h", "Age for expired ACL tokens")

MIN_HEARTBEAT_TTL = Option("min_heartbeat_ttl", DURATION, "10s", "Minimum heartbeat TTL of a node")
HEARTBEAT_RATE = Option(
    "max_heartbeats_per_second",
    _POSITIVE,
    "50",
    "Heartbeat rate of all nodes, from which [their TTL](failures.md#how-soon-a-node-is-marked-down) follows",
)
HEARTBEAT_GRACE = Option("heartbeat_grace", DURATION, "10s", "How late a heartbeat may be before the node is down")
FAILOVER_TTL = Option("failover_heartbeat_ttl", DURATION, "5m", "Heartbeat TTL after a leader election")

REJECTION_TRACKER = Option(
    "plan_rejection_tracker.enabled", SWITCH, "0", "`1`: mark nodes with many rejected plans ineligible"
)
REJECTION_THRESHOLD = Option("plan_rejection_tracker.node_threshold", _POSITIVE, "100", "Rejections allowed")
REJECTION_WINDOW = Option("plan_rejection_tracker.node_window", DURATION, "5m", "Window in which rejections count")

JOB_DEFAULT_PRIORITY = Option("job_default_priority", _PRIORITY, "50", "Priority of jobs that set none")
JOB_MAX_PRIORITY = Option("job_max_priority", _PRIORITY, "100", "Highest job priority")
JOB_MAX_COUNT = Option("job_max_count", number(1, 10**9), "50000", "Maximum allocations per job")
JOB_MAX_CRON_LENGTH = Option("job_max_cron_length", number(1, 10**9), "4096", "Characters in a job's cron expressions")
JOB_MAX_PLACEMENT_STEPS = Option(
    "job_max_placement_steps",
    number(1, 10**15),
    "100000",
    "[Work](limits.md#limits-of-requests) of a job's placement rules for one node",
)
JOB_LIMITS: Final = (
    JOB_DEFAULT_PRIORITY,
    JOB_MAX_PRIORITY,
    JOB_MAX_COUNT,
    JOB_MAX_CRON_LENGTH,
    JOB_MAX_PLACEMENT_STEPS,
)
"""The options that are fields of `model.spec.intake.settings.ServerSettings`."""

BODY_MEMORY_MB = Option("http_body_memory_mb", number(64, 10**6), "512", "MiB of request bodies that a server holds")
MAX_MAP_ENTRIES = Option(
    "http_max_map_entries",
    number(100_000, 10**6),
    "100000",
    "Entries in all the large maps of a request, such as `meta`",
)
MAX_WAITING = Option(
    "http_max_waiting_per_token", _POSITIVE, "1024", "Streams and blocking queries of one ACL token on one server"
)
MEMBER_WEBHOOK_URLS = Option(
    "webhooks.member_urls",
    NAMES,
    "https://hooks.slack.com/",
    "Addresses below which a member may set a [webhook of their own](../monitoring.md#notifications)",
)
UI_URL = Option("ui.url", WEB_ADDRESS, "", "Address of the web UI in [notifications](../monitoring.md#notifications)")

TOKEN_MIN_TTL = Option(
    "acl_token_min_expiration_ttl",
    DURATION,
    "1m",
    "Minimum TTL of an expiring ACL token",
    nomad=("acl.token_min_expiration_ttl",),
)
TOKEN_MAX_TTL = Option(
    "acl_token_max_expiration_ttl",
    DURATION,
    "24h",
    "Maximum TTL of an expiring ACL token",
    nomad=("acl.token_max_expiration_ttl",),
)

CONSUL_SERVICE_AUDIENCE = Option(
    "consul.service_identity.aud",
    str,
    "",
    "Audience of the workload identities that services use for Consul, such as `consul.io`; unset: no login",
)
CONSUL_SERVICE_TTL = Option("consul.service_identity.ttl", DURATION, "1h", "TTL of service identities")
CONSUL_TASK_AUDIENCE = Option(
    "consul.task_identity.aud", str, "", "Audience of the Consul identities of tasks with templates"
)
CONSUL_TASK_TTL = Option("consul.task_identity.ttl", DURATION, "1h", "TTL of task identities")
VAULT_AUDIENCE = Option("vault.default_identity.aud", NAMES, "vault.io", "Audience of tasks' Vault identities")
VAULT_TTL = Option("vault.default_identity.ttl", DURATION, "1h", "TTL of Vault identities")

TLS_HTTP = Option("tls.http", SWITCH, "0", "`1`: serve the API over [TLS](../security.md#tls) only")
TLS_CERT_FILE = Option("tls.cert_file", ABSOLUTE_PATH, "", "Server certificate, on the server's host")
TLS_KEY_FILE = Option("tls.key_file", ABSOLUTE_PATH, "", "Private key of the server certificate", is_private=True)
TLS_CA_FILE = Option("tls.ca_file", ABSOLUTE_PATH, "", "CA certificates that verify clients and other regions")
TLS_VERIFY_CLIENT = Option("tls.verify_https_client", SWITCH, "0", "`1`: require a client certificate")

INGRESS_PORT = Option(
    "ingress.port", number(1, 65535), "", "Port of the [ingress](../serving.md#the-ingress); default: the API's plus 10"
)
INGRESS_URL = Option("ingress.url", WEB_ADDRESS, "", "Address at which callers reach any ingress, such as a DNS name")
INGRESS_CERT_FILE = Option("ingress.cert_file", ABSOLUTE_PATH, "", "Certificate of the ingress; default: the API's")
INGRESS_KEY_FILE = Option("ingress.key_file", ABSOLUTE_PATH, "", "Private key of that certificate", is_private=True)

AUTHORITATIVE_REGION = Option(
    "authoritative_region",
    str,
    "",
    "Region from which ACL objects, namespaces, node pools and quotas [replicate](federation.md#replication)",
)
RETRY_JOIN = Option(
    "retry_join", NAMES, "", "API addresses of other regions to [join](../federation.md#joining) until joined"
)
REPLICATION_TOKEN = Option("acl.replication_token", str, "", "Management token of the regions that `retry_join` names")

RUN_DATA_URL = Option(
    "run_data.url",
    _ARCHIVE,
    "",
    "[Store of run data](../storage.md): a shared directory, `s3://` or `gs://`; default: the servers' disks",
    is_private=True,
)
RUN_DATA_KEY = Option(
    "run_data.credentials_file", ABSOLUTE_PATH, "", "JSON file with the key of that bucket", is_private=True
)
RUN_DATA_ENDPOINT = Option("run_data.endpoint", WEB_ADDRESS, "", "URL of a store that is compatible with S3 or GCS")
RUN_DATA_REGION = Option("run_data.region", str, "us-east-1", "Region of that S3 bucket")
RUN_DATA_VIRTUAL_HOSTED = Option(
    "run_data.virtual_hosted", SWITCH, "0", "`1`: put the name of that S3 bucket in the host name, not in the path"
)
RUN_DATA_PORT = Option("run_data.port", number(0, 65535), "0", "Port for run data from other hosts; `0`: any free port")
RUN_DATA_DELETION_DELAY = Option(
    "run_data.deletion_delay", DURATION, "24h", "How long run data stays after garbage collection or a restore"
)

HISTORY_MAX_MB = Option(
    "history.max_mb", number(1, 10**9), "1024", "MiB of [job history](history.md#limits) that stay past their date"
)
HISTORY_RETENTION = Option(
    "history.output_retention", DURATION, "168h", "How long a finished run's files, results and logs stay at any limit"
)
HISTORY_MAX_JOBS = Option("history.max_jobs", _POSITIVE, "50000", "Collected jobs whose history stays past its date")
ARCHIVE_URL = Option(
    "archive.url",
    _ARCHIVE,
    "",
    "[Archive](history.md#archive): a shared directory, `s3://` or `gs://`",
    is_private=True,
)
ARCHIVE_RETENTION = Option("archive.retention", DURATION, "720h", "How long the archive keeps a job")
ARCHIVE_KEY = Option(
    "archive.credentials_file", ABSOLUTE_PATH, "", "JSON file with the key of the archive's bucket", is_private=True
)
ARCHIVE_ENDPOINT = Option("archive.endpoint", WEB_ADDRESS, "", "URL of a store that is compatible with S3 or GCS")
ARCHIVE_REGION = Option("archive.region", str, "us-east-1", "Region of the archive's S3 bucket")
ARCHIVE_VIRTUAL_HOSTED = Option(
    "archive.virtual_hosted", SWITCH, "0", "`1`: put the name of that S3 bucket in the host name, not in the path"
)

AUDIT_ENABLED = Option("audit.enabled", SWITCH, "0", "`1`: write the audit log")
AUDIT_PATH = Option(
    "audit.path",
    ABSOLUTE_PATH,
    "",
    "Audit log file; default `audit/audit.log` in the server's directory",
    is_private=True,
)
AUDIT_ROTATE_BYTES = Option("audit.rotate_bytes", number(1024, 10**15), "104857600", "Size at which the log rotates")
AUDIT_MAX_FILES = Option("audit.rotate_max_files", number(1, 10_000), "10", "Rotated audit logs to keep")
AUDIT_GUARANTEE = Option(
    "audit.delivery_guarantee",
    one_of("enforced", "best-effort"),
    "enforced",
    "`enforced` rejects audited requests while the log is unwritable; `best-effort` serves them",
)

ACL_ENABLED = switch("acl_enabled", "0", "`1`: enforce ACLs", nomad=("acl.enabled",))
ENABLE_DEBUG = switch("enable_debug", "0", "`1`: serve the debug endpoints to everyone", nomad=("enable_debug",))
KEYRING_FILE = Option("keyring_file", str, "", "File with the key that encrypts the keyring", is_private=True)
RAFT_MULTIPLIER = Option("raft_multiplier", number(1, 10), "1", "Factor for Raft's timeouts")
FLAGS: Final = frozenset(one.name for one in (ACL_ENABLED, ENABLE_DEBUG, KEYRING_FILE, RAFT_MULTIPLIER))
"""The options that have a flag of their own, or that `orch dev` sets. The reference does not list them."""

OPTIONS: Final = declared(globals())
