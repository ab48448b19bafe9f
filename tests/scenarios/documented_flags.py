"""Flags that choose, filter, page or format; see `documented_commands.py` for the form of a row."""

from __future__ import annotations

from typing import Final

from tests.scenarios.documented import differs
from tests.scenarios.documented_commands import CSI, VOLUME, VOLUME_ID
from tests.scenarios.documented_operations import JWT, METHOD, POLICY

_PAGES: Final = r"""pages() { T=$(n "$@" 2>&1 | grep -o -- '-page-token[ =][^ ]*' | tail -1 | tr -d \"\'); };"""
"""Runs a list, and sets `$T` to the flag for its next page."""
_SLOW_STOP: Final = "sed -i 's/^count.*/&\\nshutdown_delay = \"5m\"/' job.hcl; up;"
_STOPPED: Final = "eventually is complete allocation/$A .ClientStatus"
_FULL_ID: Final = "grep -cEm1 '[0-9a-f]{8}-[0-9a-f]{4}-'"

FLAGS: Final = {
    "verbose_prints_full_ids": (
        f"up; n job eval -detach -verbose $J | {_FULL_ID}; n job scale -verbose $J 0 | {_FULL_ID};"
        f"n job revert -verbose $J 0 | {_FULL_ID}; n job stop -verbose $J | {_FULL_ID};"
        f"n job start -verbose $J | {_FULL_ID}; n job run -verbose job.hcl | {_FULL_ID}",
        "1 1 1 1 1 1",
    ),
    "verbose_dispatch": (f"quiet run batch.hcl; n job dispatch -verbose -meta a=1 $J | {_FULL_ID}", "1"),
    "stop_eval_priority": (
        "up; quiet job stop -detach -eval-priority 70 $J; api job/$J/evaluations 'map(.Priority) | max'",
        "70",
    ),
    "stop_without_the_delay": (_SLOW_STOP + "code job stop -detach -no-shutdown-delay $J;" + _STOPPED, "0"),
    "alloc_stop_without_the_delay": (_SLOW_STOP + "code alloc stop -detach -no-shutdown-delay $A;" + _STOPPED, "0"),
    "restart_without_the_delay": (_SLOW_STOP + "code job restart -yes -reschedule -no-shutdown-delay $J", "0"),
    "plan_and_validate_read_variables": (
        "echo 'count = 9' >a.hcl; echo 'x = 1' >b.hcl; code job validate -var-file a.hcl job.hcl;"
        "code job plan -var-file a.hcl job.hcl; code job validate -var-file b.hcl job.hcl;"
        "code job validate -hcl2-strict=false -var-file b.hcl job.hcl;"
        "code job plan -hcl2-strict=false -var-file b.hcl job.hcl",
        "1 255 1 0 1",
    ),
    "fs_by_job": (
        "up; eventually logged; n alloc fs -job -group g $J alloc/logs/main.stdout.0;"
        "n alloc fs -H $A alloc/logs | awk '/main.stdout.0/ {print $2}'; n alloc logs -stdout $A main",
        "1 2 3 6 1 2 3",
    ),
    "deployment_monitor": (
        "canary; quiet deployment fail -detach $D; n deployment status -monitor $D | grep -cm1 failed",
        "1",
    ),
    "deployment_fail_follows_its_evaluation": ("canary; code deployment fail $D", "2"),
    "eval_pages": (
        _PAGES + "up; quiet job eval $J; pages eval list -job $J -per-page 1;"
        "for f in '' \"$T\"; do n eval list -job $J -per-page 1 $f -t '{{range .}}{{.ID}}{{end}}'; done | uniq | wc -l",
        "2",
    ),
    "service_pages_and_filter": (
        _PAGES + "up -var count=2; eventually is 2 service/$J length; n service info -per-page 1 -t '{{len .}}' $J;"
        "pages service info -per-page 1 $J; n service info $T -t '{{len .}}' $J;"
        'n service info -filter "AllocID == \\"$A\\"" -t \'{{len .}}\' $J;'
        "n service list -json | jq -r '.[].Services[].ServiceName' | grep -c $J",
        "1 1 1 1",
    ),
    "variable_pages": (
        "for p in a b c; do quiet var put $J/$p a=1; done;"
        "n var list -out terse -page-token default.$J/b $J/ | cut -d/ -f2",
        "b c",
    ),
    "node_pool_pages": (
        "n node pool list -per-page 1 -t '{{range .}}{{.Name}}{{end}}';"
        "n node pool list -per-page 1 -page-token default -t '{{range .}}{{.Name}}{{end}}';"
        "n node pool nodes -filter 'Name == \"x\"' default | grep -c ready; n node pool init -quiet a | wc -c",
        "all default 0 0",
    ),
    "lock_returns_early": (
        "n var lock -shell=false $J sh hold & echo 'touch held; until [ -e end ]; do sleep 0.2; done' >hold;"
        "eventually test -e held; code var lock -early-return -shell=false $J touch ran; touch end; wait; ls ran",
        differs("`var lock -early-return`", orch="1", nomad="0"),
    ),
    "names_that_refer_to_nothing": (
        'v() { sed "$1" job.hcl | n job validate - 2>&1 | grep -cm1 nothing; };'
        """v 's/^provider.*/&\\nport = "nothing"/';"""
        """v 's/^driver.*/&\\nscaling "nothing" { max = 1 }/'""",
        differs("a task's `scaling` label", orch="1 1", nomad="0 0"),
    ),
    "scaling_policy_types": (
        "up; for t in horizontal vertical; do n scaling policy list -job $J -type $t | grep -c $J; done",
        "1 0",
    ),
    "formats_of_the_agent": (
        "n agent-info -t '{{.Config.Region}}'; n node meta read -json | jq 'has(\"Dynamic\")';"
        "n operator metrics -json | jq 'has(\"Gauges\")'; n operator metrics -t '{{if .Gauges}}some{{end}}'",
        "global true true some",
    ),
    "certificate_subject": (
        "quiet tls ca create -common-name cn -country DE -locality l -organization o -organizational-unit ou"
        " -postal-code 1 -province p -street-address s;"
        "openssl x509 -in nomad-agent-ca.pem -noout -subject -nameopt sep_multiline | awk 'NR > 1 {print $1}' |"
        "LC_ALL=C sort",
        "C=DE CN=cn L=l O=o OU=ou ST=p postalCode=1 street=s",
    ),
    "certificate_names": (
        "quiet tls ca create -name-constraint -domain a -additional-domain b.test;"
        "quiet tls cert create -client -domain a -additional-ipaddress 127.0.0.9;"
        "openssl x509 -in a-agent-ca.pem -noout -ext nameConstraints | grep -o 'DNS:.*' | sort;"
        "openssl x509 -in global-client-a.pem -noout -text | grep -o 'client.global.a\\|127.0.0.9' | sort -u",
        "DNS:a DNS:b.test DNS:localhost"
        + differs("`tls ca create -name-constraint`", orch="", nomad=" DNS:nomad")
        + " 127.0.0.9 client.global.a",
    ),
    "host_volume_update_and_filters": (
        VOLUME + """echo 'plugin_id = "mkdir"' >>v; quiet volume create -detach v;""" + VOLUME_ID + "eventually is "
        "ready volume/host/$V .State; code volume create -id $V v; n volume status -type host -json $V | jq -r .State;"
        "for f in '-node-pool default' '-node-pool all-not' \"-node $(api nodes .[0].ID)\";"
        "do n volume status -type host $f | grep -c $J; done; code volume delete -type host -force $V",
        "0 ready 1 0 1 0",
    ),
    "csi_formats_and_secrets": (
        CSI + "n plugin status -json $J | jq -r .Provider; n plugin status -short $J | grep -c Allocations;"
        "quiet volume create v; code volume snapshot create -secret a=1 -parameter b=2 $J s;"
        "code volume snapshot list -plugin $J -secret a=1 -per-page 1",
        "hostpath.test 0 0 0",
    ),
}

