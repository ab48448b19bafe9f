"""The flags that only one command or a few commands have; see `documented_effects.py` for the form of a table."""

from __future__ import annotations

from typing import Final

from tests.scenarios.documented import differs
from tests.scenarios.documented_commands import VOLUME, VOLUME_ID
from tests.scenarios.documented_effects import Effect, hides, own
from tests.scenarios.documented_families import ACL, CHECKED, CLAIM, JOB, NEW_METHOD, NODES, SNAPSHOTS, UUID

_FILES: Final = """
echo 'count = 9' >nine.hcl; echo 'count = 2' >two.hcl; echo 'x = 1' >x.hcl; n job run -output job.hcl >job.json
stored() { api job/$J "$1"; };
"""
_GROUPS: Final = """
quiet run groups.hcl
for g in g h; do declare A$g=$(api job/$J/allocations ".[] | select(.TaskGroup == \\"$g\\").ID"); done
for a in $Ag $Ah; do eventually eval "n alloc logs -stderr $a | grep error"; done;
"""
"""A service whose groups `g` and `h` have the allocations `$Ag` and `$Ah`."""
_CANARIES: Final = """
sed -i 's/^VERSION.*/VERSION = var.x/; 1i variable "x" { default = 0 }' groups.hcl; quiet run groups.hcl
next() {
  quiet run -detach -var version=2 -var x=$RANDOM groups.hcl; v=$(api job/$J .Version)
  eventually is $v/2 job/$J/deployment '"\\(.JobVersion)/\\([.TaskGroups[].HealthyAllocs] | add)"'
  D=$(api job/$J/deployment .ID)
} 2>/dev/null
promoted() { api deployment/$D '.TaskGroups | map_values(select(.Promoted)) | "promoted=" + (keys | add)'; };
"""
_FAILING: Final = r"""
sed 's/^parameterized/reschedule/; s/^meta_required.*/attempts = 0/; s/"true"/"echo text; exit 7"/' batch.hcl |
sed 's/^driver.*/&\nrestart { attempts = 0 }/' >fail.hcl
sed "s/$J/$J-p/; s/\"true\"/\"exit 7\"/; s/^driver.*/&\nrestart { attempts = 0 }/" batch.hcl |
sed 's/^type.*/&\nreschedule { attempts = 0 }/' | quiet run -;
"""
_HELD: Final = """
echo 'touch held; until [ -e end ]; do sleep 0.2; done' >hold
n var lock -ttl 10m -shell=false $J sh hold &>/dev/null &
eventually test -e held; trap 'touch end; wait' EXIT;
"""
_OTHER_NODE: Final = NODES + "X=$Nb R=r2; if is r2 client/metadata .Meta.rack; then X=$Na R=r1; fi;"
"""The node `$X` in the rack `$R`, which is not the node of the agent that responds."""
_LOCK_OF: Final = """echo 'curl -s -H "X-Nomad-Token: $NOMAD_TOKEN" --noproxy "*" $NOMAD_ADDR/v1/var/$J/a' >show;"""
_FOLLOW: Final = """
gone() { ! kill -0 $1; }; end() { kill $(pgrep -P $1) 2>/dev/null; wait; };
"""
"""`end` stops a command that runs in the background."""
_PRESTART: Final = r"""
sed -i "s|^args.*sleep 1000.*|args = [\"-c\", \"echo >>$PWD/prestarts\"]|" job.hcl
sed -i 's/^task "side" {/&\nlifecycle { hook = "prestart" }/' job.hcl; up
restarted() { eventually is running allocation/$A .TaskStates.main.State 2>/dev/null; echo runs=$(wc -l <prestarts); };
"""


