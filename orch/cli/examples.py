"""Examples for help and the CLI reference: the words after the command's name, and a comment."""

from __future__ import annotations

from typing import Final

_STATUS: Final = (("", "list all jobs"), ("web", "show one job; a prefix is enough"))
_RUN: Final = (
    ("web.hcl", "submit, and follow the deployment"),
    ("-var count=3 -var-file prod.vars web.hcl", "set input variables"),
    ("-wait -logs sum.hcl", "stream a batch job's logs, exit with its code"),
)
_ALLOC_EXEC: Final = (
    ("-i -t 'web.server[0]' /bin/sh", "open a shell in the group's first allocation"),
    ("-task db 4f2a9c1e env", "run one command in a task"),
    ("-job web uptime", "use any allocation of a job"),
)
_STOP: Final = (("web", "stop the job's allocations"), ("-purge web", "also delete the job"))
_START: Final = (("web", "start the version that ran last"),)

EXAMPLES: Final[dict[str, tuple[tuple[str, str], ...]]] = {
    "top": (("-interval 1", "refresh every second until q or Ctrl-C"),),
    "completion": (("bash", "append the output to ~/.bashrc"),),
    "run": (("-gpus 1 python train.py --epochs 3", "run a program"), *_RUN),
    "ls": (("", "unfinished runs, then the newest"), ("-all 'sweep-*'", "all runs whose name matches")),
    "logs": (("-f", "follow your latest run"), ("-n 20 baseline", "the end of the run with this name")),
    "wait": (("", "wait for your latest run"), ("-timeout 2h 'sweep-*'", "wait for all matching runs")),
    "outputs": (
        ("", "download the files of your latest run"),
        ("baseline out/model.pt", "download one file of a run"),
        ("-list baseline", "list the files of a run"),
    ),
    "cancel": (
        ("baseline", "stop one run"),
        ("'sweep-*'", "list the matching runs, and ask"),
        ("-all", "all of your runs"),
    ),
    "job run": _RUN,
    "stop": _STOP,
    "job stop": _STOP,
    "start": _START,
    "job start": _START,
    "status": _STATUS,
    "job status": (*_STATUS, ("-evals web", "include its evaluations")),
    "exec": (("baseline nvidia-smi", "run a command in a run"), *_ALLOC_EXEC),
    "alloc exec": _ALLOC_EXEC,
    "monitor": (("-log-level debug", "follow the log of the server that responds"),),
    "fmt": (("-check jobs/", "list the files that need formatting"),),
    "job action": (("-job web -task server reload", "run an action from the job file"),),
    "job allocs": (("-json web", "print JSON for scripts"),),
    "job dispatch": (("-meta file=a.mp4 encode", "pass metadata"), ("encode payload.json", "pass a payload")),
    "job eval": (("-force-reschedule web", "retry failed allocations now"),),
    "job history": (("-p web", "show what each version changed"),),
    "job init": (
        ("-short", "write example.nomad.hcl without comments"),
        ("-template batch report.hcl", "start from a template stored in the cluster"),
    ),
    "job inspect": (("-hcl web", "print the submitted job file"), ("-version 2 web", "print an earlier version")),
    "job logs": (("-f web", "follow all allocations"), ("-stderr -task db web", "print one task's stderr")),
    "job plan": (("web.hcl", "show the diff and check capacity"),),
    "job promote": (("web", "replace the remaining allocations"),),
    "job restart": (("-batch-size 2 -batch-wait 10s web", "restart two allocations at a time"),),
    "job revert": (("web 3", "roll back to version 3"), ("web good", "roll back to a tagged version")),
    "job scale": (("web server 5", "run five allocations of the group"),),
    "job tag apply": (("-name good -description 'passed load test' web", "tag the latest version"),),
    "job validate": (("web.hcl", "list every error with its line"),),
    "alloc status": (("4f2a9c1e", "by ID prefix"), ("-stats 'web.server[0]'", "by name, with resource usage")),
    "alloc logs": (
        ("-f 'web.server[0]'", "follow stdout and stderr"),
        ("-stderr -tail -n 50 4f2a9c1e db", "print the end of a task's stderr"),
    ),
    "alloc fs": (
        ("4f2a9c1e", "list the allocation directory"),
        ("-tail -f 4f2a9c1e alloc/logs/main.stdout.0", "follow a file"),
    ),
    "alloc restart": (("4f2a9c1e", "restart all running tasks"), ("4f2a9c1e db", "restart one task")),
    "alloc signal": (("-s SIGHUP 4f2a9c1e", "signal all tasks"),),
    "alloc stop": (("4f2a9c1e", "replace the allocation"),),
    "deployment status": (("-monitor 0a0bda87", "follow the deployment"),),
    "deployment list": (("-filter 'Status == \"running\"'", "list deployments in progress"),),
    "eval explain": (("web", "explain the job's latest evaluation"), ("-node gpu-1 web", "check one node")),
    "eval list": (("-status blocked", "list evaluations that wait for capacity"),),
    "eval status": (("8dda5f13", "show placements and failures"),),
    "node status": (("", "list all nodes"), ("-stats 2ecf9029", "show one node with disk usage")),
    "node drain": (
        ("-enable -deadline 10m 2ecf9029", "empty the node within ten minutes"),
        ("-disable 2ecf9029", "cancel the drain"),
    ),
    "node eligibility": (("-disable 2ecf9029", "place no new allocations on the node"),),
    "node meta apply": (("-node-id 2ecf9029 rack=r7", "jobs can constrain on ${meta.rack}"),),
    "node pool apply": (("gpu.hcl", "`node pool init` writes a starter file"),),
    "namespace apply": (("-description 'team red' red", "create or update the namespace"),),
    "service info": (("web", "list the instances' addresses"),),
    "var lock": (("backup/lock ./backup.sh", "run the backup on one host at a time"),),
    "var put": (("app/db password=@password.txt", "read a value from a file"), ("@db.hcl", "write a whole file")),
    "volume create": (("data.hcl", "`volume init` writes a starter file"),),
    "volume status": (("-type host", "list host volumes"),),
    "operator api": (("/v1/jobs?prefix=web", "send a GET request"), ("-X PUT /v1/system/gc", "use another method")),
    "operator debug": (("-output report.tar.gz", "collect diagnostics for a bug report"),),
    "operator metrics": (("-format prometheus", "print Prometheus text format"),),
    "operator raft add-peer": (("-host gpu-4", "start a server on host gpu-4"),),
    "operator scheduler set-config": (("-scheduler-algorithm spread", "balance load across nodes"),),
    "operator snapshot save": (("backup.snap", "back up the cluster state"),),
}
