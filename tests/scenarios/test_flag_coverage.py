"""Every flag of every command has a scenario, or a test that is named here."""

from __future__ import annotations

import ast
from pathlib import Path
from typing import Final

import pytest

from orch.cli import tree
from orch.cli.command import COMMON, load
from tests.scenarios import test_documented_flags, test_pages  # noqa: F401  (they add the rows)
from tests.scenarios.command_lines import Pair, commands_in, declared_name, flags_in, in_script, pairs_of
from tests.scenarios.documented import SCRIPTS
from tests.scenarios.documented_effects import OBSERVED
from tests.support.agent_flags import KEYS

TESTS: Final = Path(__file__).parents[1]
GENERAL: Final = "any command"
"""The general options have one implementation, so each counts once."""
FAMILIES: Final = ("json", "t", "verbose", "detach", "filter", "per-page", "page-token", "ui")
"""Scripts use these flags on the way to something else, so a plain script does not count for them."""
NAMED: Final = {
    "cluster/test_rolling_upgrade.py::check_no_way_back": "operator upgrade restart -host -address",
    "cli/test_commands.py::test_top_shows_raft_writes_per_second": "top -n -interval",
    "cli/test_commands.py::test_job_logs_print_one_attempt_after_the_other": "job logs -f",
    "cli/test_commands.py::test_a_placement_failure_is_explained_and_exits_with_code_2": "job plan -explain",
    "cli/test_commands.py::test_run_with_wait_returns_the_exit_code_of_the_task": "job run -logs",
    "cli/test_commands.py::test_following_the_logs_keeps_the_two_streams_apart_until_the_task_exits": "alloc logs -f",
    "cli/test_commands.py::test_a_debug_bundle_holds_events_but_no_job_files": "operator debug -event-topic",
    "cli/test_connection_flags.py::test_tls_options": (
        "node status -address -ca-cert -ca-path -client-cert -client-key -tls-server-name -tls-skip-verify -insecure"
    ),
    "cli/test_connection_flags.py::test_the_source_of_a_migration": (
        "migrate -from -from-region -from-ca-cert -from-client-cert -from-client-key -from-tls-server-name"
    ),
    "cli/test_connection_flags.py::test_a_terminal_has_color_unless_it_is_turned_off": "node meta read -no-color",
    "cli/test_connection_flags.py::test_flags_that_only_the_request_shows": (
        "job validate -vault-namespace -consul-namespace, job allocs -all, job deployments -all, "
        "job status -all-allocs, volume deregister -force"
    ),
    "cli/test_disk_state.py::test_raft_state_shows_only_committed_entries_by_default": (
        "operator raft state -last-index"
    ),
    "server/history/test_run_list.py::test_the_flags_of_logs_outputs_ls_and_cancel": (
        "logs -f -stderr -stdout -n -tail -c -group -task -item, ls -all -mine -json, "
        "outputs -list -edits -checkpoint -generation -item-directories -o, stop -all, cancel -all -dry-run -yes"
    ),
    "server/history/test_backup.py::test_a_backup_moves_to_new_hosts_and_the_other_store": (
        "operator backup restore -dry-run"
    ),
    "sdk/launch/test_items.py::test_an_item_that_kills_its_worker_fails_and_is_retried_with_more_memory": (
        "job retry -memory"
    ),
    "sdk/launch/test_items.py::test_each_item_can_have_a_directory": (
        "run -item-directories, job outputs -item-directories"
    ),
    "sdk/test_arrays.py::test_the_command_line_runs_lists_and_retries_an_array": (
        "run -array -each -max-parallel -timeout, job items -failed, job logs -item"
    ),
    "cli/commands/job/test_job_stacks.py::test_equal_stacks_are_shown_once": "job stacks -task",
    "cli/test_fmt.py::test_diff_shows_what_changes": "fmt -diff -list",
    "cli/commands/job/test_job_restart.py::test_batches": "job restart -batch-size",
    "cli/test_migrate.py::check_copy": "migrate -apply -json",
    "cli/test_migrate.py::check_start": "migrate -start",
    "cli/test_migrate.py::check_later_changes": "migrate -overwrite",
    "cli/test_migrate.py::check_migration": "migrate -from-token",
    "cli/test_operator_flags.py::test_peers": (
        "operator raft add-peer -host -non-voting, operator raft promote-peer -peer-id, "
        "operator raft remove-peer -peer-id -peer-address, operator raft transfer-leadership -peer-id -peer-address"
    ),
    "server/run_data/test_removals.py::test_a_forced_removal_names_the_loss": "operator raft remove-peer -force",
    "cli/test_operator_flags.py::test_stale_commands_need_no_leader": (
        "operator raft list-peers -stale, operator snapshot save -stale, operator debug -stale"
    ),
    "cli/test_operator_flags.py::test_bootstrap_join_and_leave": (
        "acl bootstrap -json -t, server join -peer-token, server force-leave -prune"
    ),
    "cli/test_operator_flags.py::test_raft_logs_are_indented": "operator raft logs -pretty",
    "cli/test_operator_flags.py::test_doctor": "doctor -data-dir -gpu -gpu-image -gpu-pip",
    "cli/test_operator_flags.py::test_the_simulator_starts_at_the_first_seed_and_stops_at_its_budget": (
        "sim -first -seconds"
    ),
    "cli/test_outcomes.py::test_logs_are_raw_and_missing_logs_are_one_error": "job logs -task",
    "cli/test_warnings.py::test_an_unchanged_batch_job_says_how_to_run_again": "job run -wait",
    "server/api/test_login.py::test_login_opens_the_browser_and_gives_a_token": "login -oidc-callback-addr",
    "cli/test_teams.py::test_a_team_is_planned_created_and_changed": (
        "team create -gpus -cpu -memory -disk -stored-bytes -volume -network -dry-run"
    ),
    "cli/test_teams.py::test_unisolated_runs_are_allowed_until_the_guards_return": "team create -unisolated",
    "cli/test_teams.py::test_an_invitation_is_repeated_replaced_and_revoked": (
        "team invite -ttl -api-address -dry-run, team revoke -dry-run"
    ),
    "cli/test_teams.py::test_a_revocation_lists_and_stops_the_members_jobs": "team revoke -keep-jobs",
    "cli/test_ui_proxy.py::test_earlier_uses_get_the_servers_address": "ui -proxy",
    "cli/test_contexts.py::test_contexts_are_added_chosen_and_removed": (
        "context add -name -dry-run, context use -dry-run, context remove -force -dry-run"
    ),
    "cluster/test_teams_guide.py::test_the_guide_leads_to_the_runs_of_two_teams": "up -secure, team invite -ca-key",
    "cluster/test_start_flags.py::test_a_dev_agent_takes_the_flags_of_an_agent": "agent -dev",
    "cluster/test_kept_data.py::test_the_next_start_has_the_data_but_not_the_flags": "dev -temporary",
    "cluster/test_start_flags.py::test_dev": (
        "dev -http-port -config -data-dir -fake-nodes -region -authoritative-region -retry-join -option -server-option "
        "-acl"
    ),
    "cluster/test_start_flags.py::test_up_and_down": (
        "up -data-dir -http-port -http-host -servers -datacenter -node-class -node-pool -meta -region -retry-join "
        "-authoritative-region -raw-exec -config -schedulers -keyring-file -raft-multiplier -skip-invalid-hosts -unset "
        "-new -acl -option -server-option -address, down -host -force -ignore-system -stop-tasks, "
        "config show -config -address -data-dir -host, doctor -ray-address"
    ),
    "server/history/test_limits.py::test_a_failing_archive_loses_nothing_and_the_servers_copy_stays_readable": (
        "job outputs -list"
    ),
    "sdk/test_downloads.py::test_edited_and_new_files_are_named_after_ctrl_c": "job outputs -edits",
    "server/history/test_s3.py::test_a_job_outlasts_an_outage_and_the_servers_budget_until_it_expires": (
        "job outputs -o"
    ),
    "sdk/test_kept_files.py::test_a_run_keeps_all_but_its_scratch": "run -scratch, shell -scratch",
    "sdk/test_forwarding.py::test_a_shell_has_the_runs_environment_and_ends_its_job": "shell -output",
    "sdk/test_forwarding.py::test_the_command_forwards_until_the_allocation_ends": "alloc port-forward -job",
    "core/operations/multiregion/test_rollouts.py::test_run_status_scale_stop_and_start": (
        "job stop -global, job status -region"
    ),
    "named_data/test_later_changes.py::test_files_are_added_to_a_version_that_is_not_here": "data put -base",
    "named_data/test_puts.py::test_a_version_has_ignored_data_but_no_repository_and_no_untracked_credentials": (
        "data put -include"
    ),
    "named_data/test_imports.py::test_an_anonymous_import_sends_no_login": "data put -anonymous -disk",
    "named_data/test_later_changes.py::test_a_version_has_a_note_and_metadata": "data note -meta",
    "named_data/test_runs.py::test_the_commands": (
        "run -input -publish -after, shell -input -after, data show -files, data tag -delete, data share -revoke, "
        "data delete -all"
    ),
    "cli/test_policies.py::test_the_forecast_and_who_may_ask_for_it": "queue -forecast -add-nodes -quota",
    "cli/test_policies.py::test_a_policy_is_tried_applied_kept_and_removed": "namespace apply -dry-run",
    "server/api/routes/test_quotas.py::test_quota_commands": "namespace apply -quota -weight, usage -since",
    "sdk/test_round_trip.py::test_included_unseen_and_left_files": "run -include -exclude",
    "sdk/test_round_trip.py::test_a_run_resumes_as_the_hint_says_and_its_checkpoint_is_downloaded": (
        "run -resume, job outputs -checkpoint"
    ),
    "sdk/test_generations.py::test_a_script_declares_its_saves_and_any_generation_can_be_resumed_or_downloaded": (
        "run -generation, shell -generation, job outputs -generation, job generations -json -t"
    ),
    "sdk/test_round_trip.py::test_a_shell_takes_the_same_flags": "shell -resume -include -exclude",
    "sdk/test_terminal.py::test_a_detached_shell_outlasts_the_shells_that_enter_it": "shell -detach -rank",
    "sdk/test_runs.py::test_a_command_runs_in_a_locked_project_with_the_src_layout": "run -project",
    "sdk/test_run_environment.py::test_a_workspace_member_gets_its_lock_siblings_extras_and_groups": (
        "run -extra -group, shell -extra -group -python"
    ),
    "sdk/test_run_environment.py::test_a_script_and_a_project_get_their_python": "run -python",
    "sdk/test_attempts.py::test_a_requeued_script_continues_from_its_checkpoint_without_a_retry": (
        "run -requeue-on-exit-code"
    ),
    "sdk/test_attempts.py::test_a_script_that_is_requeued_at_its_time_limit_saves_and_continues": (
        "run -requeue-at-time-limit"
    ),
    "server/history/test_results.py::test_a_result_shows_its_expiry_and_one_command_keeps_it": "job keep -undo",
    "sdk/test_attempts.py::test_a_gang_can_restore_only_each_ranks_own_files": "run -restore-own-files",
    "sdk/test_slurm_scripts.py::test_an_ignored_command_does_nothing": (
        "run -slurm-ignore"
    ),
    "cli/runs/test_run_on_terminal.py::test_a_program_runs_from_a_subdirectory": "run -root",
    "cli/commands/test_outputs.py::test_paths_fetch_single_files_and_a_list_may_be_json": (
"job outputs -json, outputs -json"
),
    "cli/runs/test_run_on_terminal.py::test_the_last_line_fetches_a_forgotten_output": "job outputs -new, outputs -new",
    "cli/runs/test_run_on_terminal.py::test_items_share_their_files_on_request": "run -reuse",
    "cli/commands/test_wait.py::test_four_commands_print_one_record": "wait -json, run -json",
    "cli/commands/test_wait.py::test_a_timeout_leaves_the_run_going_and_a_stop_is_no_failure_of_the_program": (
        "wait -timeout"
    ),
    "cli/runs/test_entering_nodes.py::test_all_ranks_get_the_files_and_keep_their_own_edits": (
        "run -in -rank, alloc exec -rank"
    ),
    "sdk/test_streams.py::test_other_kinds_of_input": "run -stdin",
    "serving/test_serve.py::test_releases_keep_their_url_and_each_has_its_own_code_secret_and_model": (
        "serve -name -port -check -input -secret"
    ),
    "serving/test_serve.py::test_a_page_opens_and_the_range_changes_without_a_reload": (
        "serve -sticky -localhost -allow-origin, endpoint open -show-url"
    ),
    "serving/test_serve.py::test_the_flags_reach_the_job": (
        "serve -detach -replicas -concurrency -idle-timeout -start-timeout -drain-timeout -max-queue -max-request-size "
        "-gpus -network -retries, endpoint list -json -t, endpoint status -json -t"
    ),
    "sdk/launch/project/test_runs.py::test_each_command_takes_the_profile_and_names_the_file": (
        "run -profile, shell -profile, serve -profile -constraint"
    ),
    "sdk/launch/project/test_runs.py::test_a_secret_leaves_only_while_the_file_is_trusted": "trust -yes -revoke",
    "cli/runs/test_repeats.py::test_the_flags_of_a_retry_replace_only_their_resources": (
        "retry -detach -name -gpus -gpu-model -cpus -memory -disk -time-limit -constraint -node-pool -priority"
    ),
    "server/history/test_retries.py::test_the_secrets_must_be_passed_again": "retry -secret -env-file",
    "cli/ssh/test_ssh.py::test_a_rank_is_chosen_and_the_runs_end_closes_the_connection": "ssh -config -rank",
    "cli/runs/test_repeats.py::test_each_launch_has_the_newest_release_and_the_newest_input": "run -cron -time-zone",
    "sdk/test_holds.py::test_a_failed_run_is_entered_extended_and_released": "run -keep-on-failure",
    "cli/runs/test_repeats.py::test_a_member_hears_only_of_their_own_runs": "webhook apply -mine, webhook delete -mine",
    "serving/test_settings.py::test_the_flags_of_runs_reach_the_job": (
        "serve -node-pool -priority -meta -notify -after -disk -cpus -memory -gpu-model -tpus -fpgas -rdma -image "
        "-volume -kill-signal -kill-timeout"
    ),
    "serving/test_settings.py::test_a_replica_gets_its_packages_and_the_chosen_files": (
        "serve -env -env-file -pip -requirements -project -extra -group -python -include -exclude"
    ),
    "survival/test_leaving.py::test_a_host_is_drained_when_it_leaves_and_rejoins_when_ray_restarts": (
        "down -address -deadline"
    ),
    "survival/test_wrong_disks.py::test_each_disk_fault_is_reported_and_no_write_is_lost": (
        "operator raft recover -address -data-dir -yes"
    ),
}  # fmt: skip
"""A test, and the flags of each command whose effect the test asserts."""