def _job_file(command: str, result: str) -> dict[str, Effect | str]:
    """The flags that `job run` and `run` share."""
    return {
        f"code {command} -detach [-json] - <<<'job \"a\" {{}}'": "JSON|json",
        f"n {command} -detach [-var count=2] job.hcl; {result}": "count=2",
        f"n {command} -detach [-var-file two.hcl] job.hcl; {result}": "count=2",
        f"code {command} -detach -var-file x.hcl [-hcl2-strict=false] job.hcl": "(^| )0$",
        f"code {command} -detach [-check-index 1] job.hcl": "(^| )1$",
        f"n {command} -detach [-vault-namespace own] job.hcl; stored .VaultNamespace": "own$",
        f"n {command} -detach [-consul-namespace default] job.hcl; stored .ConsulNamespace": own("default$"),
        f"E=$(n {command} -detach [-eval-priority 70] job.hcl | grep -oE '{UUID}.*');"
        "api evaluation/$E .Priority": "70$",
        f"quiet job run -detach -var count=2 job.hcl;"
        f"n {command} -detach [-preserve-counts] job.hcl; {result}": "count=2",
        f"quiet job run -detach job.hcl; sed 's/cpu = 20/cpu = 30/' job.hcl |"
        f"n {command} -detach [-preserve-resources] -;"
        "stored .TaskGroups[0].Tasks[0].Resources.CPU": " 20$",
    }  # fmt: skip


