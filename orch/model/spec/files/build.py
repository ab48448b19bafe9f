"""Builds a job's complete JSON from the syntax tree of a job file, following the schema.

Alternative spellings are normalized here: a task directly in a job becomes its own group, the `vault` and `secret`
blocks of a job or group move to its tasks, and `version = "..."` in a constraint becomes an operator and a value.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, Final, Protocol

from orch.model.lang.hcl.bodies import read_body
from orch.model.lang.hcl.diagnostics import Diagnostics, Range
from orch.model.lang.hcl.schema import BodySchema, Content
from orch.model.lang.hcl.scope import Scope
from orch.model.lang.hcl.suggest import near_miss
from orch.model.lang.hcl.tree import Block
from orch.model.spec.files.build_rules import read_rule
from orch.model.spec.files.free_maps import read_free, read_strings
from orch.model.spec.files.places import Placed
from orch.model.spec.files.read_value import read_value
from orch.model.spec.schema import SCHEMA, BlockType, Field

Json = dict[str, Any]

_MIN_TYPO_LENGTH: Final = 5
"""The minimum length of a word for typo detection. Too many shorter words resemble each other."""
_EFFORT: Final = 500
"""The budget that one block costs, since loops can generate millions."""
_EXTRA_BLOCKS: Final[Mapping[str, Mapping[str, tuple[str, ...]]]] = {
    "Job": {"vault": (), "secret": ("name",), "task": ("name",)},
    "TaskGroup": {"vault": (), "secret": ("name",)},
}
"""Blocks that a job file may write in an outer block, although the JSON stores them in an inner block."""


@cache
def _schema(kind: str, *, is_labelled: bool = False) -> BodySchema:
    """What the body of a block of this kind may hold. A task's `scaling` block has a label, and needs no `max`."""
    is_lenient = kind == "ScalingPolicy" and is_labelled
    fields = [one for one in SCHEMA[kind].fields if one.hcl and not one.is_label]
    blocks = {one.hcl: _labels(one) for one in fields if one.is_body}
    if kind == "Task":
        blocks["scaling"] = ("name",)
    return BodySchema.of(
        {one.hcl: one.is_required and not is_lenient for one in fields if one.is_attribute},
        {**blocks, **_EXTRA_BLOCKS.get(kind, {})},
    )


def _labels(field: Field) -> tuple[str, ...]:
    label = SCHEMA[field.item].label if field.is_block else None
    return () if label is None else (label.hcl,)


def build_job(block: Block, scope: Scope, *, into: Diagnostics) -> Placed:
    """The complete JSON of a `job` block; errors are added to `into`."""
    job = _build("Job", block, scope, into=into)
    label, where = block.labels[0], block.label_ranges[0]
    named = {name: label if job[name] is None else job[name] for name in ("ID", "Name")}
    return Placed({**job, **named}, job.range, {"ID": where, "Name": where, **job.fields})


def _build(kind: str, block: Block, scope: Scope, *, into: Diagnostics) -> Placed:
    """Build a block by the table, then apply its type's special cases. Empty once the file exceeds its budget."""
    if not into.spend(_EFFORT, block.range):
        return Placed(dict(SCHEMA[kind].absent), block.range, {})
    if kind in ("Constraint", "Affinity"):
        return read_rule(kind, block, scope, into=into)
    content = read_body(block.body, _schema(kind, is_labelled=bool(block.labels)), scope, into=into)
    built = _by_table(SCHEMA[kind], content, block, scope, into=into)
    adjust = _ADJUST.get(kind)
    return built if adjust is None else adjust(built, content, scope, into=into)


def _by_table(kind: BlockType, content: Content, block: Block, scope: Scope, *, into: Diagnostics) -> Placed:
    """Decode the fields that the schema lists for this block type."""
    values: Json = {**kind.parsed}
    places: dict[str, Range] = {}
    if kind.label is not None and block.labels:
        values[kind.label.json], places[kind.label.json] = block.labels[0], block.label_ranges[0]
    for name, attribute in content.attributes.items():
        field = kind.by_hcl[name]
        values[field.json] = read_value(field, attribute.expression, scope, into=into)
        places[field.json] = attribute.expression.range
        _doubt(field.examples, values[field.json], attribute.expression.range, into=into)
    present = {one.type for one in content.blocks}
    for name, field in kind.by_hcl.items() if present else ():
        blocks = content.blocks_of(name) if name in present and field.is_body else ()
        if blocks and name in content.attributes:
            first = content.attributes[name].range
            detail = f"There is already a {name} block at {first}. Merge the two."
            into.error(f"Repeated {name} block", detail, blocks[0].range)
        elif blocks:
            values[field.json] = _read_blocks(field, blocks, scope, into=into)
            places[field.json] = blocks[0].range
    return Placed(values, block.range, places)


def _doubt(usual: Sequence[str], value: Any, where: Range, *, into: Diagnostics) -> None:
    """Warn about a value that is allowed, but resembles a typo of a known value."""
    if not usual or not isinstance(value, str) or value in usual or len(value) < _MIN_TYPO_LENGTH:
        return
    is_interpolated = "${" in value
    if not is_interpolated and (near := near_miss(value, usual)):
        into.warning("Uncommon word", f'Only a plugin could know "{value}". Did you mean "{near}"?', where)


