"""`team ...`: creates a team's objects, and its members' tokens."""

from __future__ import annotations

import math
import os
import re
import stat
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from orch.cli.command import DRY_RUN, Call, command, option, switch
from orch.cli.display.tables import job_list
from orch.cli.failure import Failure
from orch.cli.teams import former_members, member_jobs, plan
from orch.cli.teams.invitation import write_invitation
from orch.cli.teams.plan import Document, Step
from orch.common.platform import certificates
from orch.core.acl.members import policy_name, token_name
from orch.model.errors import BadRequest, NotFound
from orch.model.nodes.isolation import is_isolated
from orch.model.spec.files.durations import format_duration, parse_duration
from orch.model.util.sizes import parse_bytes, parse_mib
from orch.model.values import HOUR
from orch.sdk.client import api
from orch.sdk.client.base import Caller
from orch.sdk.client.contexts import Context, Contexts
from orch.sdk.client.request import Request
from orch.task.pasting import shell_word

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,99}")
MAX_MEMBER_LENGTH: Final = 128
DAY: Final = 24 * HOUR
DEFAULT_TTL: Final = 90 * DAY
SAMPLED_NODES: Final = 20
DONE: Final = {"create": "Created", "update": "Updated", "delete": "Deleted", "keep": "Kept", "stop": "Stopped"}


@command(
    "[options] <team>",
    option("gpus", "Quota of GPUs; 0 allows none. A new team has no limit by default.", value="count"),
    option("cpu", "Quota of CPU in MHz; 0 means no limit.", value="MHz"),
    option("memory", "Quota of memory, such as 256GiB; 0 means no limit.", value="size"),
    option("disk", "Quota of requested disk; 0 means no limit. A new team gets 90 % of the nodes' disk.", value="size"),
    option("stored-bytes", "Limit of run data, caches and history, such as 5TiB; 0 means no limit.", value="size"),
    option("volume", "Host volume that the team may mount; created if missing. Repeatable.", (), "name[:ro]"),
    option("network", "Default network of single-node runs: bridge, as for a new team, or host.", value="mode"),
    switch(
        "unisolated",
        "Allow runs without isolation, on the hosts' network, as pods without privileges need. Quotas and fair share "
        "apply, but teams are not protected from each other. -unisolated=false restores the guards.",
    ),
    DRY_RUN,
    takes=(1, 1),
)
def create(call: Call) -> None:
    """Create a team's namespace, quota and ACL policy, or change them.

    A new team cannot use unisolated drivers or a priority above the default, and its single-node runs get networks of
    their own. A repeated command changes what its flags name, and restores those guards if they are missing.

    Example:
      $ orch team create vision -gpus 16 -volume vision-data
    """
    team = _team(call)
    config = _agent_config(call)
    with call.trying("Error: cannot read the team's objects"):
        tokens = call.send(api.get_acl_tokens())
        namespace = _find(call, api.get_namespace(team.name))
        nodes = call.send(api.get_nodes(resources=True))
        present = plan.Present(
            region=config["Region"],
            namespace=namespace,
            quota=_find(call, api.get_quota(plan.quota_name(team.name, namespace))),
            policy=_find(call, api.get_acl_policy(policy_name(team.name))),
            tokens=tokens,
            dynamic_volumes=call.send(api.get_volumes(type="host", namespace="*")) or (),
            node_volumes=frozenset(name for node in nodes for name in node.get("HostVolumes") or ()),
            unisolated_drivers=_unisolated_drivers(nodes),
            disk_mb=_disk_mb(nodes),
        )
    _apply(call, plan.plan_team(team, present), call.say)
    _warn_of_drivers(call, team, present)
    if namespace is None and nodes and not team.unisolated:
        _warn_of_nodes(call, team, nodes[:SAMPLED_NODES])
    if not call.on("dry-run"):
        call.say(f"Invite a member with `{call.program} team invite {shell_word(team.name)} NAME > invite.orch`.")


