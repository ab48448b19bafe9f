"""Command lines for a cluster with ACLs and the nodes of `documented_placement.py`; see `documented_commands.py`."""

from __future__ import annotations

from typing import Final

from tests.scenarios.documented import differs

POLICY: Final = 'echo \'namespace "default" { policy = "read" }\' >p; quiet acl policy apply $J p;'
METHOD: Final = (
    "openssl genrsa -out key 2048;"
    "openssl rsa -in key -pubout | jq -Rs '{JWTValidationPubKeys: [.], BoundAudiences: [\"orch\"]}' >c;"
    "code acl auth-method create -name $J -type JWT -max-token-ttl 5m -token-locality local -config @c;"
)
JWT: Final = (
    'b() { basenc --base64url -w0 | tr -d =; }; T=$(echo \'{"alg":"RS256"}\' | b);'
    'T=$T.$(echo \'{"iat":1700000000,"exp":4102444800,"aud":"orch"}\' | b);'
    "T=$T.$(printf $T | openssl dgst -sha256 -sign key | b);"
)
_NODE: Final = "N=$(api nodes '.[] | select(.Name == \"c\").ID'); e() { api node/$N .SchedulingEligibility; };"

OPERATIONS: Final = {
    "acl_second_bootstrap": ("code acl bootstrap", "1"),
    "acl_policy": (
        "echo 'node { policy = \"read\" }' | code acl policy apply -description d $J -;"
        "n acl policy info $J | grep -c node; n acl policy list | grep -c $J; code acl policy delete $J;"
        "code acl policy info $J",
        "0 1 1 0 1",
    ),
    "acl_policy_of_a_workload": (
        POLICY + "for f in '-group g' '-job j -task t' '-job j -group g';"
        "do code acl policy apply -namespace default $f $J p; done",
        differs("`acl policy apply -group`", orch="0 1 0", nomad="1 1 0"),
    ),
    "acl_token": (
        POLICY + "n acl token create -policy $J -ttl 1h -json >t; I=$(jq -r .AccessorID t); S=$(jq -r .SecretID t);"
        "code acl token update -name $J-n $I; n acl token info $I | grep -c $J-n; n acl token list | grep -c $I;"
        "n acl token self -token $S | grep -c $I; n acl policy self -token $S -json | grep -m1 -c $J;"
        "code status -token $S; code run -detach -token $S job.hcl; code acl token delete $I; code status -token $S",
        "0 1 1 1 1 0 1 0 1",
    ),
    "acl_token_kinds": (
        "for f in '' '-type management -policy a' '-type management -ttl 1s' '-type management';"
        "do code acl token create $f; done",
        "1 1 1 0",
    ),
    "acl_role": (
        POLICY + "code acl role create -name $J;"
        "R=$(n acl role create -name $J -description d -policy $J -t '{{.ID}}');"
        "n acl role update -name $J-n -t '{{.Description}}' $R;"
        "n acl role update -no-merge -name $J -policy $J -t 'x{{.Description}}' $R;"
        "code acl role info $J; code acl role info -by-name $J; n acl role list | grep -c $J;"
        "n acl token create -role-name $J -t '{{len .Roles}}'; code acl role delete $R",
        "1 d x 1 0 1 1 0",
    ),
    "acl_auth_method": (
        METHOD + "n acl auth-method update -max-token-ttl 9m -t '{{.Type}}' $J;"
        "n acl auth-method info -t '{{.MaxTokenTTL}}' $J;"
        "n acl auth-method list | grep -c $J; code acl auth-method delete $J; code acl auth-method info $J",
        "0 JWT 9m0s 1 0 1",
    ),
    "acl_binding_rule_and_login": (
        POLICY + METHOD + JWT + "code acl binding-rule create -auth-method $J -bind-type management -bind-name a;"
        "B=$(n acl binding-rule create -auth-method $J -bind-type policy -bind-name $J -t '{{.ID}}');"
        "quiet acl binding-rule update -description d $B; n acl binding-rule info -t '{{.Description}}' $B;"
        "n acl binding-rule list | grep -c $B; n login -method $J -login-token $T -t '{{len .Policies}}';"
        "code acl binding-rule delete $B; code login -method $J -login-token $T",
        "0 1 d 1 1 0 1",
    ),
    "ui_one_time_token": ("n ui -show-url -authenticate | grep -c ott=", "1"),
    "node_introduction": ("n node intro create -node-name x -json | jq -r .JWT | tr -cd .", ".."),
    "quota": (
        "code quota init -json q; jq --arg n $J '.Name = $n' q | code quota apply -json -; n quota list | grep -c $J;"
        "code quota inspect $J; code quota status $J; code quota delete $J",
        differs("quotas", orch="0 0 1 0 0 0", nomad="0 1 0 1 1 1"),
    ),
    "servers": (
        "n server members -t '{{len .}}'; n operator raft list-peers -stale | grep -c leader; code server join;"
        "code operator raft remove-peer -peer-id 9;"
        "code operator raft transfer-leadership -peer-id 9 -peer-address a:1",
        "1 1 1 1 1",
    ),
    "autopilot": (
        "code operator autopilot set-config -max-trailing-logs 300; n operator autopilot get-config | grep MaxTrail;"
        "n operator autopilot health -json | jq .FailureTolerance",
        "0 MaxTrailingLogs = 300 0",
    ),
    "gossip_key": ("n operator gossip keyring generate | base64 -d | wc -c", "32"),
    "snapshot": (
        "quiet namespace apply $J; code operator snapshot save -stale s; code operator snapshot inspect s;"
        "code operator snapshot state s 2>/dev/null; code operator snapshot redact s;"
        "code operator snapshot inspect job.hcl",
        "0 0 0 0 1",
    ),
    "debug": (
        "code operator debug -duration 1s -interval 1s -pprof-duration 1s -max-nodes 1 -consul-http-addr $NOMAD_ADDR"
        " -vault-address $NOMAD_ADDR; ls *.tar.gz | wc -l",
        "0 1",
    ),
    "vault_check": ("code setup vault -check", "0"),
    "remote_exec_is_disabled": (
        "sed -i 's/^type.*/node_pool = \"strict\"/' job.hcl; up;"
        "code alloc exec -task main $A true;"
        "code action -job $J -alloc $A -task main greet; code alloc restart $A side",
        "1 1 0",
    ),
}

