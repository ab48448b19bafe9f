"""Everyday commands and job files, beside Nomad's."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks.streams import System
from benchmarks.sweep.bench import Bench, allocs, beside, put_variable, repeated, shell_job, submit
from benchmarks.sweep.rows import DURABLE, STARTS_PYTHON, Row

EVERYDAY: Final = (
    "version", "job status", "job status web", "node status", "var get one", "var put -force one v=2",
    "job dispatch -detach each", "alloc status {alloc}", "alloc exec {alloc} true",
)  # fmt: skip
COMPLETIONS: Final = {
    "a command": ("job st", "stop"),
    "a flag": ("run -de", "detach"),
    "a job": ("job status w", "web"),
}
READS_FILE: Final = f"{STARTS_PYTHON} and imports the parser; reading a group then takes 0.4 ms"
GROUP: Final = """
    network {
      port "api" {}
    }
    ephemeral_disk {
      size = 20
    }
    service {
      provider = "nomad"
      name     = "shard-@"
      port     = "api"
    }
    task "worker" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
      env {
        SHARD = "shard-@"
        STAGE = upper(var.stage)
      }
      resources {
        cpu    = 10
        memory = 20
      }
      logs {
        max_files     = 1
        max_file_size = 1
      }
    }
"""
"""The body of each group of a job file. `@` stands for the group's number."""


def commands(bench: Bench) -> Iterator[Row]:
    """Short commands on a cluster with one running job."""
    both = bench.orch_and_nomad()
    for system in both:
        submit(system, shell_job("web"))
        submit(system, shell_job("each", kind="batch", ParameterizedJob={"Payload": "optional"}, Datacenters=["none"]))
        put_variable(system, "one")
    running = {system.name: allocs(system, "web")[0][:8] for system in both}

    def run(command: str, system: System) -> None:
        bench.sh(system, command.format(alloc=running[system.name]))

    for words in EVERYDAY:
        yield beside(both, words.format(alloc="ALLOC"), "", partial(run, f"$CLI {words}"), extra_work=STARTS_PYTHON)
    for what, (typed, offered) in COMPLETIONS.items():
        command = f'COMP_LINE="$CLI {typed}" $CLI | grep {offered}'
        yield beside(both, f"complete {what}", "", partial(run, command), extra_work=STARTS_PYTHON)
    count = bench.size(5, 50)

    def dispatch(system: System) -> None:
        repeated(count, partial(system.client.put, "/v1/job/each/dispatch", {"Meta": {}}))

    yield beside(both, "HTTP dispatch", "", dispatch, per=count, extra_work=DURABLE)


def files(bench: Bench) -> Iterator[Row]:
    """Reading, checking and planning a job file."""
    both, directory = bench.orch_and_nomad(), bench.directory()
    for count in bench.sizes(3, 300):
        listed = "".join(f'  group "g{n}" {{{GROUP.replace("@", str(n))}  }}\n' for n in range(count))
        content = GROUP.replace("@", "${group.value}")
        loop = f'for_each = range({count})\nlabels = ["g${{group.value}}"]'
        dynamic = f'dynamic "group" {{\n{loop}\ncontent {{{content}}}\n}}\n'
        path = _job_file(directory / "listed.hcl", listed)
        for name, command in {
            "job run -output": f"$CLI job run -output {path}",
            "job run -output, dynamic": f"$CLI job run -output {_job_file(directory / 'dynamic.hcl', dynamic)}",
            "job validate": f"$CLI job validate {path}",
            "fmt": f"$CLI fmt - <{path}",
            "job plan": f"($CLI job plan {path} || test $? = 1) | grep 'Task Group'",  # 1: the plan has changes
        }.items():
            yield beside(both, name, f"{count} groups", partial(bench.sh, command=command), extra_work=READS_FILE)
        yield beside(both, "HTTP jobs/parse", f"{count} groups", partial(_parse, path.read_text()))


def _job_file(path: Path, groups: str) -> Path:
    path.write_text(f'variable "stage" {{\n  default = "test"\n}}\n\njob "shards" {{\n{groups}}}\n')
    return path


def _parse(text: str, system: System) -> None:
    system.client.put("/v1/jobs/parse", {"JobHCL": text})