ACL_FLAGS: Final = {
    "acl_token_with_a_role": (
        POLICY + "R=$(n acl role create -name $J -policy $J -json | jq -r .ID); "
        "n acl role list -json | jq -r .[].ID | grep -c $R;"
        "n acl token create -global -role-id $R -json >t;"
        "jq .Global t; I=$(jq -r .AccessorID t); quiet acl token update -policy $J $I;"
        "api acl/token/$I '(.Policies | length), (.Roles | length)'",
        "1 true 1 1",
    ),
    "acl_token_changes_its_type": (
        POLICY + "I=$(n acl token create -type management -t '{{.AccessorID}}');"
        "code acl token update -type client $I; code acl token update -type client -policy $J $I;"
        "api acl/token/$I .Type",
        "1 0 client",
    ),
    "acl_login_names_its_token": (
        POLICY + METHOD + JWT + "quiet acl auth-method update -token-name-format 'x-${auth_method_type}' $J;"
        "n acl auth-method update -token-locality global -config @c -json $J | grep -c '\"global\"';"
        "quiet acl binding-rule create -auth-method $J -bind-type policy -bind-name $J;"
        "n login -method $J -login-token $T -t '{{.Name}} {{.Global}}';"
        "n acl auth-method info -json $J | jq -r .Type; n acl auth-method list -json | jq -r .[].Name | grep -c $J",
        "0 1 x-JWT true JWT 1",
    ),
    "acl_selector_decides_the_login": (
        POLICY + METHOD + JWT + "B=$(n acl binding-rule create -auth-method $J -bind-type policy -bind-name $J"
        " -selector 'a in list.none' -json | jq -r .ID); code login -method $J -login-token $T;"
        "quiet acl binding-rule update -no-merge -bind-type policy -bind-name $J -description d $B;"
        "n acl binding-rule info -json $B | jq .Selector; code login -method $J -login-token $T",
        '0 1 "" 0',
    ),
    "node_introduction_scope": (
        "n node intro create -node-pool strict -ttl 1m -t '{{.JWT}}' |"
        'jq -rR \'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson'
        " | .nomad_node_pool, .exp - .iat'",
        "strict 60",
    ),
    "node_pages": (
        "ids() { n node status -per-page 2 \"$@\" -t '{{range .}}{{println .ID}}{{end}}' | grep -; };"
        "ids | wc -l; ids -page-token $(api nodes 'map(.ID) | max') | wc -l",
        "2 1",
    ),
    "autopilot_thresholds": (
        "quiet operator autopilot set-config -last-contact-threshold 3s -min-quorum 3;"
        "api operator/autopilot/configuration '.LastContactThreshold, .MinQuorum'",
        "3s 3",
    ),
    "snapshot_as_json": ("quiet operator snapshot save s; n operator snapshot inspect -json s | jq .Meta.Version", "1"),
    "debug_chooses_nodes": (
        "quiet operator debug -duration 1s -interval 1s -pprof-duration 1s -node-class large -server-id leader -stale"
        " -consul-http-addr $NOMAD_ADDR -vault-address $NOMAD_ADDR -output out;"
        "{ find out; tar tf out; } | grep -cE '/node-.-|/client/[^/]*$'; test -d out && echo directory",
        differs("`operator debug -output`", orch="1", nomad="1 directory"),
    ),
}

