"""The limits that the page of each block states. `|` in the HCL stands for a line break."""

# ruff: noqa: E501

from __future__ import annotations

from typing import Final

from tests.scenarios.documented import Rule

_SERVICE: Final = 'network {|port "p" {}|}|service {|provider = "nomad"|port = "p"|%s|}'
_CHECK: Final = _SERVICE % 'check {|type = "tcp"|%s|}'
_TIMED: Final = _CHECK % 'interval = "5s"|timeout = "1s"|%s'
_SCRIPT: Final = 'service {|name = "s"|check {|type = "script"|interval = "5s"|timeout = "1s"|%s|}|}'
_MESH: Final = 'network {|mode = "bridge"|}|service {|name = "s"|port = "80"|connect {|%s|}|}'
_PROXY: Final = _MESH % "sidecar_service {|proxy {|%s|}|}"
_TEMPLATE: Final = 'template {|destination = "local/a"|data = "a"|%s|}'
_VOLUME: Final = 'volume "v" {|source = "v"|%s|}'
_MOUNT: Final = (
    _VOLUME % 'type = "host"'
    + '|task "a" {|driver = "exec"|config {|command = "a"|}|volume_mount {|volume = "v"|destination = "/v"|%s|}|}'
)
_ACTION: Final = 'action "%s" {|command = "a"|}|'
_DISTINCT: Final = 'operator = "distinct_property"|attribute = "$${meta.a}"'

