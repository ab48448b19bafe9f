"""For every field of a job file, the test that observes its effect, or "unsupported".

A field is `Block.name`, with the block types of `orch/model/spec/blocks.py` and the name in a job file; a block's label
is `Block.label`. A test is a pytest id, or the name of a scenario in `jobs/`. `test_field_effects.py` fails on a gap.
"""

from __future__ import annotations

from typing import Final

from orch.model.spec.schema import SCHEMA
from orch.model.spec.validate.unsupported import REPORTED_ELSEWHERE

_SITE: Final = "tests/scenarios/test_site.py::"
_DETAILS: Final = "tests/scenarios/test_field_details.py::test_"
_VAULT: Final = "tests/node/vault/test_tokens.py::test_"
_SECRETS: Final = "tests/node/vault/test_secrets.py::test_"
_MESH: Final = "tests/node/consul/test_mesh.py::test_"
_CONSUL: Final = "tests/node/consul/test_services.py::test_"
_ENDPOINTS: Final = "tests/serving/test_endpoints.py::test_"
_TEMPLATES: Final = "tests/node/templates/test_scenarios.py::"

OBSERVED: Final = {
    # Jobs and placement
    "job_of_another_region_is_rejected": "Job.region",
    "job_runs_in_its_namespace_with_its_priority": "Job.namespace priority",
    "variables_locals_and_dynamic_tasks": "Job.id",
    "task_knows_who_and_where_it_is": "Job.name group  TaskGroup.label task  Task.label resources  Resources.cpu",
    "system_and_sysbatch_jobs_run_once_on_the_node": "Job.type",
    "tests/core/scheduling/test_evaluate.py::test_all_at_once_places_all_or_none": "Job.all_at_once",
    "datacenters_and_node_pool_choose_the_nodes": "Job.datacenters node_pool",
    "constraints_of_every_level_filter_nodes": (
        "Job.constraint  TaskGroup.constraint  Task.constraint  Constraint.attribute value operator"
    ),
    "affinities_of_every_level_score_the_node": (
        "Job.affinity  TaskGroup.affinity  Task.affinity  Affinity.attribute value operator weight"
    ),
    "spread_targets_score_the_node": (
        "Job.spread  TaskGroup.spread  Spread.attribute weight target  SpreadTarget.label percent"
    ),
    "shards_get_distinct_indexes": "TaskGroup.count",
    "inner_meta_hides_outer_meta": "Job.meta  TaskGroup.meta  Task.meta",
    "actions_and_links_are_offered_to_clients": (
        "Job.ui  JobUI.description link  JobUILink.label url  Task.action  Action.label command args"
    ),
    "scaling_respects_its_limits": "TaskGroup.scaling  ScalingPolicy.min max policy enabled type",
    "task_scaling_policy_is_listed": "Task.scaling",
    "cron_backup_runs_on_schedule_without_overlap": "Job.periodic  PeriodicConfig.crons prohibit_overlap",
    "forced_periodic_launch_runs_at_once": "PeriodicConfig.cron time_zone",
    "disabled_periodic_job_cannot_be_launched": "PeriodicConfig.enabled",
    "dispatch_worker_gets_its_payload_and_meta": (
        "Job.parameterized  ParameterizedJobConfig.payload meta_required meta_optional  Task.dispatch_payload"
        "  DispatchPayload.file"
    ),
    # Updates and failures
    "rolling_update_replaces_one_at_a_time": "Job.update  UpdateStrategy.max_parallel min_healthy_time",
    "blue_green_promotes_itself": "TaskGroup.update  UpdateStrategy.canary auto_promote",
    "unhealthy_version_is_reverted": "UpdateStrategy.auto_revert healthy_deadline progress_deadline",
    "manual_health_waits_for_the_operator": "UpdateStrategy.health_check",
    "tests/core/scheduling/test_evaluate.py::test_a_rolling_update_without_a_deployment_continues_after_the_stagger": (
        "UpdateStrategy.stagger"
    ),
    "tests/scenarios/test_drain.py::drain_moves_one_allocation_at_a_time": (
        "Job.migrate  TaskGroup.migrate  MigrateStrategy.max_parallel health_check min_healthy_time healthy_deadline"
    ),
    "exhausted_attempts_fail_the_task": "TaskGroup.restart  RestartPolicy.attempts",
    "task_restart_block_overrides_the_group": "Task.restart",
    "mode_delay_waits_for_the_next_interval": "RestartPolicy.mode delay interval",
    "render_templates_decides_what_a_restart_finds": "RestartPolicy.render_templates",
    "failed_batch_is_rescheduled_after_a_growing_delay": (
        "TaskGroup.reschedule  ReschedulePolicy.attempts interval delay delay_function max_delay"
    ),
    "job_level_reschedule_applies_to_its_groups": "Job.reschedule  ReschedulePolicy.unlimited",
    "tests/reconcile/test_cluster.py::test_a_disconnected_node_gets_time_to_reconnect": (
        "TaskGroup.disconnect  DisconnectStrategy.lost_after"
    ),
    "tests/node/test_runtime.py::test_stop_on_client_after_stops_an_allocation_without_server_contact": (
        "DisconnectStrategy.stop_on_client_after"
    ),
    "tests/reconcile/test_safety.py::test_replace_false_never_starts_a_second_instance": "DisconnectStrategy.replace",
    "tests/reconcile/test_safety.py::test_after_a_reconnect_exactly_one_instance_stays": "DisconnectStrategy.reconcile",
    # Tasks
    "args_are_interpolated_but_not_split": "Task.config",
    "exec_task_sees_its_directories_at_the_root": "Task.driver",
    "task_runs_as_its_user_and_can_write_its_directories": "Task.user",
    "env_values_arrive_unchanged": "Task.env",
    "job_stop_goes_leader_main_sidecar_poststop": "Task.lifecycle leader  Lifecycle.hook sidecar",
    "training_script_saves_on_its_kill_signal": "Task.kill_signal",
    "task_that_ignores_the_signal_is_killed_after_kill_timeout": "Task.kill_timeout",
    "task_shutdown_delay_passes_before_the_signal": "Task.shutdown_delay",
    "group_shutdown_delay_drains_before_the_signal": "TaskGroup.shutdown_delay",
    "max_run_duration_stops_a_batch_job": "TaskGroup.max_run_duration",
    "logs_rotate_and_keep_max_files": "Task.logs  LogConfig.max_files max_file_size",
    "disabled_logs_are_discarded": "LogConfig.disabled",
    # Resources
    "memory_hog_is_killed": "Resources.memory",
    "tests/drivers/test_clean_start.py::test_the_cgroup_has_the_limits_of_the_job": "Resources.memory_max",
    "exec_task_is_pinned_to_its_reserved_core": "Resources.cores",
    "secrets_directory_is_a_tmpfs_of_the_requested_size": "Resources.secrets",
    "tests/core/scheduling/assignment/test_grant.py::test_cores_and_devices_come_from_the_same_numa_node": (
        "Resources.numa device  NUMA.affinity devices"
    ),
    _DETAILS + "a_device_constraint_chooses_the_model": "RequestedDevice.label count constraint",
    "tests/core/scheduling/assignment/test_devices.py"
    "::test_the_device_group_with_the_best_affinity_wins_else_the_fewest_free": "RequestedDevice.affinity",
    "tests/devices/test_gpu_jobs.py::test_tasks_see_only_their_own_gpus_and_blocked_jobs_name_the_holders": (
        "Task.orch  OrchTask.gpus"
    ),
    "tests/devices/test_gpu_jobs.py::test_shares_are_packed_and_enforced": "OrchTask.gpu_memory",
    "tests/core/scheduling/test_gpu_choice.py::test_a_model_is_named_by_whole_words": "OrchTask.gpu_model",
    "tests/core/scheduling/test_gpu_choice.py::test_cpu_and_memory_follow_the_share_of_each_host": (
        "OrchTask.host_share"
    ),
    "tests/ledger/test_with_ray.py::test_a_task_can_be_a_ray_driver": "OrchTask.ray_driver",
    "tests/named_data/test_unisolated.py::test_readers_share_a_mounted_tree_which_the_next_agent_removes": (
        "OrchTask.inputs"
    ),
    "tests/named_data/test_runs.py::test_a_gang_publishes_the_files_of_all_ranks": "OrchTask.publish",
    "tests/model/spec/test_named_data_checks.py::test_fresh_is_accepted_with_a_warning": "OrchTask.fresh",
    "tests/sdk/test_runs.py::test_a_job_file_has_the_same_settings": "OrchJob.nodes  OrchTask.outputs",
    "tests/sdk/test_attempts.py::test_a_drained_script_resumes_on_another_node_with_its_checkpoint_and_outputs": (
        "OrchTask.checkpoint  OrchJob.run rerun"
    ),
    "tests/sdk/test_readiness.py::test_an_update_under_load_loses_no_request": (
        "TaskGroup.orch  OrchGroup.list_passing_only"
    ),
    # Runs
    "tests/sdk/test_sweeps.py::test_only_failed_calls_are_retried": "OrchRun.function  OrchFunctionRun.calls round",
    "tests/sdk/test_arrays.py::test_the_command_line_runs_lists_and_retries_an_array": (
        "OrchRun.array  OrchArrayRun.items round outputs"
    ),
    "tests/sdk/test_item_outputs.py::test_each_item_can_have_a_directory": "OrchArrayRun.item_directories",
    "tests/sdk/test_kept_workers.py::test_a_worker_leaves_after_its_time_and_the_next_call_starts_another": (
        "OrchRun.kept_worker  OrchKeptWorkerRun.keep_warm"
    ),
    "tests/server/run_data/test_kept_logs.py"
    "::test_the_next_round_makes_only_the_calls_without_an_outcome": "OrchKeptWorkerRun.round",
    "tests/core/acl/test_release_secrets.py::test_a_task_reads_only_the_variable_that_was_written_for_its_release": (
        "OrchRun.endpoint owns_secrets  OrchEndpointRun.release"
    ),
    "tests/cli/runs/test_repeats.py::test_each_launch_has_the_newest_release_and_the_newest_input": "OrchRun.release",
    "tests/sdk/test_holds.py::test_a_gang_is_held_on_every_node": "OrchRun.script  OrchScriptRun.keep_on_failure",
    "tests/guarantees/test_holds.py::test_a_detached_shell_is_held_but_has_not_ended": (
        "OrchRun.shell  OrchShellRun.detached"
    ),
    "tests/sdk/test_kept_files.py::test_a_run_keeps_all_but_its_scratch": "OrchRun.scratch",
    "tests/core/state/run_data/test_requests.py::test_new_version_from_an": "OrchRun.commit",
    "tests/cli/runs/test_run_on_terminal.py::test_a_program_runs_from_a_subdirectory": "OrchRun.directory",
    "tests/sdk/test_streams.py::test_redirected_output_is_complete_for_a_reader_that_starts_after_the_run": (
        "OrchRun.whole_output"
    ),
    "tests/server/history/test_run_summary.py::test_a_run_of_an_earlier_release_has_its_log_but_no_command": (
        "OrchRun.fetches_upload"
    ),
    # Endpoints
    _ENDPOINTS + "an_endpoint_sleeps_survives_collection_and_wakes_with_a_release_from_meanwhile": (
        "OrchJob.endpoint  OrchEndpoint.min_replicas idle_timeout"
    ),
    _ENDPOINTS + "no_request_fails_through_updates_a_bad_release_and_a_drain": "OrchEndpoint.check start_timeout",
    _ENDPOINTS + "the_count_follows_open_streams_and_a_scale_down_cuts_none": "OrchEndpoint.max_replicas concurrency",
    "tests/serving/test_serve.py::test_releases_keep_their_url_and_each_has_its_own_code_secret_and_model": (
        "OrchEndpoint.port"
    ),
    "tests/serving/test_serve.py::test_a_page_opens_and_the_range_changes_without_a_reload": (
        "OrchEndpoint.allowed_origins sticky localhost"
    ),
    "tests/serving/test_settings.py::test_a_job_file_bounds_the_queue_and_the_bodies": (
        "OrchEndpoint.max_queue max_request_size"
    ),
    # Gangs, dependencies and limits
    "tests/core/scheduling/test_gangs.py::test_gang_holds_nothing_until_all_groups_fit": "Job.orch  OrchJob.gang",
    "tests/core/scheduling/test_gangs.py::test_gang_within_picks_the_fullest_datacenter_that_fits": (
        "OrchJob.gang_within"
    ),
    "tests/sdk/test_batch.py::test_failed_dependency_is_reported_everywhere": "OrchJob.after",
    "tests/core/state/workloads/test_holds.py::test_array_runs_each_index_once_within_its_limit": (
        "OrchJob.max_parallel"
    ),
    "tests/core/scheduling/preemption/test_protection.py::test_nothing_is_preempted_until_the_protection_ends": (
        "OrchJob.min_run_duration"
    ),
    "tests/sdk/test_stalls.py::test_a_stopped_rank_is_named_and_the_gang_restarts": "OrchJob.stall_timeout",
    "tests/server/history/test_notifications.py::test_a_failure_is_signed_and_links_to_its_job": "OrchJob.notify",
    "tests/node/run_data/test_own_files.py::test_a_gang_restores_each_ranks_own_files_and_still_stores_all": (
        "OrchJob.restore_own_files"
    ),
    "tests/core/scheduling/preemption/test_yielding.py::test_a_run_yields_and_returns": "OrchJob.yield_to_endpoints",
    "tests/reconcile/test_exit_rules.py::test_a_time_limit_requeues_without_an_attempt": (
        "OrchJob.requeue_at_time_limit"
    ),
    "tests/cli/test_policies.py::test_exit_code_rules": "OrchJob.fail_on_exit_codes requeue_on_exit_codes",
    "tests/node/watchers/test_idle.py::test_only_gpus_that_stay_idle_fail_their_task": (
        "OrchTask.idle_gpu  OrchIdleGPU.below after action"
    ),
    "tests/core/operations/multiregion/test_overflow.py::test_commands_follow_the_job": "OrchJob.regions",
    "tests/core/operations/multiregion/test_rollouts.py::test_run_status_scale_stop_and_start": (
        "Job.multiregion  Multiregion.region  MultiregionRegion.label count datacenters meta"
    ),
    "tests/core/operations/multiregion/test_rollouts.py::test_failure_blocks_earlier_regions_or_reverts_all": (
        "Multiregion.strategy  MultiregionStrategy.max_parallel on_failure"
    ),
    "tests/core/operations/multiregion/test_cores.py::test_a_blocked_region_replaces_a_failed_allocation": (
        "MultiregionRegion.node_pool"
    ),
    # Networks
    "ports_are_in_the_environment": "TaskGroup.network  NetworkResource.port  Port.label static to",
    "reserved_ports_block_is_a_static_port": "NetworkResource.reserved_ports",
    "tasks_with_their_own_networks_see_each_other": "Resources.network",
    "ignore_collision_shares_a_static_port": "Port.ignore_collision",
    _SITE + "port_comes_from_its_host_network": "Port.host_network",
    "exec_task_gets_the_group_s_name_servers": "NetworkResource.dns  DNSConfig.servers searches options",
    "tests/drivers/test_networks.py::test_a_cni_network_gets_interpolated_arguments_and_provides_dns": (
        "NetworkResource.mode hostname cni  CNIConfig.args"
    ),
    # Storage
    "sticky_disk_carries_data_to_the_next_version": "TaskGroup.ephemeral_disk  EphemeralDisk.sticky size",
    "tests/actors/test_disk_moves.py::test_data_moves_to_the_next_node_when_its_own_is_drained": (
        "EphemeralDisk.migrate"
    ),
    "database_keeps_its_volume_across_versions": (
        "TaskGroup.volume  VolumeRequest.label type source  Task.volume_mount  VolumeMount.volume destination"
    ),
    "read_only_volumes_reject_writes": "VolumeRequest.read_only  VolumeMount.read_only",
    "each_replica_gets_its_own_volume": "VolumeRequest.per_alloc",
    "single_writer_volume_admits_one_allocation": "VolumeRequest.access_mode attachment_mode",
    "tests/core/scheduling/feasibility/test_volumes.py::test_filter_reasons": "VolumeRequest.sticky",
    "host_to_task_propagation_shows_later_mounts": "VolumeMount.propagation_mode",
    "tests/drivers/containers/test_container_effects.py::test_volumes_inside_the_allocation": (
        "VolumeMount.selinux_label"
    ),
    "tests/node/csi/test_fields.py::test_read_only_and_mount_options": (
        "VolumeRequest.mount_options  MountOptions.fs_type mount_flags"
    ),
    "tests/actors/test_csi_volumes.py::test_volume_data_outlives_its_allocations": (
        "Task.csi_plugin  CSIPluginConfig.id type"
    ),
    _DETAILS + "a_csi_plugin_in_a_container_gets_its_directories": "CSIPluginConfig.mount_dir stage_publish_base_dir",
    "tests/node/csi/test_plugins.py::test_plugin_that_stays_unhealthy_is_restarted": ("CSIPluginConfig.health_timeout"),
    # Artifacts and templates
    "release_tarball_is_verified_unpacked_and_run": "Task.artifact  Artifact.source headers destination",
    "wrong_checksum_keeps_the_task_from_starting": "Artifact.options",
    "artifact_is_downloaded_once_and_is_a_template_source": "Artifact.mode  Template.source",
    "artifact_chown_gives_the_file_to_the_task_s_user": "Artifact.chown",
    "tests/node/artifacts/fetch/test_scenarios.py::insecure": "Artifact.insecure",
    "script_from_a_template_is_the_command": "Task.template  Template.data destination left_delimiter right_delimiter",
    "template_has_its_owner_and_mode": "Template.perms uid gid",
    "rotated_password_restarts_the_task": "Template.env",
    "reverse_proxy_reloads_when_backends_change": "Template.change_mode change_signal",
    "splay_delays_the_change_action": "Template.splay",
    "change_script_runs_in_the_task": "Template.change_script once  ChangeScript.command args",
    "change_script_that_times_out_fails_the_task": "ChangeScript.timeout fail_on_error",
    _TEMPLATES + "script_runs_on_first_render": "ChangeScript.run_on_first_render",
    _TEMPLATES + "wait_min_delays_a_change": "Template.wait  WaitConfig.min",
    _TEMPLATES + "wait_max_ends_the_delay_while_data_keeps_changing": "WaitConfig.max",
    "error_on_missing_key_fails_the_task": "Template.error_on_missing_key",
    # Identities and secrets
    "default_identity_is_hidden_unless_requested": "Task.identity  Identity.env file",
    "named_identity_has_its_audience_lifetime_and_file": "Identity.name aud ttl filepath",
    "tests/cli/test_newer_settings.py::test_extra_claims": "Identity.extra_claims",
    "renewed_identity_signals_the_task": "Identity.change_mode change_signal",
    "secret_block_fills_the_environment": "Task.secret  Secret.label provider path",
    "secret_block_waits_for_a_variable_of_another_namespace": "Secret.config",
    _VAULT + "an_expiring_token_is_renewed_and_then_replaced": "Task.vault  VaultConfig.role change_mode change_signal",
    _VAULT + "a_revoked_token_is_replaced": "VaultConfig.cluster",
    _SECRETS + "a_denied_secret_is_reported_and_retried_until_the_policy_allows_it": "VaultConfig.env disable_file",
    _SITE + "vault_login_uses_the_task_s_namespace": "VaultConfig.namespace",
    _SITE + "vault_token_is_not_renewed_if_it_may_expire": "VaultConfig.allow_token_expiration",
    # Services
    "service_comes_and_goes_with_its_job": "TaskGroup.service  Service.name port tags provider",
    "task_service_is_absent_while_the_task_waits_to_restart": "Task.service",
    "service_advertises_a_fixed_address": "Service.address",
    "canary_has_its_tags_until_it_is_promoted": "Service.canary_tags",
    _DETAILS + "address_mode_chooses_the_address_and_port": "Service.address_mode  ServiceCheck.address_mode",
    _SITE + "consul_gets_every_field_of_a_service": (
        "Service.meta tagged_addresses weights enable_tag_override connect  Weights.passing warning  Connect.native"
    ),
    _MESH + "jobs_talk_through_the_mesh": "Connect.sidecar_service",
    _MESH + "every_field_of_a_sidecar_reaches_its_registration": (
        "SidecarService.tags port proxy disable_default_tcp_check meta  MeshGateway.mode  ExposeConfig.path  "
        "SidecarProxy.local_service_address local_service_port expose upstreams config  "
        "ExposePath.path protocol local_path_port listener_port  "
        "Upstream.destination_name destination_namespace destination_peer destination_partition destination_type "
        "datacenter local_bind_address local_bind_port local_bind_socket_path local_bind_socket_mode mesh_gateway "
        "config"
    ),
    _MESH + "an_exposed_check_gets_a_path_through_the_proxy": "ServiceCheck.expose",
    _MESH + "sidecar_task_changes_the_proxy_task": (
        "Connect.sidecar_task  SidecarTask.name driver user config env resources meta kill_timeout logs "
        "shutdown_delay kill_signal identity"
    ),
    _SITE + "consul_gets_the_kind_of_a_service": "Service.kind",
    _SITE + "group_waits_for_a_node_in_its_consul_partition": "TaskGroup.consul  Task.consul  ConsulConfig.partition",
    _CONSUL + "a_canary_has_its_own_tags_until_it_is_promoted": "Service.canary_meta",
    _CONSUL + "a_node_may_use_several_consul_clusters": "Service.cluster",
    _SITE + "templates_read_from_the_task_s_consul_cluster": "ConsulConfig.cluster",
    "tests/node/consul/test_logins.py::test_services_and_tasks_get_their_own_tokens": "Service.identity",
    # Checks
    "checks_report_each_outcome": "Service.check  ServiceCheck.type port path timeout",
    "http_check_sends_its_method_headers_and_body": "ServiceCheck.name method header body",
    "failing_check_restarts_the_task": "Service.check_restart  CheckRestart.limit",
    "grace_period_protects_a_slow_starter": "ServiceCheck.check_restart  CheckRestart.grace",
    "group_check_restarts_only_its_task_and_keeps_running": "Service.task",
    "readiness_check_does_not_hold_a_deployment": "Service.on_update  ServiceCheck.on_update",
    _SITE + "consul_checks_have_their_notes_and_initial_status": "ServiceCheck.notes initial_status interval",
    _SITE + "script_check_runs_in_the_task_that_it_names": "ServiceCheck.command args task",
    _SITE + "https_checks_verify_the_certificate_unless_told_not_to": (
        "ServiceCheck.protocol tls_skip_verify tls_server_name"
    ),
    _SITE + "grpc_checks_ask_for_their_service_over_tls": "ServiceCheck.grpc_service grpc_use_tls",
    _SITE + "test_consul_is_sent_the_check_fields_of_newer_versions": "ServiceCheck.failures_before_warning",
    "tests/core/lifecycle/test_health.py::test_check_status_changes_after_the_configured_consecutive_results": (
        "ServiceCheck.success_before_passing failures_before_critical"
    ),
    "tests/core/lifecycle/test_health.py::test_a_consul_check_restarts_its_task_after_failing_for_long_enough": (
        "CheckRestart.ignore_warnings"
    ),
}
"""The fields that each test observes. A name without a block type belongs to the block type before it."""


def effects() -> dict[str, str]:
    """The test of each field, or "unsupported" for a field that `validate` reports. That covers its nested blocks."""
    declared = (f"{kind}.{one.hcl}" for kind, block in SCHEMA.items() for one in block.fields if one.unsupported)
    table = dict.fromkeys((*declared, *REPORTED_ELSEWHERE), "unsupported")
    for test, fields in OBSERVED.items():
        kind = ""
        for word in fields.split():
            kind, name = word.split(".") if "." in word else (kind, word)
            assert f"{kind}.{name}" not in table, f"{kind}.{name} is listed twice"
            table[f"{kind}.{name}"] = test
    return table
