"""Slurm as a peer of `benchmarks.short_tasks`. It needs root, and Debian's `slurmctld`, `slurmd` and `slurm-client`.

The daemons run without authentication, so they get a network namespace with only loopback. Their PID namespace ends
with the measurement, and every process with it.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from benchmarks.clusters import TIMEOUT
from tests.support.wait import wait_until

ISOLATED: Final = (
    *("unshare", "--net", "--uts", "--pid", "--kill-child", "--mount-proc", "sh", "-ec"),
    # Slurm resolves names with AI_ADDRCONFIG, which finds nothing while 127.0.0.1 is the only address.
    *('ip link set lo up; ip address add 127.0.0.2/8 dev lo; hostname localhost; "$@"', "sh"),
)
CONFIG: Final = """
ClusterName=peer
SlurmctldHost=localhost(127.0.0.1)
AuthType=auth/none
CredType=cred/none
SlurmUser=root
StateSaveLocation={directory}
SlurmdSpoolDir={directory}
SlurmctldPidFile={directory}/slurmctld.pid
SlurmdPidFile={directory}/slurmd.pid
ProctrackType=proctrack/pgid
MailProg=/bin/true
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0
MaxArraySize=100000
NodeName=localhost NodeAddr=127.0.0.1 CPUs={parallel}
PartitionName=all Nodes=ALL Default=YES
"""


def slurm_seconds(*, tasks: int, parallel: int, warm_up: int) -> float:
    """How long a new, warmed-up cluster takes for one job array of that many tasks."""
    with tempfile.TemporaryDirectory(prefix="orch-slurm-") as directory:
        config = Path(directory, "slurm.conf")
        config.write_text(CONFIG.format(directory=directory, parallel=parallel))
        command = [*ISOLATED, sys.executable, "-m", "benchmarks.slurm_peer", str(tasks), str(warm_up)]
        environment = {**os.environ, "SLURM_CONF": str(config)}
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if result.returncode:
        raise RuntimeError(f"Slurm exited with status {result.returncode}: {result.stderr[-3000:]}")
    return float(result.stdout)


def _words(*command: str) -> list[str]:
    return subprocess.check_output(command, text=True).split()


def _run(tasks: int) -> float:
    began = time.monotonic()
    (job,) = _words("sbatch", "--parsable", f"--array=1-{tasks}", "--output=/dev/null", "--wrap=exec /bin/true")
    wait_until(lambda: not _words("squeue", "--noheader"), "the tasks to end", TIMEOUT, 0.25)
    seconds = time.monotonic() - began
    states = _words("squeue", "--noheader", "--array", "--states=all", f"--jobs={job}", "--format=%T")
    assert states == ["COMPLETED"] * tasks, f"{len(states)} tasks ended as {set(states)}"
    return seconds


def _measure(tasks: int, warm_up: int) -> float:
    if subprocess.check_output(["ip", "-oneline", "link", "show", "up"]).count(b"\n") != 1:
        sys.exit("Slurm would listen beyond loopback: use `python -m benchmarks.short_tasks --slurm`")
    for daemon in ("slurmctld", "slurmd"):
        subprocess.Popen([daemon, "-D"], stdout=sys.stderr)
    wait_until(lambda: _words("sinfo", "--noheader", "--format=%T") == ["idle"], "Slurm's node", 30, 0.25)
    _run(warm_up)
    return _run(tasks)


if __name__ == "__main__":
    print(_measure(*map(int, sys.argv[1:])))