_COUNT: Final = """stored '"count=\\(.TaskGroups[0].Count)"'"""
OPTIONS: Final = {
    "job_run": (_FILES, _job_file("job run", _COUNT) | {"n job run [-output] job.hcl": "TaskGroups"}),
    "run": (_FILES, _job_file("run", _COUNT)),
    "job_files": (_FILES + "quiet run -detach job.hcl;", {
        "code job plan [-json] - <<<'job \"a\" {}'": "JSON|json",
        "code job validate [-json] - <<<'job \"a\" {}'": "JSON|json",
        "code job plan [-var count=2] job.hcl": "Count",
        "code job plan -var count=2 [-diff=false] job.hcl": hides("Count", "dry-run"),
        "code job plan [-vault-namespace own] job.hcl": "VaultNamespace.*own",
        "code job plan [-consul-namespace default] job.hcl": "ConsulNamespace.*default",
        "n job run -output -json [-vault-namespace own] job.json": "VaultNamespace.: .own",
        "n job run -output -json [-consul-namespace own] job.json": "ConsulNamespace.: .own",
        "code job run -output -json [-var count=2] job.json": own("has no input variables"),
        "n job convert [-json] - <job.hcl >/dev/null; :": "JSON",
        "n job convert [-var count=2] job.hcl": "[cC]ount.? ?[:=] 2",
        "n job convert [-var-file two.hcl] job.hcl": "[cC]ount.? ?[:=] 2",
        "code job convert -var-file x.hcl [-hcl2-strict=false] job.hcl": "(^| )0$",
    }),
    "versions": ("for c in 1 2 0; do quiet run -detach -var count=$c job.hcl; done;", {
        "n job tag apply -name t$RANDOM [-version 0] $J; n job history -version 0 $J": "Tag Name",
        "n job tag apply -name t$RANDOM [-description because] $J; n job history $J": "because",
        "quiet job tag apply -name old -version 0 $J;"
        "n job history -p -version 2 [-diff-tag old] $J": "Count: .1. => .0.",
        "n job history [-full] $J": "TaskGroups",
    }),
    "status": (JOB, {
        "n job status [-short] $J": hides("Allocations", "$J"),
        "n status [-short] $J": own(hides("Allocations", "$J")),
        "n job status [-evals] $J": "job-register",
        "n alloc status [-short] $A": hides("Task Resources", "$A"),
        "eventually is 2 client/allocation/$A/stats '.Tasks | length' 2>/dev/null;"
        "n alloc status [-stats] $A": own("Memory Stats"),
        "n node status [-short] $N": hides("Allocated Resources", "$N"),
        "n node status [-stats] $N": "Disk Stats",
        "n node status [-allocs]": "Running Allocs",
        "n node status [-os]": " OS ",
        "n server members [-detailed]": "Tags",
        "n eval status [-explain] $E": "Current placement",
        "n eval explain [-node $N] $E": "on node",
        "n alloc fs -tail [-c 2] $A alloc/logs/main.stdout.0": hides("1 2", "3"),
        "n operator metrics [-format prometheus]": "# TYPE",
        "n operator metrics [-pretty=false] | wc -l": own("^1$"),
    }),
    "following": (JOB + _FOLLOW, {
        "quiet exec -task main $A sh -c 'echo one >$NOMAD_ALLOC_DIR/f'; : >got; n alloc fs [-f] $A alloc/f >got & "
        "eventually grep -q one got; quiet exec -task main $A sh -c 'echo two >>$NOMAD_ALLOC_DIR/f';"
        'eventually eval "grep -q two got || gone $!"; end $!; cat got': "one two",
        ": >got; n monitor -log-level debug [-json] >got & eventually eval 'quiet job eval -detach $J; test -s got';"
        "end $!; head -1 got": "@message",
        ": >got; n monitor -log-level debug [-log-include-location=false] >got &"
        "eventually eval 'quiet job eval -detach $J; test -s got'; end $!; head -1 got": own("no effect"),
        ": >got; n monitor -log-level debug [-server-id other] &>got &"
        "eventually eval 'quiet job eval -detach $J; test -s got'; end $!; head -3 got": "[Ee]rror.*other",
        ": >got; n monitor -log-level debug [-node-id ffffffff] &>got &"
        "eventually eval 'quiet job eval -detach $J; test -s got'; end $!; head -3 got": "ffffffff",
        "n monitor export -on-disk [-server-id other] >/dev/null; :": own("other"),
        "n monitor export -on-disk [-node-id ffffffff] >/dev/null; :": "ffffffff",
    }),
    "restarts": (_PRESTART, {
        "quiet job restart -yes [-all-tasks] $J; restarted": own("runs=2"),
    }),
    "groups": (_GROUPS, {
        "code alloc logs -job [-group other] $J": "(^| )1$",
        "code alloc fs -job [-group other] $J": "(^| )1$",
        "code alloc exec -i=false -job [-group other] $J true": "(^| )1$",
        "n job logs [-stdout] $J": hides("error-g", "out-g"),
        "n job logs [-stderr] $J": hides("out-g", "error-g"),
        "n job logs [-group h] $J": hides("out-g", "out-h"),
        "code alloc port-forward -job [-group none] $J": "of group none",
    }),
    "sessions": (_GROUPS, {
        "echo typed | n job action -job $J -group g -task main [-i=false] read": hides("typed", "end-g"),
        "echo | n job action -job $J -group g -task main [-t] read": own("/dev/pts"),
        "echo | n alloc exec [-t] $Ag tty; :": own("/dev/pts"),
        "printf %%. | n job action -job $J -group g -task main -t [-e %] slow": own(hides("late", "")),
        "printf %%. | n alloc exec -t [-e %] $Ag sh -c 'sleep 3; echo late'": own(hides("late", "")),
    }),
    "restarts_of_groups": (_GROUPS, {
        "n job restart -yes -verbose [-group h] $J 2>&1 | grep -v Skipping": hides("$Ag", "$Ah"),
        "code job restart [-on-error fail] -group h $J": own("(^| )0$"),
        "code job restart -on-error fail [-batch-wait ask] $J": own("next batch"),
        "code alloc restart [-task other] $Ag": "other",
    }),
    "promotion": (_CANARIES, {
        "next; quiet job promote -detach [-group h] $J; promoted": Effect("=h$", "=gh$"),
        "next; quiet deployment promote -detach [-group h] $D; promoted": Effect("=h$", "=gh$"),
    }),
    "failed_work": (_FAILING, {
        "quiet run fail.hcl; eventually is dead job/$J .Status; n job eval [-force-reschedule] $J >/dev/null;"
        "api job/$J/allocations length": differs("`job eval -force-reschedule`", orch=" 2$", nomad=Effect(keeps=" 1$")),
        "code job dispatch -meta a=1 [-wait] $J-p": " 7$",
        "sed s/$J/$J-$RANDOM/ fail.hcl | code run [-wait] -": " 7$",
        "sed s/$J/$J-$RANDOM/ fail.hcl | code run [-logs] -": "[|] text",
    }),
    "passing": (CHECKED + "eventually is 1 service/$J length;", {
        "n service info -verbose [-passing] $J": hides("$A"),
    }),
    "node_meta": (_OTHER_NODE, {
        "n node meta read -t '{{.Meta.rack}}' [-node-id $X]": "^$R$",
        "quiet node meta apply [-node-id $X] $J=1; api client/metadata?node_id=$X .Meta.$J": "^1$",
    }),
    "variables": (_LOCK_OF + "quiet var put $J a=1;", {
        "n var init [-quiet] $RANDOM; echo end": "^end$",
        "n var list -out go-template [-template '<{{len .}}>'] $J; :": "<1>",
        "n var put -force -out go-template [-template '<{{.Items.a}}>'] $J a=1; :": "<1>",
        "n var put -force [-out hcl] $J a=1": "items = ",
        "code var put [-check-index $(api var/$J .ModifyIndex)] $J a=2": "(^| )0$",
        "n var lock -shell=false [-ttl 33s] $J/a sh show": "TTL.:.33",
        "n var lock -shell=false -ttl 33s [-delay 44s] $J/a sh show": "LockDelay.:.44",
    }),
    "held_lock": (_HELD, {
        "n var lock -verbose -backoff 1ms [-max-retry 3] $J true 2>&1 | head -9 |"
        "grep -c 'another client$'": own("^3$"),
        "n var lock -verbose -max-retry 2 [-backoff never] $J true; :": own("-backoff"),
    }),
    "acls": (ACL + "quiet namespace apply $J;", {
        "quiet acl policy apply -namespace default [-job j] $J p; api acl/policy/$J .JobACL.JobID": "j$",
        "quiet acl policy apply -namespace default -job j [-group own] $J p; api acl/policy/$J .JobACL.Group": "own$",
        "quiet acl policy apply -namespace default -job j -group g [-task own] $J p;"
        "api acl/policy/$J .JobACL.Task": "own$",
        "quiet acl policy apply -job j [-namespace-of-job $J] $J p 2>/dev/null;"
        "api acl/policy/$J .JobACL.Namespace": "$J",
        f"n acl auth-method create {NEW_METHOD} [-token-name-format own] -t '{{{{.TokenNameFormat}}}}'": "own",
        "code acl auth-method update [-type OIDC] -token-locality local $J": "(^| )1$",
        "code acl auth-method update [-no-merge] -token-locality local $J": own("(^| )1$"),
        "code acl auth-method update [-name other] -token-locality local $J": own("name in the body"),
        "n acl binding-rule create -auth-method $J -bind-type role -bind-name a [-description own]": "own",
        "n acl binding-rule update -description d [-selector 'own in list.a'] $B": "own in",
        "code acl binding-rule update -description d [-auth-method other] $B": own("other"),
        "n acl role update -policy $J [-description own] $R": "own",
        "n acl token create -policy $J [-name own]": "own",
        "n acl token update -name a [-role-name $J] $I": "$R",
        "n acl token update -name a [-role-id $R] $(n acl token create -policy $J -t '{{.AccessorID}}')": "$R",
        "code login -method $J -login-token $T [-type OIDC]": own("not OIDC"),
    }),
    "claims": (CLAIM + NODES, {
        "n volume claim list -job $J [-group other]": hides("$J"),
        "n volume claim list -job $J [-volume-name other]": hides("$J"),
        "n volume status -type host [-node-pool other]": hides("$J"),
        "n volume status -type host [-node $(test $N = $Na && echo $Nb || echo $Na)]": hides("$J"),
        "n volume status -type host [-short] $V": own(hides("Allocations", "$V")),
    }),
    "creation": (VOLUME + """echo 'plugin_id = "mkdir"' >>v;""", {
        "sed s/$J/$J-$RANDOM/ v | n volume create [-detach] -": hides("Monitoring volume"),
        "sed s/$J/$J-$RANDOM/ v | n volume create [-verbose] -": f"Monitoring volume .{UUID}",
    }),
    "registration": (
        NODES + VOLUME + """printf 'host_path = "%s"\\nnode_id = "%s"\\n' $PWD $Na >>v; quiet volume register v;"""
        + VOLUME_ID + """echo 'parameters { a = "own" }' >>v;""",
        {"code volume register [-id $V] v; api volume/host/$V .Parameters.a": "own$"},
    ),
    "csi": (SNAPSHOTS + """last() { jq -c .last.$1 state/state.json; }; sed -i 's/^name .*/name = "b"/' v;""", {
        "n volume status -type csi [-plugin_id other]": own(hides("$J")),
        "quiet volume snapshot create [-secret a=own] $J a; last CreateSnapshot.secrets": "own",
        "quiet volume snapshot create [-parameter a=own] $J a; last CreateSnapshot.parameters": "own",
        "quiet volume snapshot list -plugin $J [-secret a=own]; last ListSnapshots.secrets": "own",
        "quiet volume snapshot delete [-secret a=own] $J none; last DeleteSnapshot.secrets": "own",
        "sed s/$J\\\"/$J-b\\\"/\\;/^plugin_id/s/-b// v | quiet volume create -;"
        "quiet volume delete [-secret a=own] $J-b;"
        "last DeleteVolume.secrets": "own",
    }),
    "certificates": ("quiet tls ca create; mkdir d; (cd d; quiet tls ca create);", {
        "rm -f global-cli-nomad{,-key}.pem; quiet tls cert create -cli [-days 3];"
        "openssl x509 -in global-cli-nomad.pem -checkend 400000; :": "will expire",
        "rm -f global-cli-nomad{,-key}.pem; code tls cert create [-cli]; ls": "global-cli-nomad.pem",
        "rm -f global-cli-nomad{,-key}.pem; quiet tls cert create -cli -key d/nomad-agent-ca-key.pem"
        " [-ca d/nomad-agent-ca.pem]; openssl verify -CAfile d/nomad-agent-ca.pem global-cli-nomad.pem; :": "OK",
        "rm -f global-cli-nomad{,-key}.pem; quiet tls cert create -cli -ca d/nomad-agent-ca.pem"
        " [-key d/nomad-agent-ca-key.pem]; openssl verify -CAfile d/nomad-agent-ca.pem global-cli-nomad.pem; :": "OK",
    }),
    "snapshots": ("", {
        "rm -f s; quiet operator snapshot save [-redact] s; n operator snapshot state s | jq -c .root_keys": own(
            hides("WrappedKeys.:.[{]", "KeyID")
        ),
    }),
    "debug_logs": (NODES, {
        "n operator debug -output $RANDOM [-node-id $Na]": own(hides("node-b", "node-a")),
        "n operator debug -output $RANDOM [-node-class large]": own(hides("node-a", "node-b")),
        "n operator debug -output $RANDOM [-max-nodes 1] | grep -c node-": own(Effect("^1$", "^2$")),
        "n operator debug -output $RANDOM [-server-id leader]": own("server-leader"),
        "n operator debug -output $RANDOM -verbose -interval 1s [-duration 1s]": own("1s/nodes"),
        "n operator debug -output $RANDOM -verbose -duration 1s [-interval 1s]": own("1s/nodes"),
        "rm -f a; quiet operator debug -output a [-log-level other];"
        "tar xOf a --wildcards '*/logs/*'": own("level.*other"),
    }),
}  # fmt: skip