_RULES: Final = {
    "action": {
        "name": Rule("task", _ACTION % "?", "a-1", "a b"),
        "name_length": Rule("task", _ACTION % "?", "a" * 128, "a" * 129),
        "unique": Rule("task", _ACTION % "a" + _ACTION % "?", "b", "a"),
    },
    "affinity": {
        "weight": Rule("group", 'affinity {|attribute = "a"|value = "b"|weight = ?|}', -100, 101),
        "needs_a_value": Rule("task", 'affinity {|attribute = "a"|?|}', 'value = "b"', ""),
    },
    "artifact": {
        "mode": Rule("task", 'artifact {|source = "http://127.0.0.1:1/a"|mode = "?"|}', "dir", "link"),
        "destination": Rule("task", 'artifact {|source = "http://127.0.0.1:1/a"|destination = "?"|}', "a", "../../../a"),
    },
    "change_script": {"command": Rule("task", _TEMPLATE % 'change_mode = "script"|change_script {|?|}', 'command = "a"', "")},
    "check": {
        "interval": Rule("group", _CHECK % 'interval = "?"|timeout = "1s"', "1s", "500ms"),
        "timeout": Rule("group", _CHECK % 'interval = "5s"|timeout = "?"', "1s", "500ms"),
        "types_of_the_provider": Rule("group", (_TIMED % "").replace("tcp", "?"), "tcp", "grpc"),
        "needs_an_interval": Rule("group", _CHECK % 'timeout = "1s"|?', 'interval = "5s"', ""),
        "needs_a_timeout": Rule("group", _CHECK % 'interval = "5s"|?', 'timeout = "1s"', ""),
        "http_needs_a_path": Rule("group", (_TIMED % "?").replace("tcp", "http"), 'path = "/"', ""),
        "relative_path": Rule("group", (_TIMED % 'path = "?"').replace("tcp", "http"), "/a", "http://127.0.0.1/a"),
        "http_method": Rule("group", (_TIMED % 'path = "/"|method = "?"').replace("tcp", "http"), "POST", "FETCH"),
        "thresholds_are_consuls": Rule("group", _TIMED % "success_before_passing = ?", 0, 2),
        "server_name_is_consuls": Rule("group", _TIMED % 'tls_server_name = "?"', "", "a"),
        "expose_is_consuls": Rule("group", _TIMED % "expose = ?", "false", "true"),
        "script_needs_a_command": Rule("task", _SCRIPT % "?", 'command = "a"', ""),
        "script_has_no_thresholds": Rule("task", _SCRIPT % 'command = "a"|failures_before_critical = ?', 0, 2),
        "initial_status": Rule("task", _SCRIPT % 'command = "a"|initial_status = "?"', "warning", "other"),
        "no_automatic_address": Rule("group", _TIMED % 'address_mode = "?"', "host", "auto"),
    },
    "check_restart": {
        "ignored_check": Rule("group", _TIMED % 'on_update = "?"|check_restart {|limit = 1|}', "require_healthy", "ignore"),
        "ignored_warnings": Rule("task", _SCRIPT % 'command = "a"|on_update = "ignore_warnings"|check_restart {|limit = 1|ignore_warnings = ?|}', "true", "false"),
        "warnings_are_consuls": Rule("group", _TIMED % "check_restart {|limit = 1|ignore_warnings = ?|}", "false", "true"),
    },
    "connect": {
        "groups_only": Rule("task", 'service {|name = "s"|?|}', "", "connect {|sidecar_service {}|}"),
        "consul_only": Rule("group", (_MESH % "sidecar_service {}").replace('name = "s"', 'name = "s"|provider = "?"'), "consul", "nomad"),
        "one_kind": Rule("group", _MESH % "native = ?|sidecar_service {}", "false", "true"),
    },
    "constraint": {
        "distinct_hosts_in_a_task": Rule("task", 'constraint {|attribute = "a"|value = "true"|operator = "?"|}', "=", "distinct_hosts"),
        "distinct_property_in_a_task": Rule("task", 'constraint {|attribute = "a"|value = "1"|operator = "?"|}', "=", "distinct_property"),
        "is_set_has_no_value": Rule("job", 'constraint {|attribute = "a"|operator = "is_set"|value = "?"|}', "", "b"),
        "distinct_property_limit": Rule("group", f'constraint {{|{_DISTINCT}|value = "?"|}}', 1, 0),
        "regexp": Rule("job", 'constraint {|attribute = "a"|regexp = "?"|}', "a+", "a("),
        "semver_is_not_pessimistic": Rule("job", 'constraint {|attribute = "a"|? = "~> 1.2"|}', "version", "semver"),
    },
    "csi_plugin": {"type": Rule("task", 'csi_plugin {|id = "a"|type = "?"|}', "node", "other")},
    "device": {"name": Rule("task", 'resources {|device "?" {}|}', "nvidia/gpu/a", "")},
    "disconnect": {
        "one_timeout": Rule("group", 'disconnect {|lost_after = "1h"|?|}', "", 'stop_on_client_after = "2h"'),
        "reconcile": Rule("group", 'disconnect {|lost_after = "1h"|reconcile = "?"|}', "longest_running", "newest"),
    },
    "dispatch_payload": {"file": Rule("task", 'dispatch_payload {|file = "?"|}', "a", "../../../../a", "batch")},
    "ephemeral_disk": {"holds_the_logs": Rule("group", "ephemeral_disk {|size = ?|}", 101, 99)},
    "group": {"count": Rule("group", "count = ?", 0, -1), "one_on_each_node": Rule("group", "count = ?", 1, 2, "system")},
    "identity": {
        "signal": Rule("task", 'identity {|name = "a"|aud = ["a"]|file = true|change_mode = "signal"|?|}', 'change_signal = "SIGHUP"', ""),
        "change_mode": Rule("task", 'identity {|name = "a"|aud = ["a"]|change_mode = "?"|}', "restart", "script"),
        "default_has_no_ttl": Rule("task", 'identity {|name = "?"|aud = ["a"]|ttl = "1h"|}', "a", "default"),
    },
    "job": {
        "priority": Rule("job", "priority = ?", 100, 101),
        "unique_groups": Rule("job", 'group "?" {|task "a" {|driver = "exec"|config {|command = "a"|}|}|}', "h", "g"),
        "pool_must_exist": Rule("job", 'node_pool = "?"', "all", "missing"),
        "namespace_must_exist": Rule("job", 'namespace = "?"', "default", "missing"),
    },
    "lifecycle": {"hook": Rule("group", 'task "b" {|driver = "raw_exec"|config {|command = "a"|}|lifecycle {|hook = "?"|}|}', "poststop", "prestop")},
    "logs": {"fit_the_disk": Rule("task", "logs {|max_files = 2|max_file_size = ?|}", 149, 151)},
    "migrate": {
        "health_check": Rule("group", 'count = 2|migrate {|health_check = "?"|}', "task_states", "manual"),
        "deadline_follows_the_healthy_time": Rule("group", 'count = 2|migrate {|min_healthy_time = "?"|healthy_deadline = "1m"|}', "1m", "2m"),
        "services_only": Rule("group", "?", "", "migrate {}", "batch"),
    },
    "network": {
        "unique_labels": Rule("group", 'network {|port "a" {}|port "?" {}|}', "b", "a"),
        "one_static_port_once": Rule("group", 'network {|port "a" {|static = 80|}|port "b" {|static = ?|}|}', 81, 80),
        "static_port": Rule("group", 'network {|port "a" {|static = ?|}|}', 65535, 65536),
        "collisions_on_the_host_only": Rule("group", 'network {|mode = "?"|port "a" {|static = 80|ignore_collision = true|}|}', "host", "bridge"),
    },
    "parameterized": {
        "payload": Rule("job", 'parameterized {|payload = "?"|}', "forbidden", "never", "sysbatch"),
        "batch_only": Rule("job", "?", "", "parameterized {}"),
        "disjoint_keys": Rule("job", 'parameterized {|meta_required = ["a"]|meta_optional = ["?"]|}', "b", "a", "batch"),
    },
    "periodic": {
        "cron_or_crons": Rule("job", 'periodic {|crons = ["@daily"]|?|}', "", 'cron = "@weekly"', "batch"),
        "time_zone": Rule("job", 'periodic {|crons = ["@daily"]|time_zone = "?"|}', "Asia/Tokyo", "Asia/None", "batch"),
        "batch_only": Rule("job", "?", "", 'periodic {|crons = ["@daily"]|}'),
    },
    "reschedule": {
        "delay": Rule("group", 'reschedule {|delay = "?"|}', "5s", "4s"),
        "max_delay": Rule("group", 'reschedule {|delay = "1m"|max_delay = "?"|}', "1m", "30s"),
        "attempts_fit": Rule("group", 'reschedule {|attempts = ?|interval = "1m"|delay = "20s"|}', 3, 4, "batch"),
        "function": Rule("job", 'reschedule {|delay_function = "?"|}', "fibonacci", "linear"),
    },
    "resources": {
        "cpu_or_cores": Rule("task", "resources {|cores = 1|?|}", "", "cpu = 100"),
        "no_memory_limit": Rule("task", "resources {|memory_max = ?|}", -1, -2),
        "secrets_fit_the_memory": Rule("task", "resources {|memory = 100|secrets = ?|}", 100, 101),
        "memory_max": Rule("task", "resources {|memory = 100|memory_max = ?|}", 100, 99),
    },
    "restart": {
        "mode": Rule("group", 'restart {|mode = "?"|}', "delay", "never"),
        "attempts_fit": Rule("group", 'restart {|interval = "1m"|delay = "10s"|attempts = ?|}', 6, 7),
    },
    "scaling": {
        "needs_a_maximum": Rule("group", "scaling {|?|}", "max = 1", ""),
        "bounds_the_count": Rule("group", "count = ?|scaling {|min = 1|max = 2|}", 2, 3),
    },
    "secret": {"provider_or_plugin": Rule("task", 'secret "a" {|provider = "nomad"|path = "a"|?|}', "", 'env {|A = "a"|}')},
    "service": {
        "name": Rule("group", _SERVICE % 'name = "?"', "a-1", "a_1"),
        "name_length": Rule("group", _SERVICE % 'name = "?"', "a" * 63, "a" * 64),
        "on_update": Rule("group", _SERVICE % 'on_update = "?"', "ignore", "other"),
        "one_provider": Rule("group", _SERVICE % "" + '|service {|name = "b"|provider = "?"|}', "nomad", "consul"),
        "address_needs_auto": Rule("group", _SERVICE % 'address = "127.0.0.1"|address_mode = "?"', "auto", "host"),
        "driver_address_in_a_group": Rule("group", _SERVICE % 'address_mode = "?"', "host", "driver"),
        "alloc_address_in_a_task": Rule("task", 'service {|provider = "nomad"|address_mode = "?"|}', "host", "alloc"),
    },
    "spread": {
        "weight": Rule("group", 'spread {|attribute = "a"|weight = ?|}', 100, 101),
        "percentages": Rule("job", 'spread {|attribute = "a"|target "a" {|percent = 60|}|target "b" {|percent = ?|}|}', 40, 41),
    },
    "task": {
        "one_leader": Rule("group", 'task "a" {|driver = "exec"|config {|command = "a"|}|leader = true|}|task "b" {|driver = "exec"|config {|command = "a"|}|leader = ?|}', "false", "true"),
        "name": Rule("group", 'task "?" {|driver = "exec"|config {|command = "a"|}|}', "a", "a/b"),
    },
    "template": {
        "signal": Rule("task", _TEMPLATE % 'change_mode = "signal"|change_signal = "SIGHUP"|env = ?', "false", "true"),
        "source_or_data": Rule("task", 'template {|destination = "local/a"|?|}', 'source = "a"', ""),
        "inside_the_allocation": Rule("task", 'template {|data = "a"|destination = "?"|}', "../alloc/a", "../../../a"),
        "perms": Rule("task", _TEMPLATE % 'perms = "?"', "0750", "999"),
        "wait": Rule("task", _TEMPLATE % 'wait {|min = "?"|max = "5s"|}', "5s", "6s"),
        "script": Rule("task", _TEMPLATE % 'change_mode = "?"', "noop", "script"),
    },
    "ui": {"link": Rule("job", 'ui {|link {|label = "a"|url = ?|}|}', '"http://127.0.0.1"', "[]")},
    "update": {
        "deadlines": Rule("group", 'update {|healthy_deadline = "?"|progress_deadline = "5m"|}', "4m", "5m"),
        "no_progress_deadline": Rule("group", 'update {|progress_deadline = "?"|}', "0s", "1s"),
        "health_check": Rule("group", 'update {|health_check = "?"|}', "manual", "other"),
        "percentage_of_system_canaries": Rule("group", "update {|canary = ?|}", 100, -1, "system"),
        "not_for_batch_jobs": Rule("group", "?", "", "update {|max_parallel = 2|}", "batch"),
        "promotion_needs_canaries": Rule("group", "update {|auto_promote = true|canary = ?|}", 1, 0),
    },
    "upstreams": {"unique": Rule("group", _PROXY % 'upstreams {|destination_name = "a"|local_bind_port = 1|}|upstreams {|destination_name = "b"|local_bind_port = ?|}', 2, 1)},
    "volume": {
        "mount_options_are_csis": Rule("group", _VOLUME % 'type = "host"|?', "", 'mount_options {|fs_type = "ext4"|}'),
        "host_access_mode": Rule("group", _VOLUME % 'type = "host"|access_mode = "?"', "single-node-multi-writer", "multi-node-multi-writer"),
        "csi_needs_modes": Rule("group", _VOLUME % 'type = "csi"|attachment_mode = "file-system"|?', 'access_mode = "single-node-writer"', ""),
        "per_alloc_in_a_system_job": Rule("group", _VOLUME % 'type = "host"|per_alloc = ?', "false", "true", "system"),
        "per_alloc_with_canaries": Rule("group", _VOLUME % 'type = "host"|per_alloc = true' + "|update {|canary = ?|}", 0, 1),
        "per_alloc_or_sticky": Rule("group", _VOLUME % 'type = "host"|per_alloc = true|sticky = ?', "false", "true"),
    },
    "volume_mount": {
        "needs_its_volume": Rule("task", "?", "", 'volume_mount {|volume = "v"|destination = "/v"|}'),
        "propagation_mode": Rule("group", _MOUNT % 'propagation_mode = "?"', "bidirectional", "shared"),
        "selinux_label": Rule("group", _MOUNT % 'selinux_label = "?"', "Z", "x"),
    },
}  # fmt: skip
RULES: Final = {
    (page, name): rule._replace(**{key: str(getattr(rule, key)).replace("|", "\n") for key in ("hcl", "good", "bad")})
    for page, rules in _RULES.items()
    for name, rule in rules.items()
}
