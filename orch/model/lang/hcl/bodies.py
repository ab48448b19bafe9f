"""Decodes a body against a schema, and reports attributes and blocks that the schema does not allow."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from orch.model.lang.hcl.diagnostics import Diagnostics
from orch.model.lang.hcl.dynamic import DYNAMIC_BLOCK, expand_block
from orch.model.lang.hcl.json_bodies import json_attributes, read_json_body
from orch.model.lang.hcl.schema import BlockRule, BodySchema, Content
from orch.model.lang.hcl.scope import Scope
from orch.model.lang.hcl.suggest import did_you_mean, near_miss
from orch.model.lang.hcl.tree import Attribute, Block, Body, Bound
from orch.model.lang.hcl.types import Value

__all__ = ["expand_dynamic", "just_attributes", "read_body"]


def read_body(
    body: Body, schema: BodySchema, scope: Scope | None = None, *, into: Diagnostics, partial: bool = False
) -> Content:
    """The attributes and blocks that `schema` names; anything else is an error unless `partial`.

    With a `scope`, `dynamic` blocks are replaced by what they generate.
    """
    if scope is None:
        return _read_static(body, schema, into=into, partial=partial)
    extended = BodySchema(schema.attributes, (*schema.blocks, DYNAMIC_BLOCK))
    content = _read_static(body, extended, into=into, partial=partial)
    if all(block.type != DYNAMIC_BLOCK.type for block in content.blocks):
        return content
    rules = {rule.type: rule for rule in schema.blocks}
    blocks: list[Block] = []
    for block in content.blocks:
        if block.type != DYNAMIC_BLOCK.type:
            blocks.append(block)
        elif (rule := rules.get(block.labels[0])) is not None:
            spec = read_body(block.body, _dynamic_schema(rule), into=into)
            blocks += expand_block(block, spec, rule, scope, body.iterators or {}, into=into)
        elif not partial:
            detail = f'Unknown block "{block.labels[0]}" at this place.'
            into.error("Unknown block", detail, block.label_ranges[0])
    return replace(content, blocks=tuple(blocks))


def expand_dynamic(body: Body, scope: Scope, *, into: Diagnostics) -> Body:
    """The body with this level's `dynamic` blocks expanded, whatever their type.

    Call this function again on the body of each resulting block.
    """
    if all(block.type != DYNAMIC_BLOCK.type for block in body.blocks) and body.iterators is None:
        return body
    blocks: list[Block] = []
    for block in body.blocks:
        if block.type != DYNAMIC_BLOCK.type:
            blocks.append(_inherit(block, body.iterators))
        elif len(block.labels) != 1:
            into.error(
                "Dynamic block without a label",
                'A dynamic block needs the type of its blocks as a label, as in dynamic "port".',
                block.open_range,
            )
        else:
            labels = ("label",) * _count_labels(block.body)
            rule = BlockRule(block.labels[0], labels)
            spec = read_body(block.body, _dynamic_schema(rule), into=into)
            blocks += expand_block(block, spec, rule, scope, body.iterators or {}, into=into)
    attributes = tuple(_bind(one, body.iterators) for one in body.attributes)
    return replace(body, attributes=attributes, blocks=tuple(blocks), iterators=None)


def just_attributes(body: Body, *, into: Diagnostics) -> Mapping[str, Attribute]:
    """Read a body as a free-form map of attributes by name; blocks are an error."""
    if body.json is not None:
        return json_attributes(body, into=into)
    if body.blocks:
        first = body.blocks[0]
        into.error(
            f'Misplaced "{first.type}" block',
            "Only attributes can be set here. Write name = value instead of a block.",
            first.type_range,
        )
    return {one.name: _bind(one, body.iterators) for one in body.attributes}


def _dynamic_schema(rule: BlockRule) -> BodySchema:
    """The schema of the inside of `dynamic "type" { ... }`."""
    labels = {"labels": True} if rule.labels else {}
    return BodySchema.of({"for_each": True, "iterator": False, **labels}, {"content": ()})


def _count_labels(spec: Body) -> int:
    """Without a schema, a dynamic block has as many labels as it declares."""
    labels = spec.attribute("labels")
    items = getattr(labels.expression, "items", ()) if labels is not None else ()
    return len(items)


def _read_static(body: Body, schema: BodySchema, *, into: Diagnostics, partial: bool) -> Content:
    if body.json is not None:
        return read_json_body(body, schema, into=into, partial=partial)
    attributes: dict[str, Attribute] = {}
    given = {one.name: one for one in body.attributes}
    for rule in schema.attributes:
        if rule.name in given:
            attributes[rule.name] = _bind(given.pop(rule.name), body.iterators)
        elif rule.required:
            detail = f'Add the required attribute "{rule.name}".'
            into.error("Attribute not set", detail, body.missing_range)
    rules = {rule.type: rule for rule in schema.blocks} if body.blocks else {}
    blocks: list[Block] = []
    for block in body.blocks:
        found = rules.get(block.type)
        if found is not None:
            if _labels_fit(block, found, into=into):
                blocks.append(_inherit(block, body.iterators))
        elif not partial:
            _reject_block(block, schema, into=into)
    if not partial:
        for attribute in given.values():
            _reject_attribute(attribute, schema, attributes, into=into)
    return Content(attributes, tuple(blocks), body.missing_range)


def _bind(attribute: Attribute, iterators: Mapping[str, Value] | None) -> Attribute:
    """Bind the iterators in scope to an attribute of a generated block."""
    if not iterators:
        return attribute
    inner = attribute.expression
    return replace(attribute, expression=Bound(inner.range, inner, iterators))


def _inherit(block: Block, iterators: Mapping[str, Value] | None) -> Block:
    return replace(block, body=replace(block.body, iterators=iterators)) if iterators else block


def _labels_fit(block: Block, rule: BlockRule, *, into: Diagnostics) -> bool:
    given, wanted = len(block.labels), len(rule.labels)
    if given == wanted:
        return True
    names, head = ", ".join(rule.labels), block.type_range.to(block.open_range)
    if given < wanted:
        detail = f"Too few labels: a {block.type} block takes {wanted} ({names})."
        into.error(f"No {rule.labels[given]} label on {block.type}", detail, block.open_range, head)
    else:
        detail = f"Too many labels: a {block.type} block takes {wanted} ({names})."
        if wanted == 0:
            detail = f"A {block.type} block takes no label. Remove the label."
        into.error(f"Surplus label on {block.type}", detail, block.label_ranges[wanted], head)
    return False


def _reject_attribute(attribute: Attribute, schema: BodySchema, used: Iterable[str], *, into: Diagnostics) -> None:
    name, taken = attribute.name, set(used)
    hint = did_you_mean(name, (rule.name for rule in schema.attributes if rule.name not in taken))
    if not hint and any(rule.type == name for rule in schema.blocks):
        hint = f' "{name}" is a block: write it without the equals sign.'
    detail = f'Unknown attribute "{name}" at this place.{hint}'
    into.error("Unknown attribute", detail, attribute.name_range)


def _reject_block(block: Block, schema: BodySchema, *, into: Diagnostics) -> None:
    name = block.type
    near = near_miss(name, (rule.type for rule in schema.blocks))
    hint = f' Did you mean "{near}"?' if near else ""
    if not hint and any(rule.name == name for rule in schema.attributes):
        hint = f' "{name}" is an attribute: write {name} = value.'
    detail = f'Unknown block "{name}" at this place.{hint}'
    into.error("Unknown block", detail, block.type_range)