def _read_blocks(field: Field, blocks: Sequence[Block], scope: Scope, *, into: Diagnostics) -> Any:
    """Decode all blocks with the same name into the value of their field."""
    if field.is_block and field.shape == "list":
        return [_build(field.item, one, scope, into=into) for one in blocks]
    if field.is_block and field.shape == "map":
        return {one.labels[0]: _build(field.item, one, scope, into=into) for one in blocks}
    first = blocks[0]
    for extra in blocks[1:]:
        detail = f"There is already a {field.hcl} block at {first.range}. Merge the two."
        into.error(f"Repeated {field.hcl} block", detail, extra.range)
    if field.is_block:
        return _build(field.item, first, scope, into=into)
    if field.item == "any":
        body = first.body
        places = {part.type: part.range for part in body.blocks} | {part.name: part.range for part in body.attributes}
        return Placed(read_free(body, scope, into=into), first.range, places)
    return read_strings(field, first.body, scope, into=into)


# --- block-specific adjustments that the schema cannot express --------------------------------------------------


def _adjust_job(job: Placed, content: Content, scope: Scope, *, into: Diagnostics) -> Placed:
    """Wrap each task that is directly in the job in a group of the same name."""
    alone = []
    for block in content.blocks_of("task"):
        task = _build("Task", block, scope, into=into)
        group = {**SCHEMA["TaskGroup"].absent, "Name": task["Name"], "Tasks": [task]}
        alone.append(Placed(group, block.range, {}))
    groups = [*alone, *(job["TaskGroups"] or ())]
    share = _shared(content, scope, into=into)
    return job.changed(TaskGroups=[_with_shared(group, *share) for group in groups] or None)


def _adjust_group(group: Placed, content: Content, scope: Scope, *, into: Diagnostics) -> Placed:
    scaling = group["Scaling"]
    if scaling is not None and scaling["Type"] not in ("", "horizontal"):
        detail = (
            f'A group\'s scaling block cannot have the type "{scaling["Type"]}". Use "horizontal", or remove the type.'
        )
        into.error("Wrong scaling type", detail, scaling.fields["Type"])
    elif scaling is not None:
        group = group.changed(Scaling=scaling.changed(Type="horizontal"))
    return _with_shared(group, *_shared(content, scope, into=into))


def _shared(content: Content, scope: Scope, *, into: Diagnostics) -> tuple[Placed | None, list[Placed]]:
    """The `vault` block and the secrets that tasks inherit from their job or group."""
    vaults = content.blocks_of("vault")
    for extra in vaults[1:]:
        detail = f"There is already a vault block at {vaults[0].range}. Merge the two."
        into.error("Repeated vault block", detail, extra.range)
    vault = _build("VaultConfig", vaults[0], scope, into=into) if vaults else None
    return vault, [_build("Secret", one, scope, into=into) for one in content.blocks_of("secret")]


def _with_shared(group: Placed, vault: Placed | None, secrets: list[Placed]) -> Placed:
    """Add `secrets` to every task of the group, and `vault` to each task that has no `vault` block."""
    if not group["Tasks"] or (vault is None and not secrets):
        return group
    return group.changed(
        Tasks=[
            task.changed(Vault=task["Vault"] or vault, Secrets=[*(task["Secrets"] or ()), *secrets] or None)
            for task in group["Tasks"]
        ]
    )


def _adjust_task(task: Placed, content: Content, scope: Scope, *, into: Diagnostics) -> Placed:
    """Set each scaling policy's type from its label. The first unnamed or "default" identity becomes `Identity`."""
    policies, seen = [], dict[str, Range]()
    for block, policy in zip(content.blocks_of("scaling"), task["ScalingPolicies"] or (), strict=True):
        label = block.labels[0].lower()
        kind = _SCALED.get(label, label)
        if label in seen:
            detail = f'There is already a scaling "{label}" block at {seen[label]}. Merge the two.'
            into.error(f'Repeated scaling "{label}" block', detail, block.range)
        if policy["Type"] not in ("", kind):
            detail = f'The type "{policy["Type"]}" does not fit the block\'s label. Use "{kind}", or remove the type.'
            into.error("Wrong scaling type", detail, block.range)
        seen.setdefault(label, block.range)
        policies.append(policy.changed(Type=kind))
    task = task.changed(ScalingPolicies=policies or None)
    own = next((one for one in task["Identities"] or () if one["Name"] in ("", "default")), None)
    if own is None:
        return task
    return task.changed(Identity=own, Identities=[one for one in task["Identities"] if one is not own])


def _adjust_network(network: Placed, content: Content, scope: Scope, *, into: Diagnostics) -> Placed:
    """Split the ports into reserved (static) and dynamic ports.

    The obsolete `reserved_ports` blocks apply only if there is no `port` block, as in Nomad.
    """
    ports = network["DynamicPorts"]
    if not ports:
        return network
    fixed, free = [port for port in ports if port["Value"] > 0], [port for port in ports if port["Value"] <= 0]
    return network.changed(ReservedPorts=fixed or None, DynamicPorts=free or None)


def _adjust_periodic(periodic: Placed, content: Content, scope: Scope, *, into: Diagnostics) -> Placed:
    """Set the spec type to `cron` if the block has an expression."""
    return periodic.changed(SpecType="cron") if periodic["Spec"] is not None or periodic["Specs"] else periodic


class _Adjust(Protocol):
    def __call__(self, built: Placed, content: Content, scope: Scope, /, *, into: Diagnostics) -> Placed: ...


_SCALED: Final = {"cpu": "vertical_cpu", "mem": "vertical_mem"}
_ADJUST: Final[Mapping[str, _Adjust]] = {
    "Job": _adjust_job,
    "TaskGroup": _adjust_group,
    "Task": _adjust_task,
    "NetworkResource": _adjust_network,
    "PeriodicConfig": _adjust_periodic,
}