@command(
    "[options] <team> <member>",
    option("ttl", "Lifetime of the access. Default: 90 days, or the cluster's maximum if less.", value="duration"),
    option("api-address", "URL at which the member reaches the API. Default: this command's address.", value="addr"),
    option("ca-key", "Key of the CA, to sign the member's certificate. Default: that of the context.", value="path"),
    DRY_RUN,
    takes=(2, 2),
)
def invite(call: Call) -> None:
    """Print an invitation: the address, CA, certificate, token and namespace.

    Whoever has the invitation acts as the member, so send it privately. A repeated command prints the same token,
    unless the token has expired or -ttl names another lifetime.

    Example:
      $ orch team invite vision NAME > invite.orch
    """
    team = _checked_name(call.args[0], "team")
    member = _member(call)
    config = _agent_config(call)
    ttl = _ttl(call, config["ACL"])
    with call.trying("Error: cannot read the team's objects"):
        tokens = plan.invitations(team, call.send(api.get_acl_tokens()), member)
        policy = _find(call, api.get_acl_policy(policy_name(team)))
        if not plan.exists(team, _find(call, api.get_namespace(team)), policy):
            raise Failure(f'There is no team "{team}": create it with `{call.command_for("team create", team)}`')
        tokens = [call.send(api.get_acl_token(token["AccessorID"])) for token in tokens]
    token = next((token for token in tokens if _is_reusable(token, ttl if call.text("ttl") else 0)), None)
    context = _connection(call, config, days=math.ceil(max(ttl, _ttl_of(token or {})) / DAY))
    name = token_name(team, member)
    step = Step("keep", f'ACL token "{name}"')
    if token is None:
        wanted = {"Name": name, "Type": "client", "Policies": [policy_name(team)], "ExpirationTTL": ttl}
        step = Step("create", step.subject, api.put_acl_token(wanted))
    revocations = plan.revocations([old for old in tokens if old is not token], "the previous ACL token")
    responses = _apply(call, [step, *revocations], call.warn)
    if call.on("dry-run"):
        return
    token = token or responses[0]
    context = replace(context, namespace=team, token=token["SecretID"], expires=_end_of(token))
    _make_output_private()
    call.say(write_invitation(context).rstrip())
    call.warn(f"The member runs `{call.program} context add FILE`. Expires: {context.expiry}.")


@command(
    "[options] <team> <member>",
    switch("keep-jobs", "Only list the member's jobs. They keep their access to the team's secrets and volumes."),
    DRY_RUN,
    takes=(2, 2),
)
def revoke(call: Call) -> None:
    """Delete a member's token and endpoint tokens, and stop the member's jobs.

    That ends the invitation and every context made from it. The jobs are the live, periodic and parameterized jobs
    that the member owns. A repeated command succeeds, but the command fails for a name that was never a member.
    """
    team = _checked_name(call.args[0], "team")
    member = _member(call)
    with call.trying("Error: cannot list the ACL tokens"):
        tokens = plan.invitations(team, call.send(api.get_acl_tokens()))
        if not tokens and _find(call, api.get_acl_policy(policy_name(team))) is None:
            raise Failure(f'There is no team "{team}": see `{call.program} namespace list`')
    own = plan.invitations(team, tokens, member)
    _apply(call, plan.revocations(own), call.say)
    accessors = {token["AccessorID"] for token in own}
    jobs = member_jobs.live_jobs(call, team, member, accessors)  # after the revocation, so that none can follow
    endpoint_revocations = member_jobs.endpoint_revocations(call, team, member)
    _apply(call, endpoint_revocations, call.say)
    if own or jobs or endpoint_revocations:
        former_members.record(call, team, member)
    elif former_members.includes(call, team, member):
        call.warn(f'Nothing was revoked: "{member}" is no longer a member of team "{team}"')
    else:
        members = ", ".join(sorted(token["Name"].partition("/")[2] for token in tokens)) or "none"
        raise Failure(f'Nothing was revoked: team "{team}" has no member "{member}". Its members: {members}')
    if jobs and call.on("keep-jobs"):
        call.title("Live jobs of the member")
        call.say(job_list(jobs))
    elif jobs:
        _apply(call, plan.stops(jobs), call.say)
        known = {job["ID"] for job in jobs}
        launched = [job for job in member_jobs.live_jobs(call, team, member, accessors) if job["ID"] not in known]
        _apply(call, plan.stops(launched), call.say)


def _apply(call: Call, steps: Sequence[Step], report: Callable[[str], None]) -> list[Any]:
    """Send and report each step, and return the responses. With -dry-run, only report."""
    responses = []
    for step in steps:
        if call.on("dry-run"):
            report(f"Would {step.action} {step.subject}")
            continue
        if step.request is not None:
            with call.trying(f"Error: cannot {step.action} {step.subject}"):
                responses.append(call.send(step.request))
        report(f"{DONE[step.action]} {step.subject}")
    return responses


def _find[T](call: Call, request: Request[T]) -> T | None:
    try:
        return call.send(request)
    except NotFound:
        return None


