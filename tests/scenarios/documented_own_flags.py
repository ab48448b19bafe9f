"""The flags of commands that Nomad lacks, and those that orch accepts without an effect."""

from __future__ import annotations

from typing import Final

from orch.cli import tree
from orch.cli.command import load
from tests.scenarios.documented_effects import hides
from tests.scenarios.documented_families import JOB, NODES

_SETTINGS: Final = {
    "-cpus 3": ".Resources.Cores == 3",
    "-gpus 2": 'any(.Resources.Devices[]; .Name == "gpu" and .Count == 2)',
    "-gpu-model own": '.Orch.GPUModel == "own"',
    "-constraint host!=own": 'any(.Constraints[]; .RTarget == "own" and .Operand == "!=")',
    "-tpus 4": 'any(.Resources.Devices[]; .Name == "tpu" and .Count == 4)',
    "-fpgas 3": 'any(.Resources.Devices[]; .Name == "fpga" and .Count == 3)',
    "-memory 77MiB": ".Resources.MemoryMB == 77",
    "-env A=own": '.Env.A == "own"',
    "-env-file ../variables": '.Env.FILED | contains("secret")',
    "-secret HIDDEN": '.Env.HIDDEN | contains("secret")',
    "-volume data:/own": '.VolumeMounts[0].Destination == "/own"',
    "-image own:1": '.Config.image == "own:1"',
    "-rdma": 'any(.Resources.Devices[]; .Name == "rdma")',
    "-kill-signal SIGUSR1": '.KillSignal == "SIGUSR1"',
    "-kill-timeout 17s": ".KillTimeout == 17e9",
    "-checkpoint own": '.Orch.Checkpoint | endswith("/own")',
}
"""A flag of `run` and `shell`, and a jq condition for the task that they submit."""
_GROUP_SETTINGS: Final = {
    "-port 7007": ".Networks[0].DynamicPorts[0].To == 7007",
    "-network bridge": '.Networks[0].Mode == "bridge"',
    "-disk 1GiB": ".EphemeralDisk.SizeMB == 1024",
    "-time-limit 7m": ".MaxRunDuration == 420e9",
}
_JOB_SETTINGS: Final = {
    "-node-pool $J": ".NodePool == env.J",
    "-name own": '.Name == "own" and (.ID | startswith("own-"))',
    "-priority 70": ".Priority == 70",
    "-meta a=own": '.Meta.a == "own"',
    "-min-run-duration 3m": "any(.. | objects; .MinRunDuration == 180e9)",
    "-notify $J": "any(.Orch | .. | strings; . == env.J)",
}
_ONE_NODE: Final = {
    **{flag: f".TaskGroups[0].Tasks[0] | {test}" for flag, test in _SETTINGS.items()},
    **{flag: f".TaskGroups[0] | {test}" for flag, test in _GROUP_SETTINGS.items()},
    **_JOB_SETTINGS,
}
_ONLY_RUN: Final = {
    "-yield-to-endpoints": ".Orch.YieldToEndpoints == true",
    "-stall-timeout 11m": ".Orch.StallTimeout == 660e9",
    "-retries 7": ".TaskGroups[0].RestartPolicy.Attempts == 7",
    "-fail-on-exit-code 71": "any(.. | numbers; . == 71)",
    "-output own": '.TaskGroups[0].Tasks[0].Orch.Outputs[0] | endswith("/own")',
}
_POOL: Final = {"-node-pool $J": ".NodePool == env.J"}
_NAMESPACE: Final = """
echo "node_pool \\"$J\\" {}" | quiet node pool apply -
jq -n '{Name: env.J, Policy: {MaxMinRunDuration: 3600000000000}}' | quiet namespace apply -json -
export NOMAD_NAMESPACE=$J HIDDEN=a
quiet webhook apply -url $NOMAD_ADDR $J; echo FILED=own >variables; mkdir work; cd work;
"""
"""A namespace and an empty node pool, in which a run stays queued."""


def _submits(command: str, settings: dict[str, str]) -> tuple[str, str]:
    """A row that prints each flag whose condition the submitted job does not meet."""
    line = f"n {command.replace('?', ' '.join(settings))}"
    tests = (f"jq -e '{test}' ../job >&2 || echo {flag.split()[0]};" for flag, test in settings.items())
    script = (
        f"{_NAMESPACE} {line} >&2 & eventually is 1 jobs?namespace=$J length; I=$(api jobs?namespace=$J .[0].ID);"
        f"api job/$I?namespace=$J . >../job; kill $(pgrep -P $!) 2>/dev/null; quiet job stop -detach -purge $I; wait;"
    )
    return script + "".join(tests) + "echo end; jq -c 'del(.. | .Templates?, nulls)' ../job >&2", "end"


