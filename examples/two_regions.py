"""Start two regions on this machine, roll a service out to both, and let a batch job overflow.

    python examples/two_regions.py [--ports 4646 4656] [--exit]

The regions keep running until Ctrl-C, unless --exit is given.
"""

import argparse
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

ORCH = str(Path(sys.executable).with_name("orch"))

SERVICE = """
job "hello" {
  multiregion {
    strategy {
      max_parallel = 1
      on_failure   = "fail_all"
    }
    region "eu" { count = 2 }
    region "us" { count = 1 }
  }
  update { min_healthy_time = "1s" }
  group "hello" {
    count = 0 # each region's count
    task "hello" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo hello from $NOMAD_REGION; exec sleep 86400"]
      }
    }
  }
}
"""

BATCH = """
job "overflow" {
  type = "batch"
  orch { regions = ["eu", "us"] }
  group "work" {
    task "work" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo running in $NOMAD_REGION"]
      }
    }
  }
}
"""


def start(region: str, port: int, stack: ExitStack) -> None:
    """Run `orch dev`, which is a whole region with its own Ray cluster, until the stack is closed."""
    print(f"starting region {region} on port {port}", flush=True)
    command = [ORCH, "dev", "-temporary", "-region", region, "-authoritative-region", "eu", "-http-port", str(port)]
    command.append("-acl=false")  # regions with ACLs join with a management token of each
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True))
    stack.callback(process.terminate)
    if not any(line.startswith("ready") for line in process.stdout or ()):
        sys.exit(f"region {region} did not start")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ports", type=int, nargs=2, default=(4646, 4656), help="API ports of eu and us")
    parser.add_argument("--exit", action="store_true", help="stop both regions after the demonstration")
    options = parser.parse_args()
    eu, us = (f"127.0.0.1:{port}" for port in options.ports)

    def orch(command: str, *arguments: str) -> None:
        print(f"\n$ orch {command} {' '.join(arguments)}", flush=True)
        if subprocess.run([ORCH, *command.split(), f"-address=http://{eu}", *arguments], cwd=directory).returncode:
            sys.exit(f"orch {command} failed")

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (directory / "hello.hcl").write_text(SERVICE)
        (directory / "overflow.hcl").write_text(BATCH)
        for region, port in zip(("eu", "us"), options.ports, strict=True):
            start(region, port, stack)
        orch("server join", us)
        orch("server members")
        orch("job run", "hello.hcl")
        orch("job logs", "-region=us", "hello")
        orch("node eligibility", "-disable", "-self")  # eu has no capacity left
        orch("job run", "-logs", "overflow.hcl")
        orch("job status")
        if not options.exit:
            print(f"\nThe regions are at http://{eu} and http://{us}. Press Ctrl-C to stop them.")
            signal.pause()


if __name__ == "__main__":
    main()
