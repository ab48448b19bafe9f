"""How the diff of each block type is laid out, and the functions that compare blocks.

Every declared field is compared. `RULES` has only what Nomad's plan adds: the order and names of nested parts, how
lists are matched, and the fields that the plan leaves out. A new field needs no entry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from types import UnionType
from typing import Any, Final, Union, get_args, get_origin

from orch.model.document import Document, item_type
from orch.model.jobs import gateway, job, policies, resources, service, task
from orch.model.spec.diffs.tree import EDITED, NONE, ObjectDiff, change_type, field_diffs, in_order, set_diff
from orch.model.values import FrozenMap, json_name
from orch.model.volumes import volume

Pair = tuple[Any, Any]
Match = Callable[[Sequence[Any], Sequence[Any]], list[Pair]]


# --- matching old blocks to new blocks ------------------------------------------------------------------------


def as_set(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
    """Match blocks by equality: a changed block is a deletion and an addition."""
    before, after = set(old), set(new)
    gone = [(block, None) for block in old if block not in after]
    return gone + [(None, block) for block in new if block not in before]


def by(*names: str) -> Match:
    """Match blocks by these fields; of two duplicates, the later block counts."""

    def match(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
        before = {tuple(getattr(one, name) for name in names): one for one in old}
        after = {tuple(getattr(one, name) for name in names): one for one in new}
        return [(before.get(key), after.get(key)) for key in dict.fromkeys([*before, *after])]

    return match


def by_place(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
    """Match blocks by position."""
    count = max(len(old), len(new))
    return [(old[at] if at < len(old) else None, new[at] if at < len(new) else None) for at in range(count)]


def by_likeness(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
    """Match services by score: the same name counts 3, the same port 2, the same position 1; a match needs 3."""
    if len(old) == len(new) == 1:
        return [(old[0], new[0])]
    free = dict(enumerate(new))
    pairs: list[Pair] = []
    for at, before in enumerate(old):
        scores = {place: _likeness(before, one, is_same_place=place == at) for place, one in free.items()}
        best = max(scores, key=lambda place: scores[place], default=-1)
        pairs.append((before, free.pop(best) if scores.get(best, 0) >= 3 else None))
    return pairs + [(None, one) for one in free.values()]


def _likeness(old: Any, new: Any, *, is_same_place: bool) -> int:
    score = 1 if is_same_place else 0
    if old.name == new.name:
        score += 3
    if old.port_label == new.port_label:
        score += 2
    return score


# --- diff rules -----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Part:
    """A part of a block: its field (maybe `one.inside`), its name in the diff, and how lists are matched.

    String lists, free maps and single blocks need no matching.
    """

    field: str
    name: str = ""
    """Only where the diff does not use the field's JSON name."""
    match: Match | None = None
    ignored: frozenset[str] = frozenset()
    """JSON names of the primitive fields to omit from this part's diff."""
    absent: Document | None = None
    """The value that an absent block is compared as."""
    shows_equal: bool = True
    """Whether a contextual diff shows an unchanged string list."""
    shows_absence: bool = False
    """Whether the diff lists the block even if neither job has it, as in Nomad."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "name", self.name or json_name(self.field))


@dataclass(frozen=True, slots=True)
class Rule:
    """How to compare one block type: its parts in order, and which primitive fields are ignored or optional."""

    parts: tuple[Part, ...] = ()
    ignored: frozenset[str] = frozenset()
    optional: frozenset[str] = frozenset()
    shows_nil: bool = False
    shows_equal: bool = True
    """Whether a contextual diff shows unchanged plain fields."""
    joined: bool = False
    """Whether each string list is shown as one string."""


def _ignoring(*fields: str) -> frozenset[str]:
    return frozenset(fields)


_CONSTRAINTS: Final = (Part("constraints", "Constraint", as_set), Part("affinities", "Affinity", as_set))
_OF_THE_SERVER: Final = ("[ID]", "[CreateIndex]", "[ModifyIndex]", "[Namespace]")
_EVERYTHING: Final = Rule()
RULES: Final[Mapping[type[Document], Rule]] = {
    job.Job: Rule(
        (
            Part("datacenters", shows_equal=False),
            *_CONSTRAINTS,
            Part("periodic"),
            Part("parameterized_job"),
            Part("multiregion"),
            Part("ui"),
            Part("orch"),
        ),
        _ignoring("id", "parent_id", "dispatch_idempotency_token", "task_groups", "update", "payload")
        | {name for name, about in job.Job.ABOUT.items() if about.is_bookkeeping},
    ),
    job.JobOptions: Rule((Part("after", shows_equal=False),), joined=True),
    job.TaskOptions: Rule((Part("idle_gpu", "IdleGPU"),)),
    job.PeriodicConfig: Rule((Part("specs", shows_equal=False),)),
    job.ParameterizedJobConfig: Rule((Part("meta_optional"), Part("meta_required"))),
    job.Multiregion: Rule((Part("regions", "Region", by("name")), Part("strategy", absent=job.MultiregionStrategy()))),
    job.MultiregionRegion: Rule((Part("datacenters"),)),
    job.JobUI: Rule((Part("links", "Link", by("label")),)),
    job.TaskGroup: Rule(
        (
            *_CONSTRAINTS,
            Part("restart_policy"),
            Part("migrate"),
            Part("reschedule_policy"),
            Part("ephemeral_disk"),
            Part("consul"),
            Part("update"),
            Part("disconnect"),
            Part("networks", "Network", as_set),
            Part("scaling"),
            Part("services", "Service", by_likeness),
            Part("volumes", "Volume", by("name")),
            Part("orch"),
        ),
        _ignoring("name", "tasks", "shutdown_delay"),
    ),
    policies.UpdateStrategy: Rule(ignored=_ignoring("stagger")),
    policies.DisconnectStrategy: Rule(optional=frozenset({"stop_on_client_after", "replace"}), shows_nil=True),
    policies.ScalingPolicy: Rule(
        (Part("policy"),),
        _ignoring("id", "type", "target", "create_index", "modify_index"),
        shows_equal=False,
    ),
    job.Task: Rule(
        (
            *_CONSTRAINTS,
            Part("config"),
            Part("resources"),
            Part("log_config"),
            Part("dispatch_payload"),
            Part("artifacts", "Artifact", by("relative_dest")),
            Part("services", "Service", by_likeness),
            Part("vault"),
            Part("secrets", "Secret", by("name")),
            Part("consul"),
            Part("templates", "Template", by("dest_path")),
            Part("identity"),
            Part("identities", "Identity", by("name")),
            Part("actions", "Action", by("name")),
            Part("volume_mounts", "VolumeMount", by_place),
            Part("schedule.cron", "Schedule"),
            Part("orch"),
        ),
        _ignoring("name"),
    ),
    task.Secret: Rule((Part("config"),)),
    task.Action: Rule((Part("args"),)),
    task.Template: Rule((Part("change_script"), Part("wait", "Template"))),
    task.WaitConfig: Rule(optional=frozenset({"min", "max"}), shows_nil=True),
    task.ChangeScript: Rule((Part("args"),)),
    volume.VolumeRequest: Rule((Part("mount_options"),)),
    volume.MountOptions: Rule((Part("mount_flags"),)),
    resources.Resources: Rule(
        (Part("devices", "Device", by("name")), Part("networks", "Network", as_set), Part("numa", "NUMA"))
    ),
    resources.NetworkResource: Rule(
        (
            Part("reserved_ports", "Static Port", as_set),
            Part("dynamic_ports", "Dynamic Port", as_set, frozenset({"Value", "IgnoreCollision"})),
            Part("dns"),
            Part("cni.args", "CNIConfig"),
        ),
        _ignoring("mbits", "device", "cidr", "ip"),
    ),
    resources.DNSConfig: Rule(joined=True, shows_equal=False),
    service.Identity: Rule((Part("audience"),)),
    service.Service: Rule(
        (
            Part("canary_tags"),
            Part("tags"),
            Part("checks", "Check", by("name")),
            Part("connect", "ConsulConnect"),
            Part("identity"),
            Part("weights"),
        )
    ),
    service.ServiceCheck: Rule((Part("header"), Part("check_restart"))),
    service.Connect: Rule((Part("sidecar_service"), Part("sidecar_task"), Part("gateway"))),
    service.SidecarService: Rule((Part("proxy", "ConsulProxy"),)),
    service.SidecarProxy: Rule(
        (
            Part("upstreams", "ConsulUpstreams", by("destination_name", "destination_namespace", "datacenter")),
            Part("expose"),
            Part("transparent_proxy", shows_absence=True),
            Part("config"),
        )
    ),
    service.Upstream: Rule((Part("mesh_gateway"), Part("config"))),
    service.ExposeConfig: Rule((Part("paths", match=as_set),)),
    service.TransparentProxy: Rule(
        (
            Part("exclude_inbound_ports"),
            Part("exclude_outbound_ports"),
            Part("exclude_outbound_cidrs", "ExcludeOutboundCIDRs"),
            Part("exclude_uids", "ExcludeUIDs"),
        )
    ),
    service.SidecarTask: Rule(
        (Part("config"), Part("resources"), Part("log_config")),
        shows_equal=False,
    ),
    gateway.Gateway: Rule((Part("proxy"), Part("ingress"), Part("terminating"), Part("mesh"))),
    gateway.GatewayProxy: Rule((Part("config"),)),
    gateway.IngressGateway: Rule((Part("tls"), Part("listeners", "Listener", as_set))),
    gateway.IngressListener: Rule((Part("services", "ConsulIngressService", as_set),)),
    gateway.IngressService: Rule((Part("hosts"),)),
    gateway.TerminatingGateway: Rule((Part("services", "LinkedService", as_set),)),
}


# --- applying the rules ---------------------------------------------------------------------------------------


@cache
def _plain_fields(kind: type[Document]) -> tuple[tuple[str, str], ...]:
    """Fields of a document that hold plain values or string maps: attribute and JSON name."""
    rule = RULES.get(kind, _EVERYTHING)
    taken = rule.ignored | {part.field for part in rule.parts}
    found = []
    for name, info in kind.model_fields.items():
        annotation = info.annotation
        is_optional = get_origin(annotation) in (Union, UnionType)
        if is_optional and name in rule.optional:
            annotation = item_type(kind, name)
        is_map = get_origin(annotation) is FrozenMap and get_args(annotation)[1] is str
        is_joined = rule.joined and get_origin(annotation) is tuple
        if name not in taken and (is_map or is_joined or annotation in (str, int, float, bool)):
            found.append((name, info.alias or name))
    return tuple(found)


def _rule(block: Document | None) -> Rule:
    return _EVERYTHING if block is None else RULES.get(type(block), _EVERYTHING)


def flat(block: Document | None) -> dict[str, str]:
    """A block's primitive values as strings, by JSON name. Map entries are named like `Meta[key]`."""
    if block is None:
        return {}
    result: dict[str, str] = {}
    shows_nil = _rule(block).shows_nil
    values = block.__dict__
    for field, name in _plain_fields(type(block)):
        value = values[field]
        if type(value) is str:
            result[name] = value
        elif isinstance(value, dict):
            result.update((f"{name}[{key}]", text) for key, text in value.items())
        elif isinstance(value, tuple):
            result[name] = ",".join(map(str, value))
        elif value is not None or shows_nil:
            result[name] = as_text(value)
    return result