SUBMISSIONS: Final = {
    f"{command.split()[0]}_{name}": _submits(command, settings)
    for command, more in {"run -detach ? -- true": _ONLY_RUN, "shell ?": {}}.items()
    for name, settings in {
        "on_one_node": _ONE_NODE | more,
        "as_a_gang": _POOL
        | {"-nodes 3": ".TaskGroups[0].Count == 3", "-gang-within meta.own": '.Orch.GangWithin == "${meta.own}"'},
        "with_ray": _POOL | {"-ray": ".TaskGroups[0].Tasks[0].Resources.MemoryMB == 4096"},
    }.items()
}

_WHEEL: Final = r"""
mkdir -p work w/own-1.dist-info; cd w; echo 'print("imported")' >own.py; : >own-1.dist-info/RECORD
printf 'Metadata-Version: 2.1\nName: own\nVersion: 1\n' >own-1.dist-info/METADATA
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >own-1.dist-info/WHEEL
$PYTHON -m zipfile -c ../work/own-1-py3-none-any.whl own.py own-1.dist-info; cd ../work
echo ./own-1-py3-none-any.whl >needs;
"""
"""A local wheel of the module `own`."""
_OFFLINE: Final = "-env PIP_NO_INDEX=1 -env UV_OFFLINE=1"
_IMPORT: Final = "python -c 'import own'"
OWN_OPTIONS: Final = {
    "packages": (_WHEEL, {
        f"n run {_OFFLINE} [-pip ./own-1-py3-none-any.whl] -- {_IMPORT}; :": "imported",
        f"n run {_OFFLINE} [-requirements needs] -- {_IMPORT}; :": "imported",
        f'echo "{_IMPORT}" | n shell {_OFFLINE} [-pip ./own-1-py3-none-any.whl]; :': "imported",
        f'echo "{_IMPORT}" | n shell {_OFFLINE} [-requirements needs]; :': "imported",
        f"n shell {_OFFLINE} [-project other]; :": "other",
    }),
    "webhooks": ("echo whsec_$(openssl rand -base64 24) >secret;", {
        "n webhook apply -url $NOMAD_ADDR [-secret-file secret] $J-$RANDOM": hides("Signing secret", "Applied"),
        "quiet webhook apply -url $NOMAD_ADDR [-format slack] $J;"
        "api webhooks '.[] | select(.Name == env.J).Format'": "slack",
    }),
    "reports": (JOB + NODES, {
        "n usage [-daily]": "Date",
        "n job status [-force-color] $J | cat -v": r"\^..1m",
    }),
    "Ray's variables": ("export HOME=$PWD RAY_TMPDIR=$PWD RAY_AUTH_TOKEN=own; unset RAY_ADDRESS;", {
        "n ray-env [-short-health-checks]": "health_check_timeout_ms=10000",
        "n ray-env [-address 127.0.0.1:1] 2>&1 || true": "no Ray head responds",
        'n ray-env [-name own.test] >own.env; . ./own.env;'
        'openssl x509 -noout -text -in $RAY_TLS_SERVER_CERT': "DNS:own.test",
    }),
    "simulator": ("", {
        "n sim -world raft -seconds 1 [-seed 1]": "earlier lines",
        "n sim -seed 1 [-world raft] | head -1": "election_ticks",
        "n sim -world raft -seed 1 [-verbose]": hides("earlier lines"),
        "n sim -world raft -seed 1 [-svg a.svg] >/dev/null; cat a.svg; :": "<svg",
        "n sim -world raft -seconds 1 [-mutants] none": "0 of 0 injected",
    }),
}  # fmt: skip

_ARGUMENTS: Final = {
    "deployment status": "-monitor=false",
    "deployment unblock": "ffffffff",
    "job plan": "missing.hcl",
    "job run": "missing.hcl",
    "job validate": "missing.hcl",
    "run": "missing.hcl",
    "volume create": "missing.hcl",
    "volume register": "missing.hcl",
}


def _warns(name: str) -> tuple[str, str]:
    flags = [flag.name for flag in load(name).flags if flag.is_ignored]
    line = " ".join((name, *(f"-{flag}=false" for flag in flags), _ARGUMENTS.get(name, "")))
    return f"n {line} 2>&1 | grep -oP 'Warning: -\\K\\S+(?= has no effect: )'", " ".join(flags)


IGNORED: Final = {
    f"ignored_flags_of_{name.replace(' ', '_')}": _warns(name)
    for name, entry in tree.COMMANDS.items()
    if entry.target and any(flag.is_ignored for flag in load(name).flags)
}
"""Each flag that is declared as ignored gives its warning."""