def _agent_config(call: Call) -> Document:
    """The server's settings. Raises: Failure without ACLs, or without a management token."""
    with call.trying("Error: cannot manage teams"):
        with suppress(BadRequest):  # ACLs are disabled
            call.send(api.get_acl_tokens(per_page=1))
        config: Document = call.send(api.get_agent_self())["config"] or {}
    if not config["ACL"]["Enabled"]:
        raise Failure(f"Teams need ACLs, which this cluster lacks: `{call.program} up -secure` turns on ACLs and TLS")
    return config


def _unisolated_drivers(nodes: Sequence[Document]) -> frozenset[str]:
    """Without `python`: in a namespace that disables raw_exec, the servers place its tasks on nodes that isolate."""
    return frozenset(
        name
        for node in nodes
        for name, info in (node.get("Drivers") or {}).items()
        if name != "python" and info["Detected"] and not is_isolated(name, info["Attributes"] or {})
    )


def _disk_mb(nodes: Sequence[Document]) -> int:
    """The disk that the nodes offer."""
    return sum(
        node["NodeResources"]["Disk"]["DiskMB"] - node["ReservedResources"]["Disk"]["DiskMB"]
        for node in nodes
        if node["Status"] != "down"
    )


def _warn_of_drivers(call: Call, team: plan.Team, present: plan.Present) -> None:
    """An existing team keeps the drivers that the operator has enabled by name."""
    if plan.is_unisolated(team, present.namespace):
        call.warn(
            "Warning: the team can run tasks without isolation. Quotas and fair share apply, but teams are not "
            "protected from each other: such a task can read the files and secrets of other tasks on its host, and "
            "Ray's token, which gives control of the cluster."
        )
    elif present.namespace is not None and plan.exists(team.name, present.namespace, present.policy):
        rules = present.namespace.get("Capabilities") or {}
        allowed = {"raw_exec", *present.unisolated_drivers}.difference(rules.get("DisabledTaskDrivers") or ())
        if names := ", ".join(sorted(allowed.intersection(rules.get("EnabledTaskDrivers") or ()))):
            call.warn(
                f"Warning: the team can run tasks without isolation. To prevent that, remove {names} from "
                f'enabled_task_drivers of namespace "{team.name}".'
            )
    elif names := ", ".join(sorted(present.unisolated_drivers - {"raw_exec"})):
        call.warn(f"Warning: the team cannot use these drivers, which not every node reports as isolated: {names}.")


def _warn_of_nodes(call: Call, team: plan.Team, nodes: Sequence[Document]) -> None:
    """The safe defaults stay even if no node supports them: only the operator may choose less isolation."""
    details = filter(None, (call.optional(api.get_node(node["ID"])) for node in nodes))
    attributes = [node["Attributes"] or {} for node in details]
    if not any(is_isolated("python", node) for node in attributes):
        call.warn(
            "Warning: the nodes cannot isolate scripts, which needs root, cgroups, and runc or crun, so the team's "
            f"runs without an image would wait. `{call.program} node status -verbose NODE` says what is missing. "
            "If the teams trust each other, repeat this command with -unisolated."
        )
    if team.network != "host" and not any("plugins.cni.version.bridge" in node for node in attributes):
        call.warn(
            "Warning: the nodes cannot create bridge networks, which need root and iptables, so the team's runs would "
            "wait. To let the runs share the hosts' network, repeat this command with -network host."
        )


# --- arguments -------------------------------------------------------------------------------------------------------


def _checked_name(name: str, kind: str) -> str:
    if not NAME.fullmatch(name):
        raise Failure(f"A {kind} cannot be named {name!r}: use 1 to 100 letters, digits and dashes")
    return name


def _member(call: Call) -> str:
    member = call.args[1]
    if not 0 < len(member) <= MAX_MEMBER_LENGTH or not member.isprintable() or member != member.strip():
        raise Failure(f"A member cannot be named {member!r}: use 1 to {MAX_MEMBER_LENGTH} printable characters")
    return member


