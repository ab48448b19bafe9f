"""Job files whose task runs a shell script."""

from __future__ import annotations

from pathlib import Path

JOB = """job "{name}" {{
  type = "{type}"
  group "g" {{
    {group}
    task "main" {{
      driver       = "raw_exec"
      kill_timeout = "1s"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
      resources {{
        cpu    = 20
        memory = 16
      }}
    }}
  }}
}}
"""
NO_RESTART = "restart {\n attempts = 0\n}\n"
NO_RETRY = NO_RESTART + "reschedule {\n attempts = 0\n}\n"


def job(directory: Path, name: str, script: str, group: str = NO_RETRY, type: str = "batch") -> str:
    (directory / "job.hcl").write_text(JOB.format(name=name, script=script, group=group, type=type))
    return str(directory / "job.hcl")