_KEYS: Final = 'k() { api operator/keyring/keys ".[] | select(.State == \\"$1\\").KeyID"; };'
DISRUPTIVE_FLAGS: Final = {
    "scheduler_switches": (
        "s() { quiet operator scheduler set-config -memory-oversubscription=$1 -preempt-batch-scheduler=$1"
        " -preempt-service-scheduler=$1 -preempt-sysbatch-scheduler=$1 -preempt-system-scheduler=$2;"
        "api operator/scheduler/configuration '.SchedulerConfig | .MemoryOversubscriptionEnabled, .PreemptionConfig[]'"
        " | grep -c true; }; s true false; s false true",
        "4 1",
    ),
    "prepublished_root_key": (
        _KEYS + "O=$(k active); code operator root keyring rotate -now -prepublish 1h;"
        "code operator root keyring rotate -prepublish 1h; P=$(k prepublished); k active | grep -c $O;"
        "api ../.well-known/jwks.json .keys[].kid | grep -c $P; code operator root keyring remove $P;"
        "quiet operator root keyring rotate -prepublish 1s; eventually eval 'k inactive | grep $O'",
        "1 0 1 1 0",
    ),
    "forced_removal_of_a_root_key": (
        _KEYS + "quiet var put $J a=1; O=$(k active); code operator root keyring remove -force $O;"
        "quiet operator root keyring rotate -now; code operator root keyring remove -force $O; k inactive | grep -c $O;"
        "n var get -item a $J",
        differs("`operator root keyring remove -force`", orch="1 0 0 1", nomad="1 0 0"),
    ),
}
"""Rows that change the whole cluster."""
