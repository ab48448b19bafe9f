"""Command lines with Nomad's output and exit codes, as a script would use them.

`n` runs the program, `code` prints only its exit code, and `quiet` prints nothing. `$J` is a job ID of this row alone;
`job.hcl` is a service of that name with the tasks `main` and `side`, and `batch.hcl` a parameterized job. `up` starts
the service, and sets `$A` and `$N` to its allocation and node. `canary` also starts a deployment `$D` that awaits its
promotion. `api PATH FILTER` reads the API through jq, `is` compares the result, and `eventually` repeats a command.
"""

from __future__ import annotations

from typing import Final

from tests.scenarios.documented import differs

_COUNT: Final = "n job inspect -t '{{(index .TaskGroups 0).Count}}' $J"
_VERSION: Final = "n job inspect -t '{{.Version}}' $J"
_REGISTER: Final = "n job run -detach job.hcl >/dev/null;"
_TEMPLATE: Final = "n job run batch.hcl >/dev/null;"
VOLUME: Final = """printf 'type = "host"\\nname = "%s"\\n' $J >v;"""
VOLUME_ID: Final = """V=$(api volumes?type=host ".[] | select(.Name == \\"$J\\").ID");"""
CSI: Final = r"""
cat >plugin.hcl <<END
job "$J" {
  task "p" {
    driver = "raw_exec"
    config {
      command = "$PYTHON"
      args    = ["-m", "tests.support.csi_plugin", "$PWD/state"]
    }
    env { PYTHONPATH = "$ROOT" }
    csi_plugin {
      id   = "$J"
      type = "monolith"
    }
  }
}
END
cat >v <<END
type      = "csi"
id        = "$J"
name      = "a"
plugin_id = "$J"
capability {
  access_mode     = "single-node-writer"
  attachment_mode = "file-system"
}
END
quiet run -detach plugin.hcl; eventually is 1/1 plugin/csi/$J '"\(.ControllersHealthy)/\(.NodesHealthy)"'
"""