def _team(call: Call) -> plan.Team:
    if call.text("network") not in ("", "bridge", "host"):
        raise Failure(f"-network must be bridge or host, not {call.text('network')!r}")
    limits = {}
    if call.has("cpu"):
        limits["CPU"] = int(_amount(call, "cpu", int, "a whole number of MHz"))
    for flag, field in (("memory", "MemoryMB"), ("disk", "DiskMB")):
        if call.has(flag):
            limits[field] = int(_amount(call, flag, _mib, "a size such as 256GiB"))
    stored = int(_amount(call, "stored-bytes", _bytes, "a size such as 256GiB")) if call.has("stored-bytes") else None
    return plan.Team(
        name=_checked_name(call.args[0], "team"),
        gpus=_amount(call, "gpus", float, "a number from 0") if call.has("gpus") else None,
        limits=limits,
        stored_bytes=stored,
        network=call.text("network"),
        unisolated=call.on("unisolated") if call.has("unisolated") else None,
        volumes={
            _checked_name(text.removesuffix(":ro"), "volume"): text.endswith(":ro") for text in call.texts("volume")
        },
    )


def _mib(text: str) -> int:
    return int(text) if text.isdecimal() else parse_mib(text)


def _bytes(text: str) -> int:
    """A number needs a unit, because the other flags would read that number as MiB."""
    return 0 if text == "0" else parse_bytes(text)


def _amount(call: Call, flag: str, parse: Callable[[str], float], expected: str) -> float:
    with suppress(ValueError):
        if 0 <= (amount := parse(call.text(flag))) < math.inf:
            return amount
    raise Failure(f"-{flag} must be {expected}, not {call.text(flag)!r}")


def _ttl(call: Call, limits: Mapping[str, int]) -> int:
    least = limits["TokenMinExpirationTTL"]
    most = limits["TokenMaxExpirationTTL"]
    if not call.text("ttl"):
        return max(least, min(DEFAULT_TTL, most))
    ttl = int(_amount(call, "ttl", parse_duration, "a duration such as 30m or 720h"))
    if not max(least, 1) <= ttl <= most:
        raise Failure(
            f"-ttl must be from {format_duration(least)} to {format_duration(most)}. The server options "
            "acl_token_min_expiration_ttl and acl_token_max_expiration_ttl set this range"
        )
    return ttl


# --- the parts of an invitation --------------------------------------------------------------------------------------


def _end_of(token: Document) -> int:
    end = token.get("ExpirationTime")
    return int(datetime.fromisoformat(end).timestamp()) if end else 0


def _ttl_of(token: Document) -> int:
    return parse_duration(token.get("ExpirationTTL") or "0s")


def _is_reusable(token: Document, ttl: int) -> bool:
    return not 0 < _end_of(token) <= time.time() and ttl in (0, _ttl_of(token))


def _connection(call: Call, config: Document, *, days: int) -> Context:
    """How a member reaches the cluster. The operator's own certificate is never passed on."""
    own = call.client
    address = call.text("api-address") or own.address
    target = Caller(address if "://" in address else f"{own.url.scheme}://{address}")
    host = target.url.hostname or ""
    if not host or not re.fullmatch(r"[!-~]+", target.address):
        raise Failure(f"A member cannot connect to {address!r}: pass -api-address https://HOST:4646")
    if host in ("localhost", "::1") or host.startswith("127."):
        call.warn(f"Warning: {target.address} works only on this host. -api-address names another address.")
    context = Context(address=target.address, region=own.region)
    if target.url.scheme != "https":
        call.warn(f"Warning: without TLS the token travels unencrypted. `{call.program} up -secure` turns on TLS.")
        return context
    paths = [Path(own.tls.ca)] if own.tls.ca else []
    if own.tls.ca_folder:
        paths += sorted(filter(Path.is_file, Path(own.tls.ca_folder).rglob("*")))
    ca = "".join(certificates.certificates_in(_read(path)) for path in paths)
    context = replace(context, ca=ca, server_name=own.tls.server_name)
    key_path = call.text("ca-key")
    if not key_path and call.settings.context:
        key_path = Contexts(call.environment).path(call.settings.context, "ca_key")
    if not key_path and not config["TLSConfig"].get("VerifyHTTPSClient"):
        return context
    if not key_path or not ca:
        raise Failure("The member needs a client certificate: pass the CA that signs it with -ca-cert and -ca-key")
    key = _read(Path(key_path)).decode("ascii", "ignore")
    with call.trying(f"Error: cannot sign a certificate with {key_path}"):
        pair = certificates.new_client(certificates.KeyPair(ca, key), config["Region"], days)
    return replace(context, cert=pair.certificate, key=pair.key)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise Failure(f"Error: cannot read {path}: {(error.strerror or '').lower()}") from None


def _make_output_private() -> None:
    """A shell's `>` creates a file that other users can read."""
    with suppress(OSError):
        if sys.platform != "win32" and stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