def counted(pairs: set[Pair]) -> set[Pair]:
    general = {flag.name: flag for flag in COMMON}
    return {
        (GENERAL if general.get(flag) in load(command).flags else command, flag) for command, flag in pairs
    }  # fmt: skip


def claimed(lines: str) -> set[Pair]:
    found = (tree.find(tuple(line.split())) for line in lines.split(", "))
    return {(declared_name(command), flag[1:]) for command, flags in found for flag in flags}


def declared() -> set[Pair]:
    names = (name for name, entry in tree.COMMANDS.items() if entry.target)
    return counted({(declared_name(name), flag.name) for name in names for flag in load(name).flags})


def test_every_flag_is_observed() -> None:
    scripted = {pair for script in SCRIPTS for pair in in_script(script)}
    plain = {(command, flag) for command, flag in scripted if flag not in FAMILIES or _is_special(command, flag)}
    keys = {pair for line in KEYS for pair in pairs_of(line.split())}
    observed = counted(OBSERVED | plain | keys | {pair for lines in NAMED.values() for pair in claimed(lines)})
    assert sorted(declared() - observed) == [], "these flags need a row in a table of effects, or a named test"
    assert sorted(observed - declared()) == [], "these are no flags"


def _is_special(command: str, name: str) -> bool:
    """A flag with a family's name that is ignored, or that chooses the format of a file."""
    return any(flag.name == name and (flag.is_ignored or " file " in flag.help) for flag in load(command).flags)


@pytest.mark.parametrize("test", NAMED)
def test_a_named_test_passes_its_flags(test: str) -> None:
    """A helper may put the line together, so the command is anywhere in the file, and the flag in the function."""
    file, name = test.split("::")
    module = ast.parse((TESTS / file).read_text())
    (function,) = (node for node in module.body if getattr(node, "name", "") == name)
    commands, flags = commands_in(module), flags_in(function)
    assert [pair for pair in claimed(NAMED[test]) if pair[0] not in commands or pair[1] not in flags] == []


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("A=1 code stop -purge $J | grep -c -yes", "job stop -purge"),
        ("x=$(n job run -var -detach $(api a -json) f); n status", "job run -var"),
        ("n exec -task a $A ls -t; echo 'n job stop -yes'; api n job stop -global", "alloc exec -task"),
    ],
)
def test_a_flag_counts_only_where_a_command_receives_it(script: str, expected: str) -> None:
    assert in_script(script) == claimed(expected)
