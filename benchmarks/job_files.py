"""Job file parsing speed: `python -m benchmarks.job_files` prints one JSON line for each figure.

Each figure is the best CPU time of several runs on one core, so other load on the machine has little effect.
"""

from __future__ import annotations

import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Final

from orch.model.job import Job
from orch.spec.diff import job_diff
from orch.spec.load import load

RUNS: Final = 20
GROUP: Final = """
  group "g{number}" {{
    count = 3
    network {{
      port "http" {{ to = 80 }}
    }}
    service {{
      name     = "web-{number}"
      port     = "http"
      provider = "nomad"
      check {{
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "2s"
      }}
    }}
    task "server" {{
      driver = "docker"
      config {{
        image = "registry.example.org/web:${{var.version}}"
        ports = ["http"]
        args  = ["--listen", "0.0.0.0:${{NOMAD_PORT_http}}"]
      }}
      env {{
        REGION = "${{node.region}}"
      }}
      resources {{
        cpu    = 500
        memory = {memory}
      }}
    }}
  }}
"""


def job_file(groups: int, memory: int = 256) -> str:
    """A job file with `groups` groups of 32 lines each."""
    inner = "".join(GROUP.format(number=number, memory=memory) for number in range(groups))
    return f'variable "version" {{\n  default = "1.2"\n}}\n\njob "shop" {{{inner}}}\n'


def best(step: Callable[[], object], runs: int = RUNS) -> float:
    """Milliseconds of the fastest run."""
    times = []
    for _ in range(runs):
        start = time.process_time()
        step()
        times.append(time.process_time() - start)
    return round(min(times) * 1000, 2)


def tell(what: str, milliseconds: float, most: float) -> None:
    """Print one figure and its target."""
    print(json.dumps({"what": what, "ms": milliseconds, "target_ms": most}), flush=True)


def whole_process() -> float:
    """The CPU milliseconds of a whole `orch job validate` process for one file, without a cluster."""
    program = [sys.executable, "-c", "from orch.cli.main import run; run()"]
    usual = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    environment = usual | {"ORCH_ADDR": "http://127.0.0.1:9"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(
        [*program, "job", "validate", "-"],
        input=job_file(3),
        text=True,
        check=True,
        env=environment,
        capture_output=True,
    )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return round((after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000, 1)


def main() -> None:
    """Run all measurements."""
    for groups, most in ((3, 10), (156, 500)):
        text = job_file(groups)
        tell(f"load a file of {text.count(chr(10))} lines", best(lambda text=text: load(text)), most)  # type: ignore[misc]
    old, new = load(job_file(50)), load(job_file(50, memory=512))
    same: Job = load(job_file(50))
    tell("diff of 50 tasks, all changed", best(lambda: job_diff(old, new)), 5)
    tell("see that 50 tasks are the same", best(lambda: old.asks_same(same)), 5)
    tell("orch job validate, the whole process", min(whole_process() for _ in range(9)), 300)


if __name__ == "__main__":
    main()