DISRUPTIVE: Final = {
    "eligibility": (
        _NODE + "code node eligibility -disable $N; e;"
        "sed '/^type/s/service/batch/; /^update/,/}/d' job.hcl | code run -var dc=west -;"
        "code node eligibility -enable $N; e",
        "0 ineligible 2 0 eligible",
    ),
    "drain_metadata": (
        _NODE + "code node drain -enable -yes -m why -meta a=1 $N; api node/$N '.LastDrain.Meta | .message + .a';"
        "quiet node drain -disable -yes -keep-ineligible $N; e; quiet node drain -disable -yes $N; e",
        "0 why1 ineligible eligible",
    ),
    "drain_conflicts": (
        _NODE + "for f in '-force -no-deadline' '-deadline 1m -force' -disable;"
        "do code node drain -enable -yes $f $N; done",
        "1 1 1",
    ),
    "drain_leaves_system_jobs": (
        _NODE + "sed -i '/^type/s/service/system/; /^scaling/,/}/d' job.hcl; quiet run -var dc=west job.hcl;"
        "for f in -ignore-system ''; do quiet node drain -enable -yes $f $N;"
        "api job/$J/allocations .[].DesiredStatus; done; quiet stop -purge $J; quiet node drain -disable -yes $N",
        "run stop",
    ),
    "scheduler_rejects_jobs": (
        'echo \'namespace "default" { policy = "write" }\' | quiet acl policy apply $J -;'
        "S=$(n acl token create -policy $J -t '{{.SecretID}}');"
        "code operator scheduler set-config -reject-job-registration=true;"
        "n operator scheduler get-config -t '{{.SchedulerConfig.RejectJobRegistration}}';"
        "code run -detach -token $S batch.hcl; code run -detach batch.hcl;"
        "code operator scheduler set-config -check-index 1 -reject-job-registration=false;"
        "code operator scheduler set-config -reject-job-registration=false",
        "0 true 1 0 1 0",
    ),
    "eval_delete_while_paused": (
        "quiet operator scheduler set-config -pause-eval-broker=true; quiet run -detach job.hcl;"
        'code eval delete -yes -filter "JobID == \\"$J\\""; api job/$J/evaluations length;'
        "quiet operator scheduler set-config -pause-eval-broker=false",
        "0 0",
    ),
    "garbage_collection": (
        "quiet run -var count=0 job.hcl; quiet stop $J; collected() { quiet system gc; is 0 jobs?prefix=$J length; };"
        "eventually collected; code system reconcile summaries",
        "0",
    ),
    "root_keys": (
        "quiet var put $J a=1; K=$(api operator/keyring/keys '.[] | select(.State == \"active\").KeyID');"
        "code operator root keyring remove $K; code operator root keyring rotate -now;"
        "n operator root keyring list | grep -c inactive; code operator root keyring remove $K; n var get -item a $J",
        "1 0 1 1 1",
    ),
    "snapshot_restore": (
        "quiet var put $J a=1; quiet operator snapshot save s; quiet var purge $J; code operator snapshot restore s;"
        "eventually is 1 var/$J .Items.a",
        "0",
    ),
}
"""Rows that change the whole cluster."""