COMMANDS: Final = {
    "run_from_stdin": ("code job run -detach - <job.hcl; " + _VERSION, "0 0"),
    "run_output_registers_nothing": (
        "n job run -output job.hcl >a; code status $J; code job run -json -detach a",
        "1 0",
    ),
    "run_check_index": ("for i in 5 0 0; do code job run -detach -check-index $i job.hcl; done", "1 0 1"),
    "run_variable_precedence": (
        "echo 'count = 2' >a.hcl; NOMAD_VAR_count=3 code run -detach -var-file a.hcl -var count=0 job.hcl; " + _COUNT,
        "0 0",
    ),
    "run_unknown_variable": (
        "code job run -output -var x=1 job.hcl; code job run -output -hcl2-strict=false job.hcl",
        "1 0",
    ),
    "run_that_cannot_be_placed": (
        "sed '/^type/s/service/batch/; /^update/,/}/d' job.hcl >a; code job run -var dc=none a",
        "2",
    ),
    "plan_codes": ("code plan job.hcl; up; code plan job.hcl; code plan missing.hcl", "1 0 255"),
    "validate_codes": ("code validate job.hcl; code validate -var count=-1 job.hcl; code validate - <job.hcl", "0 1 0"),
    "fmt_check": (
        "echo 'a=1' >a.hcl; code fmt -check a.hcl; code fmt a.hcl; code fmt -check a.hcl; cat a.hcl",
        "1 0 0 a = 1",
    ),
    "fmt_stdin": ("echo 'a=1' | n fmt -", "a = 1"),
    "init_keeps_a_file": ("code job init -short a.hcl; code job init a.hcl; code job validate a.hcl", "0 1 0"),
    "stop_and_purge": (
        _REGISTER + "code stop -detach $J; code status $J; code stop -detach -purge $J; code inspect $J",
        "0 0 0 1",
    ),
    "stop_unknown_job": ("code job stop $J", "1"),
    "start_a_running_job": (_REGISTER + "code job start -detach $J", "1"),
    "scale_with_and_without_a_group": (
        "up; code job scale -detach $J g 0; " + _COUNT + "; code job scale -detach $J x 1",
        "0 0 1",
    ),
    "scale_beyond_the_limit": ("up; code job scale -detach $J 9; code job scale -detach $J -1", "1 1"),
    "scaling_policy_follows_stop_and_start": (
        "up; for c in stop start; do code job $c -detach $J;"
        "n inspect -t '{{(index .TaskGroups 0).Scaling.Enabled}}' $J; done",
        "0 false 0 true",
    ),
    "history_and_revert": (
        _REGISTER + "n run -detach -var count=0 job.hcl >/dev/null; n job history -t '{{len .}}' $J;"
        "code job revert -detach $J 1; code job revert -detach $J 0; " + _VERSION,
        "2 1 0 2",
    ),
    "tags": (
        _REGISTER + "code job tag apply -name good $J; n run -detach -var count=0 job.hcl >/dev/null;"
        "code job tag apply -name good $J; code job revert -detach $J good; code job tag unset -name good $J; "
        + _COUNT,
        "0 1 0 0 1",
    ),
    "inspect_an_old_version": (
        _REGISTER + "n run -detach -var count=0 job.hcl >/dev/null; n inspect -version 0 -t '{{.Version}}' $J",
        "0",
    ),
    "job_lists": ("up; n job allocs -t '{{len .}}' $J; n job allocs -json $J | grep -c '\"JobID\"'", "1 1"),
    "job_eval": ("up; code job eval -detach -force-reschedule $J; code job eval $J-x", "0 1"),
    "dispatch_meta": (
        _TEMPLATE + "for m in x=1 a=1 a a=1=2; do code job dispatch -detach -meta $m $J; done",
        "1 0 1 0",
    ),
    "dispatch_payload_limit": (
        _TEMPLATE
        + "for size in 16384 16385; do head -c $size /dev/urandom | code job dispatch -detach -meta a=1 $J -; done",
        "0 1",
    ),
    "dispatch_id_prefix": (
        _TEMPLATE + "n job dispatch -detach -meta a=1 -id-prefix-template own $J | grep -c $J/dispatch-own-",
        "1",
    ),
    "periodic_force_of_another_job": (_REGISTER + "code job periodic force $J", "1"),
    "exec_passes_input_and_exit_code": (
        "up; echo in | n alloc exec -task main $A cat; code exec -task main $A sh -c 'exit 7'",
        "in 7",
    ),
    "exec_without_input": ("up; echo in | n alloc exec -i=false -task main $A sh -c 'cat; echo end'", "end"),
    "exec_needs_a_task": ("up; code alloc exec $A true", "1"),
    "exec_by_job": ("up; n alloc exec -job -task side $J printenv NOMAD_TASK_NAME", "side"),
    "action": (
        "up; n action -job $J -group g -task main greet; code job action -job $J -group g -task main other",
        "hello 1",
    ),
    "logs": (
        "up; eventually logged; n alloc logs $A main; n alloc logs -stderr -task main $A; n alloc logs -job $J main",
        "1 2 3 error 1 2 3",
    ),
    "logs_tail": ("up; eventually logged; n alloc logs -tail -n 1 $A main; n alloc logs -tail -c 4 $A main", "3 2 3"),
    "fs": (
        "up; eventually logged; n fs $A alloc/logs/main.stdout.0; code fs $A nothing; code fs $A main/secrets/a",
        "1 2 3 1 1",
    ),
    "fs_tail_and_stat": (
        "up; eventually logged; n fs -tail -n 2 $A alloc/logs/main.stdout.0; n fs -stat $A alloc | grep -c alloc",
        "2 3 1",
    ),
    "signal": (
        "up; eventually logged; code alloc signal -s SIGUSR1 $A main; eventually test -e signalled;"
        "code alloc signal -s SIGUSR1 $A other",
        "0 1",
    ),
    "signal_in_lower_case": ("up; eventually logged; code alloc signal -s sigusr1 -task main $A", "0"),
    "alloc_restart": (
        "up; code alloc restart $A side; code alloc restart $A other; code alloc restart -all-tasks $A side",
        "0 1 1",
    ),
    "alloc_stop": ("up; code alloc stop $A; n job allocs -t '{{len .}}' $J", "0 2"),
    "alloc_status": ("up; n alloc status -t '{{.TaskGroup}}' $A; code alloc status x; code status $A", "g 1 0"),
    "job_restart_arguments": (
        "up; for f in '-batch-size 0' '-task side' -all-tasks; do code job restart -yes $f $J; done",
        "1 0 0",
    ),
    "deployment_of_a_finished_update": (
        "up; D=$(n job deployments -latest -t '{{.ID}}' $J); code deployment status $D; code deployment fail $D;"
        "code deployment pause $D; code job promote $J",
        "0 1 1 1",
    ),
    "var_check_and_set": (
        "code var put $J a=1; code var put $J a=2; code var put -force $J a=3; n var get -item a $J",
        "0 1 0 3",
    ),
    "var_purge": (
        "code var put $J a=1; code var purge -check-index 1 $J; code var purge $J; code var get $J",
        "0 1 0 1",
    ),
    "var_value_forms": (
        "echo 1 >f; printf 2 | code var put $J a=@f b=- c=x=y; n var get -out go-template -template '{{.Items}}' $J",
        "0 map[a:1 b:2 c:x=y]",
    ),
    "var_round_trip": (
        "code var put $J a=1; n var get -out json $J | code var put -in json - b=2; n var get -item a $J",
        "0 0 1",
    ),
    "var_list_by_prefix": ("code var put $J/a a=1; n var list -out terse $J/ | grep -c /a", "0 1"),
    "var_invalid_paths": ("for p in 'a b' nomad/other; do code var put \"$p\" a=1; done", "1 1"),
    "var_lock_exit_code": ("code var lock -shell=false $J true; code var get $J", "0 0"),
    "namespace": (
        "code namespace apply -description d $J; n namespace status -t '{{.Description}}' $J; code namespace delete $J;"
        "code namespace status $J; code namespace delete default",
        "0 d 0 1 1",
    ),
    "namespace_flag_beats_the_variable": ("NOMAD_NAMESPACE=none code run -detach -namespace default job.hcl", "0"),
    "node_pool": (
        'echo "node_pool \\"$J\\" {}" >a.hcl; code node pool apply a.hcl; code node pool nodes $J;'
        "code node pool delete $J; code node pool delete default",
        "0 0 0 1",
    ),
    "node_meta": (
        'code node meta apply $J=1; n node meta read -t "{{.Meta.$J}}"; code node meta apply -unset $J;'
        'n node meta read | grep -c "$J *= 1"',
        "0 1 0 0",
    ),
    "node_arguments": (
        "code node drain -self; code node eligibility -enable -disable -self; code node status -self",
        "1 1 0",
    ),
    "service": ("up; n service info -t '{{len .}}' $J; n service list | grep -c $J", "1 1"),
    "operator_api": ("n operator api -X GET /v1/regions; echo '{}' | code operator api /v1/jobs/parse", '["global"]0'),
    "stop_several_jobs": (
        _REGISTER
        + 'sed "s/$J/$J-b/" job.hcl | quiet run -detach -; code stop -detach -yes $J $J-b; api job/$J-b .Stop',
        "0 true",
    ),
    "run_preserves_counts": (_REGISTER + "quiet run -detach -preserve-counts -var count=0 job.hcl; " + _COUNT, "1"),
    "run_preserves_resources": (
        _REGISTER + "sed 's/cpu = 20/cpu = 30/' job.hcl | quiet run -detach -preserve-resources -;"
        "api job/$J .TaskGroups[0].Tasks[0].Resources.CPU",
        "20",
    ),
    "run_eval_priority": (
        "quiet run -detach -eval-priority 70 -var count=0 job.hcl; api job/$J/evaluations 'map(.Priority) | max'",
        "70",
    ),
    "run_of_a_failing_deployment": (
        'sed \'s/seq 3/exit 1/; s/^min_healthy_time.*/progress_deadline = "0s"/;'
        "s/^count.*/&\\nrestart { attempts = 0 }/' job.hcl | code job run -",
        differs("`job run` when the deployment fails", orch="2", nomad="1"),
    ),
    "inspect_the_job_file": (
        _REGISTER + "n inspect -hcl $J | grep -c var.count; code inspect -hcl -json $J; code inspect -with-vars $J",
        "1 1 1",
    ),
    "history_against_a_version": (
        _REGISTER + "quiet run -detach -var count=0 job.hcl;"
        "n job history -p -version 1 -diff-version 0 $J | grep -c Count:",
        "1",
    ),
    "init_from_a_template": (
        "quiet var put nomad/job-templates/$J template=text; n job init -list-templates | grep -c $J;"
        "code job init -template $J a; cat a",
        "1 0 text",
    ),
    "init_with_a_sidecar": (
        "code job init -short -connect a.hcl; grep -q sidecar_service a.hcl && code validate a.hcl",
        "0 0",
    ),
    "scale_check_index": ("up; code job scale -detach -check-index 1 $J 0; " + _COUNT, "1 1"),
    "scaling_events_and_policies": (
        "up; quiet job scale -detach $J 0; n job scaling-events $J | grep -c ^g;"
        "P=$(n scaling policy list -job $J -t '{{(index . 0).ID}}'); n scaling policy info -t '{{.Max}}' $P",
        "1 3",
    ),
    "dispatch_priority_and_token": (
        _TEMPLATE + "for _ in 1 2; do quiet job dispatch -detach -meta a=1 -priority 70 -idempotency-token t $J; done;"
        "api jobs?prefix=$J/ .[].Priority",
        "70",
    ),
    "periodic_force": (
        "sed 's/^parameterized/periodic/; s/^meta_required.*/crons = [\"@yearly\"]/' batch.hcl | quiet run -;"
        "code job periodic force $J; api jobs?prefix=$J/periodic- length",
        "0 1",
    ),
    "job_restart_conflicts": (
        "up; for f in -all-tasks -reschedule '-on-error no' '-batch-wait no';"
        "do code job restart -yes -task side $f $J; done",
        "1 1 1 1",
    ),
    "task_flag_beats_the_argument": ("up; eventually logged; n alloc logs -task main $A side", "1 2 3"),
    "exec_by_group": ("up; n alloc exec -i -t=false -job -group g -task main $J echo a", "a"),
    "alloc_checks": ("up; code alloc checks $A; code alloc checks -json $A; code alloc checks ffffffff", "0 0 1"),
    "deployment_promote": (
        "canary; code deployment promote -group g $D;"
        "eventually is successful deployment/$D .Status; n deployment status -t '{{.Status}}' $D",
        "0 successful",
    ),
    "job_promote": ("canary; code job promote -detach $J; api deployment/$D .TaskGroups.g.Promoted", "0 true"),
    "deployment_pause_resume_fail": (
        "canary; s() { api deployment/$D .Status; }; quiet deployment pause $D; s;"
        "quiet deployment resume -detach $D; s; quiet deployment fail -detach $D; s",
        "paused running failed",
    ),
    "deployment_list": ('up; n deployment list -filter "JobID == \\"$J\\"" -t "{{len .}}"', "1"),
    "eval_list_and_status": (
        "up; E=$(api job/$J/allocations .[0].EvalID); n eval list -job $J -status failed -t '{{len .}}';"
        "n eval status -t '{{.TriggeredBy}}' $E; code eval status -monitor $E; code eval delete $E",
        "0 job-register 0 1",
    ),
    "service_delete": (
        "up; S=$(api service/$J .[0].ID); code service delete $J $S; code service delete $J $S; code service delete $J",
        "0 1 1",
    ),
    "fmt_directories": (
        "mkdir -p d/e; for f in d/a.nomad d/a.txt d/e/a.hcl; do echo a=1 >$f; done;"
        "c() { grep -rl 'a = 1' d | wc -l; }; quiet fmt -write=false d; c; quiet fmt d; c; quiet fmt -recursive d; c",
        "0 1 2",
    ),
    "var_init": (
        "code var init; code var init; code var init -out json; code var put $J @$(ls spec*.hcl); ls spec*",
        differs("`var init`", orch="0 1 0 0 spec.nsv.hcl spec.nsv.json", nomad="0 1 0 0 spec.nv.hcl spec.nv.json"),
    ),
    "var_item_has_no_newline": (
        "quiet var put $J a=1; n var get -item a $J | wc -c; n var get $J | jq -r .Items.a",
        "1 1",
    ),
    "var_size_limit": (
        "for s in 65535 65536; do head -c $s /dev/zero | tr '\\0' x | code var put -force $J a=-; done",
        "0 1",
    ),
    "var_path_limit": ("for s in 128 129; do code var put $(printf $J%0128d | cut -c-$s) a=1; done", "0 1"),
    "var_pages": (
        "for p in a b; do quiet var put $J/$p a=1; done; n var list -out terse -per-page 1 $J/ | wc -l;"
        "n var list -per-page 1 $J/ | jq -r type",
        differs("`var list -per-page`", orch="1 array", nomad="1 object"),
    ),
    "var_lock_shell": ("code var lock $J 'echo a >out'; cat out", differs("`var lock`", orch="1", nomad="0 a")),
    "namespace_from_a_file": (
        'echo "{\\"Name\\": \\"$J\\", \\"Meta\\": {\\"a\\": \\"1\\"}}" >a; code namespace apply -json a;'
        "n namespace inspect -t '{{.Meta.a}}' $J; n namespace list | grep -c $J",
        "0 1 1",
    ),
    "namespace_with_a_variable_stays": (
        "quiet namespace apply $J; quiet var put -namespace $J a a=1; code namespace delete $J",
        "1",
    ),
    "node_pool_example": (
        "code node pool init -out json a; jq --arg n $J '{Name: $n, Meta}' a | code node pool apply -json -;"
        "n node pool info -t '{{.Name}}' $J | grep -c $J; n node pool list | grep -c $J",
        "0 0 1 1",
    ),
    "node_pool_jobs": (_REGISTER + 'n node pool jobs -filter "ID == \\"$J\\"" -t "{{len .}}" default', "1"),
    "node_status_forms": (
        "n node status -quiet | wc -c; code node status -quiet -json;"
        "n node status -filter 'Name == \"x\"' -t '{{len .}}'",
        differs("`node status -quiet -json`", orch="37 0 0", nomad="37 1 0"),
    ),
    "node_config": ("n node config -servers | grep -c :; code node config; code node config -update-servers", "1 1 1"),
    "node_identity": ("n node identity get -json $(api nodes .[0].ID) | jq -r .nomad_node_pool", "default"),
    "host_volume": (
        VOLUME
        + """echo 'plugin_id = "mkdir"' >>v; code volume create - <v;"""
        + VOLUME_ID
        + "n volume status -type host -t '{{.State}}' $V; code volume delete $V; code volume delete -type host $V",
        differs("`volume delete`", orch="0 ready 0 1", nomad="0 ready 1 0"),
    ),
    "host_volume_register": (
        VOLUME + """printf 'host_path = "%s"\\nnode_id = "%s"\\n' $PWD $(api nodes .[0].ID) >>v;"""
        "code volume register v;" + VOLUME_ID + "code volume delete -type host $V; ls v",
        "0 0 v",
    ),
    "volume_init": (
        "code volume init -type host -json a; jq -r '.type // .Type' a",
        "0 host",
    ),
    "volume_claims": (
        VOLUME + """echo 'plugin_id = "mkdir"' >>v; quiet volume create v;"""
        'sed -i "s/^count.*/&\\nvolume \\"v\\" {\\ntype = \\"host\\"\\nsource = \\"$J\\"\\n'
        'sticky = true\\n}/" job.hcl; up;'
        "C=$(n volume claim list -job $J -t '{{(index . 0).ID}}'); code volume claim delete -y $C;"
        'api "volumes/claims?job_id=$J" length',
        "0 0",
    ),
    "csi_volume": (
        CSI + "n plugin status -type csi -t '{{.Provider}}' $J; code volume create v;"
        "S=$(n volume snapshot create -verbose $J s | awk 'NR == 2 {print $1}');"
        "n volume snapshot list -verbose -plugin $J | grep -c $S; code volume snapshot delete $J $S;"
        """code volume detach $J; echo "external_id = $(api volume/csi/$J '.ExternalID | @json')" >>v;"""
        "code volume deregister $J; code volume status -type csi $J; code volume register v; code volume delete $J",
        "hostpath.test 0 1 0 1 0 1 0 0",
    ),
    "tls": (
        "code tls ca create -days 9; code tls ca create; code tls cert create;"
        "code tls cert create -server -region r -additional-dnsname a.test;"
        "n tls ca info nomad-agent-ca.pem | grep -c 'Expiry';"
        "n tls cert info r-server-nomad.pem | grep -o 'a.test\\|server.r.nomad' | sort -u",
        "0 1 1 0 1 a.test server.r.nomad",
    ),
    "config_validate": (
        "echo 'data_dir = \"/a\" server { enabled = true }' >a.hcl; echo 'other = 1' >b.hcl;"
        "code config validate a.hcl; code config validate a.hcl b.hcl; code config validate",
        "0 1 1",
    ),
    "agent_with_a_missing_file": ("code agent -config missing.hcl", "1"),
    "agent_info_and_version": ("n agent-info -json | jq -r .config.Region; code version", "global 0"),
    "monitor": ("code monitor -log-level none; code monitor export -on-disk -node-id ffffffff", "1 1"),
    "ui": (_REGISTER + "n ui -show-url $J | grep -c /ui/jobs/$J; code ui -show-url $J-x", "1 1"),
    "operator_api_dry_run": ("n operator api -dryrun -H 'A: b' /v1/jobs | grep -o 'curl\\|A: b'", "curl A: b"),
    "operator_metrics": ("n operator metrics -pretty | jq 'has(\"Gauges\")'", "true"),
    "unknown_flag_and_command": ("code job status -nothing; code nothing", "1 127"),
}
