"""The keys of Nomad's agent configuration. A key that is neither here nor an orch option is an error.

`*` stands for one label or map key, `**` for any content. A `?` after a name marks a boolean, `[]` a list.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final, Literal

Kind = Literal["scalar", "boolean", "list", "any"]

_JOIN: Final = "retry_join[] start_join[] retry_max retry_interval"
_RETRY: Final = "attempts backoff max_backoff"
_IDENTITY: Final = "aud[] env? file? filepath ttl extra_claims.*"

_BLOCKS: Final = {
    "": """
        bind_addr data_dir datacenter disable_anonymous_signature? disable_update_check? enable_debug? enable_syslog?
        leave_on_interrupt? leave_on_terminate? log_file log_include_location? log_json? log_level log_rotate_bytes
        log_rotate_duration log_rotate_max_files name plugin_dir region syslog_facility http_api_response_headers.*
        eventlog.** keyring.** reporting.** sentinel.** users.**""",
    "ports": "http rpc serf",
    "addresses": "http rpc serf",
    "advertise": "http rpc serf",
    "acl": """
        enabled? policy_ttl replication_token role_ttl token_max_expiration_ttl token_min_expiration_ttl token_ttl""",
    "audit": "enabled? filter.**",
    "audit.sink.*": "delivery_guarantee format mode path rotate_bytes rotate_duration rotate_max_files type",
    "autopilot": """
        cleanup_dead_servers? disable_upgrade_migration? enable_custom_upgrades? enable_redundancy_zones?
        last_contact_threshold max_trailing_logs min_quorum server_stabilization_time""",
    "limits": "http_max_conns_per_client https_handshake_timeout rpc_handshake_timeout rpc_max_conns_per_client",
    "rpc": """
        accept_backlog connection_write_timeout dial_timeout keep_alive_interval stream_close_timeout
        stream_open_timeout""",
    "tls": """
        ca_file cert_file http? key_file rpc? rpc_upgrade_mode? tls_cipher_suites tls_max_version tls_min_version
        tls_prefer_server_cipher_suites? verify_https_client? verify_server_hostname?""",
    "ui": "enabled? show_cli_hints? consul.** content_security_policy.** label.** vault.**",
    "telemetry": """
        circonus_api_app circonus_api_token circonus_api_url circonus_broker_id circonus_broker_select_tag
        circonus_check_display_name circonus_check_force_metric_activation circonus_check_id circonus_check_instance_id
        circonus_check_search_tag circonus_check_tags circonus_submission_interval circonus_submission_url
        allowed_metadata_keys_in_metrics[] collection_interval datadog_address datadog_tags[]
        disable_allocation_hook_metrics? disable_dispatched_job_summary_metrics? disable_hostname?
        disable_quota_utilization_metrics? disable_rpc_rate_metrics_labels? filter_default?
        in_memory_collection_interval in_memory_retention_period include_alloc_metadata_in_metrics? prefix_filter[]
        prometheus_metrics? publish_allocation_metrics? publish_node_metrics? statsd_address statsite_address
        use_node_name?""",
    "server": """
        acl_token_gc_threshold authoritative_region batch_eval_gc_threshold bootstrap_expect csi_plugin_gc_threshold
        csi_volume_claim_gc_interval csi_volume_claim_gc_threshold data_dir deploy_query_rate_limit
        deployment_gc_threshold enable_event_broker? enabled? enabled_schedulers[] encrypt eval_gc_threshold
        event_buffer_size failover_heartbeat_ttl heartbeat_grace job_default_priority job_gc_interval job_gc_threshold
        job_max_count job_max_priority job_max_source_size job_tracked_versions license_path max_heartbeats_per_second
        min_heartbeat_ttl node_gc_threshold non_voting_server? num_schedulers oidc_issuer raft_multiplier raft_protocol
        raft_snapshot_interval raft_snapshot_threshold raft_trailing_logs redundancy_zone rejoin_after_leave?
        root_key_gc_interval root_key_gc_threshold root_key_rotation_threshold start_timeout upgrade_version
        plan_apply_pipeline
        client_introduction.** default_scheduler_config.** raft_boltdb.** raft_logstore.** search.** """
    + _JOIN,
    "server.server_join": _JOIN,
    "server.plan_rejection_tracker": "enabled? node_threshold node_window",
    "client": """
        alloc_dir alloc_mounts_dir bind_wildcard_default_host_network? bridge_network_hairpin_mode? bridge_network_name
        bridge_network_subnet bridge_network_subnet_ipv6 cgroup_parent client_max_port client_min_port cni_config_dir
        cni_path common_plugin_dir cpu_disable_dmidecode? cpu_total_compute disable_remote_exec? disk_free_mb
        disk_total_mb enabled? gc_disk_usage_threshold gc_inode_usage_threshold gc_interval gc_max_allocs
        gc_parallel_destroys gc_volumes_on_node_gc? host_volume_plugin_dir host_volumes_dir max_dynamic_port
        max_kill_timeout memory_total_mb min_dynamic_port network_interface network_speed no_host_uuid? node_class
        node_max_allocs node_pool nomad_service_discovery? preferred_address_family reservable_cores servers[] state_dir
        default_ineligible? chroot_env.** meta.** options.** fingerprint.** stats.**""",
    "client.server_join": _JOIN,
    "client.reserved": "cores cpu disk iops memory reserved_ports",
    "client.host_volume.*": "path read_only?",
    "client.host_network.*": "cidr interface reserved_ports",
    "client.drain_on_shutdown": "deadline force? ignore_system_jobs?",
    "client.users": "dynamic_user_max dynamic_user_min",
    "client.artifact": """
        decompression_file_count_limit decompression_size_limit disable_artifact_inspection?
        disable_filesystem_isolation? filesystem_isolation_extra_paths[] gcs_timeout git_timeout hg_timeout
        http_max_size http_read_timeout s3_timeout set_environment_variables""",
    "client.template": """
        block_query_wait disable_file_sandbox? function_blacklist[] function_denylist[] max_stale
        use_client_consul_token? wait.min wait.max wait_bounds.min wait_bounds.max""",
    "client.template.consul_retry": _RETRY,
    "client.template.nomad_retry": _RETRY,
    "client.template.vault_retry": _RETRY,
    "consul": """
        address allow_unauthenticated? auth auto_advertise? ca_file cert_file checks_use_advertise? client_auto_join?
        client_failures_before_critical client_failures_before_warning client_http_check_name client_service_name
        grpc_address grpc_ca_file key_file name namespace server_auto_join? server_failures_before_critical
        server_failures_before_warning server_http_check_name server_rpc_check_name server_serf_check_name
        server_service_name service_auth_method share_ssl? ssl? tags[] task_auth_method timeout token verify_ssl?""",
    "consul.service_identity": _IDENTITY,
    "consul.task_identity": _IDENTITY,
    "vault": """
        address allow_unauthenticated? ca_file ca_path cert_file create_from_role enabled? jwt_auth_backend_path
        key_file name namespace task_token_ttl tls_server_name tls_skip_verify? token""",
    "vault.default_identity": _IDENTITY,
    "plugin.*": "args[]",
    "plugin.docker.config": """
        allow_caps[] allow_privileged? allow_runtimes[] container_exists_attempts disable_log_collection? endpoint
        extra_labels[] image_pull_timeout infra_image infra_image_pull_timeout nvidia_runtime oom_score_adj pids_limit
        pull_activity_timeout windows_allow_insecure_container_admin? allowed_modes.** logging.** auth.config
        auth.helper tls.ca tls.cert tls.key volumes.enabled? volumes.selinuxlabel""",
    "plugin.docker.config.gc": """
        container? image? image_delay dangling_containers.creation_grace dangling_containers.dry_run?
        dangling_containers.enabled? dangling_containers.period""",
    "plugin.raw_exec.config": "denied_envvars[] denied_host_gids denied_host_uids enabled? no_cgroups?",
    "plugin.exec.config": """
        allow_caps[] allowed_modes.** default_ipc_mode default_pid_mode denied_host_gids denied_host_uids
        no_pivot_root?""",
    "plugin.java.config": "allow_caps[] allowed_modes.** default_ipc_mode default_pid_mode",
    "plugin.qemu.config": "args_allowlist[] emulators_allowlist[] image_paths[]",
    "plugin.podman.config": """
        client_http_timeout disable_log_collection? dns_servers[] extra_labels[] recover_stopped? socket_path auth.**
        gc.container? logging.** networking.** socket.** volumes.enabled? volumes.selinuxlabel""",
    "plugin.nvidia.config": "enabled? fingerprint_period ignored_gpu_ids[]",
}


def _entry(block: str, word: str) -> tuple[str, Kind]:
    kind: Kind = "boolean" if word[-1] == "?" else "list" if word[-1] == "]" else "any" if "**" in word else "scalar"
    return f"{block}.{word.rstrip('?[]')}".lstrip("."), kind


KEYS: Final = dict(_entry(block, word) for block, words in _BLOCKS.items() for word in words.split())


@cache
def _patterns() -> tuple[tuple[re.Pattern[str], Kind], ...]:
    """The keys with wildcards, for paths joined by NUL: a label may contain dots."""
    parts = {"*": "[^\0]+", "**": "(?s:.+)"}
    return tuple(
        (re.compile("\0".join(parts.get(part, part) for part in key.split("."))), kind)
        for key, kind in KEYS.items()
        if "*" in key
    )


def kind_of(path: tuple[str, ...]) -> Kind | None:
    """The type of a key's value; None if Nomad has no such key."""
    if (kind := KEYS.get(".".join(path))) and "*" not in path:
        return kind
    joined = "\0".join(path)
    return next((kind for pattern, kind in _patterns() if pattern.fullmatch(joined)), None)


def is_block(path: tuple[str, ...]) -> bool:
    """Whether Nomad has a block at this path."""
    return kind_of(path) == "any" or any(children(KEYS, path))


def children(keys: Iterable[str], path: tuple[str, ...]) -> Iterator[str]:
    """The names that may follow a path in these keys."""
    for key in keys:
        parts = key.split(".")
        if len(parts) > len(path) and all(part in ("*", name) for part, name in zip(parts, path, strict=False)):
            yield parts[len(path)]