_LINGERING: Final = (
    NODES +
    """sed '/^parameterized/,/}/d; s/"true"/"sleep 1000"/; s/^type.*/&\\ndatacenters = ["east"]/' batch.hcl |"""
    "quiet run -; A=$(api job/$J/allocations .[0].ID); eventually is running allocation/$A .ClientStatus;"
    """trap 'for x in $Na $Nb; do quiet node drain -disable -yes $x; done' EXIT;"""
)  # fmt: skip
"""A batch job on node a, which a drain leaves running until its deadline."""
_DRAIN: Final = "quiet node drain -enable -yes -detach"
DISRUPTIVE_OPTIONS: Final = {
    "drains": (_LINGERING, {
        "n node eligibility -disable [-description because] $Nb >/dev/null; n node status $Nb;"
        "quiet node eligibility -enable $Nb": "because",
        "n node drain -enable -yes [-detach] $Nb": hides("complete"),
        "code node drain [-monitor] $Nb": "(^| )0$",
        "code node drain -disable [-yes] ${Nb:0:8}": own("(^| )0$"),
        f"{_DRAIN} [-deadline 7m] $Na; api node/$Na .DrainStrategy.Deadline": " 420000000000$",
        f"{_DRAIN} [-no-deadline] $Na; api node/$Na .DrainStrategy.Deadline": " 0$",
        f"{_DRAIN} [-ignore-system] $Na; api node/$Na .DrainStrategy.IgnoreSystemJobs": "true$",
        f"{_DRAIN} [-force] $Na; eventually eval 'is stop allocation/$A .DesiredStatus ||"
        " is 3600000000000 node/$Na .DrainStrategy.Deadline'; api allocation/$A .DesiredStatus": "stop$",
    }),
    "recent_events": ("quiet run batch.hcl; X=$(api job/$J '.CreateIndex + 1');", {  # other rows would evict them
        "rm -f a; quiet operator debug -output a -duration 2s -interval 1s -event-topic Job:$J [-event-index $X];"
        "tar xOf a --wildcards '*/events.json'": own(hides("JobRegistered")),
    }),
    "settings": (ACL + "quiet var put $J a=1; quiet operator snapshot save s;", {
        "quiet operator scheduler set-config -memory-oversubscription=false [-scheduler-algorithm spread];"
        "api operator/scheduler/configuration .SchedulerConfig.SchedulerAlgorithm": "spread",
        "code operator scheduler set-config -pause-eval-broker=false [-node-limit-for-feasibility-checks 5]": own(
            "(^| )1$"
        ),
        "quiet operator scheduler set-config -pause-eval-broker=true; quiet job run -detach -var count=0 job.hcl;"
        r"""n eval delete -yes [-filter "JobID == \"$J\""]; api job/$J/evaluations length;"""
        "quiet operator scheduler set-config -pause-eval-broker=false >/dev/null 2>&1": " 0$",
        "quiet operator autopilot set-config -max-trailing-logs 250 [-server-stabilization-time 7s];"
        "api operator/autopilot/configuration .ServerStabilizationTime": "7s",
        "quiet operator autopilot set-config -max-trailing-logs 250 [-cleanup-dead-servers=false];"
        "api operator/autopilot/configuration .CleanupDeadServers": "false",
        "n operator upgrade status [-json]": own("NextStep"),
        "n acl auth-method update -token-locality local [-default] -t '{{.Default}}' $J": "true",
        f"n acl auth-method update -token-locality local -default=false $J >/dev/null;"
        f"n acl auth-method create {NEW_METHOD} [-default] -t '{{{{.Default}}}}'": "true",
        "K=$(api operator/keyring/keys '.[] | select(.State == \"active\").KeyID'); quiet var put -force $J a=1;"
        "quiet operator root keyring rotate -now [-full];"
        "for _ in $(seq 5); do n operator root keyring remove $K && break; done; :": own("Removed root key"),
        "quiet var put -force $J a=2; n operator snapshot restore [-dry-run] s;"
        "api var/$J .Items.a": Effect("2$", "1$"),
    }),
}  # fmt: skip