def as_text(value: Any) -> str:
    """A primitive value as Nomad prints it."""
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    return f"{value:g}" if isinstance(value, float) else str(value)


def flat_free(value: Any, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Every primitive value in free-form JSON with its path, such as `labels[0][x]`."""
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from flat_free(item, f"{prefix}[{key}]" if prefix else str(key))
    elif isinstance(value, tuple | list):
        for at, item in enumerate(value):
            yield from flat_free(item, f"{prefix}[{at}]")
    else:
        yield prefix, as_text(value)


def compare_parts(old: Document | None, new: Document | None, *, contextual: bool) -> tuple[ObjectDiff, ...]:
    """The diffs of a block's nested parts, in the order of its rule."""
    found: list[ObjectDiff] = []
    for part in _rule(new or old).parts:
        before, after = _part_of(old, part), _part_of(new, part)
        if before is after is None and part.shows_absence:
            found.append(ObjectDiff(name=part.name))
        elif before != after or (contextual and part.shows_equal and type(after) is tuple):
            found.extend(_compare_part(part, before, after, contextual))
    if old is not None and new is not None:
        found.extend(_compare_unlisted(old, new))
    return tuple(found)


@cache
def _unlisted_fields(kind: type[Document]) -> tuple[tuple[str, str], ...]:
    """Fields that the table does not mention: attribute and JSON name."""
    rule = RULES.get(kind, _EVERYTHING)
    listed = {*dict(_plain_fields(kind)), *rule.ignored, *(part.field.partition(".")[0] for part in rule.parts)}
    return tuple((name, info.alias or name) for name, info in kind.model_fields.items() if name not in listed)


def _compare_unlisted(old: Document, new: Document) -> Iterator[ObjectDiff]:
    """Changes that Nomad's plan leaves out. No change to a job may be missing from its plan."""
    for field, name in _unlisted_fields(type(new)):
        if getattr(old, field) == getattr(new, field):
            continue
        before, after = (_unlisted_values(name, one.to_short_json().get(name)) for one in (old, new))
        if fields := field_diffs(before, after, contextual=False):
            yield ObjectDiff(type=change_type(before or None, after or None), name=name, fields=fields)


def _unlisted_values(name: str, value: Any) -> dict[str, str]:
    flattened = flat_free(value, "" if isinstance(value, Mapping) else name) if value is not None else ()
    return {key: text for key, text in flattened if not key.endswith(_OF_THE_SERVER)}


def _part_of(block: Any, part: Part) -> Any:
    for name in part.field.split(".") if "." in part.field else (part.field,):
        block = getattr(block, name, None)
    if block is None:
        return part.absent
    return None if type(block) is service.MeshGateway and not block.mode else block


def _compare_part(part: Part, old: Any, new: Any, contextual: bool) -> Sequence[ObjectDiff]:
    sample = new if new is not None else old
    if part.match is not None:
        before = tuple(old.values() if isinstance(old, Mapping) else old or ())
        after = tuple(new.values() if isinstance(new, Mapping) else new or ())
        diffs = [
            compare_block(part.name, *pair, contextual=contextual, ignored=part.ignored)
            for pair in part.match(before, after)
        ]
        return in_order([diff for diff in diffs if diff is not None])
    if isinstance(sample, Mapping):
        diff = _compare_free(part.name, old or None, new or None, contextual)
    elif isinstance(sample, tuple):
        strings = [map(str, one or ()) for one in (old, new)]
        diff = set_diff(part.name, *strings, contextual=contextual)
        if diff is not None and diff.type == NONE and not part.shows_equal:
            return ()
    else:
        diff = compare_block(part.name, old, new, contextual=contextual)
    return () if diff is None else (diff,)


def _compare_free(name: str, old: Any, new: Any, contextual: bool) -> ObjectDiff | None:
    kind = change_type(old, new)
    before, after = dict(flat_free(old or {})), dict(flat_free(new or {}))
    if kind == NONE and before == after:
        return None
    fields = field_diffs(before, after, contextual=contextual)
    return ObjectDiff(type=EDITED if kind == NONE else kind, name=name, fields=fields)


def compare_block(
    name: str,
    old: Document | None,
    new: Document | None,
    *,
    contextual: bool,
    ignored: frozenset[str] = frozenset(),
) -> ObjectDiff | None:
    """The diff of two blocks; None if they are equal."""
    kind = change_type(old, new)
    if kind == NONE:
        return None
    before, after = ({key: text for key, text in flat(one).items() if key not in ignored} for one in (old, new))
    return ObjectDiff(
        type=kind,
        name=name,
        fields=field_diffs(before, after, contextual=contextual and _rule(new or old).shows_equal),
        objects=compare_parts(old, new, contextual=contextual),
    )
