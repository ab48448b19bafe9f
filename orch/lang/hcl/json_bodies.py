"""Bodies in JSON syntax, where only the schema distinguishes attributes from blocks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from orch.lang.hcl.diagnostics import Diagnostics, Range
from orch.lang.hcl.schema import BlockRule, BodySchema, Content
from orch.lang.hcl.suggest import did_you_mean
from orch.lang.hcl.tree import Attribute, Block, Body, Bound, Expression, JsonObject, JsonText, Literal, Tuple
from orch.lang.quoting import quoted

_WRONG_TYPE = "Wrong JSON type"
_COMMENT = "//"
"""In a body, a property of this name is a comment."""

Item = tuple[JsonText, Expression]


def read_json_body(body: Body, schema: BodySchema, *, into: Diagnostics, partial: bool) -> Content:
    """The attributes and blocks that the schema names."""
    assert body.json is not None, "only for bodies in JSON syntax"
    rules = {rule.type: rule for rule in schema.blocks}
    names = {rule.name for rule in schema.attributes}
    attributes: dict[str, Attribute] = {}
    blocks: list[Block] = []
    others: list[Item] = []
    for name, value in _properties(body.json, "", into=into):
        if name.text in names:
            earlier = attributes.get(name.text)
            if earlier is None:
                attributes[name.text] = _attribute(name, value, body)
            else:
                detail = f"The attribute {quoted(name.text)} is also set at {earlier.range}. Remove one of them."
                into.error("Repeated attribute", detail, name.range, name.range.to(value.range))
        elif name.text in rules:
            blocks += _blocks(value, rules[name.text], name.range, rules[name.text].labels, (), body, into=into)
        elif name.text != _COMMENT:
            others.append((name, value))
    for rule in schema.attributes:
        if rule.required and rule.name not in attributes:
            detail = f'Add the required attribute "{rule.name}".'
            into.error("Attribute not set", detail, body.missing_range)
    if not partial:
        known = [rule.name for rule in schema.attributes if rule.name not in attributes]
        known += [rule.type for rule in schema.blocks]
        for name, value in others:
            detail = f"Unknown attribute or block {quoted(name.text)} at this place.{did_you_mean(name.text, known)}"
            into.error("Unknown JSON key", detail, name.range, name.range.to(value.range))
    return Content(attributes, tuple(blocks), body.missing_range)


def json_attributes(body: Body, *, into: Diagnostics) -> Mapping[str, Attribute]:
    """Every property as an attribute."""
    if not isinstance(body.json, JsonObject):
        where = body.json.range if body.json is not None else body.range
        into.error(_WRONG_TYPE, "Write this block's attributes as a JSON object.", where)
        return {}
    attributes: dict[str, Attribute] = {}
    for name, value in body.json.items:
        if name.text == _COMMENT:
            continue
        if name.text in attributes:
            detail = (
                f"The attribute {quoted(name.text)} is also set at {attributes[name.text].range}. Remove one of them."
            )
            into.error("Repeated attribute", detail, name.range)
        else:
            attributes[name.text] = _attribute(name, value, body)
    return attributes


def _attribute(name: JsonText, value: Expression, body: Body) -> Attribute:
    expression = Bound(value.range, value, body.iterators) if body.iterators else value
    return Attribute(name.range.to(value.range), name.text, expression, name.range)


def _properties(value: Expression, label: str, *, into: Diagnostics) -> Iterator[Item]:
    """The properties of an object, or of all objects in an array. `label` names them if they are not a body."""
    purpose = f"with the block's {label} as the key" if label else "with the block's attributes and nested blocks"
    if isinstance(value, JsonObject):
        yield from value.items
    elif isinstance(value, Tuple):
        for one in value.items:
            if isinstance(one, JsonObject):
                yield from one.items
            else:
                into.error(_WRONG_TYPE, f"Write an object here, {purpose}.", _start(one))
    elif not _is_null(value):
        detail = f"Write an object, or an array of objects, {purpose}."
        into.error(_WRONG_TYPE, detail, _start(value))


def _blocks(
    value: Expression,
    rule: BlockRule,
    type_range: Range,
    labels_left: tuple[str, ...],
    labels: tuple[JsonText, ...],
    body: Body,
    *,
    into: Diagnostics,
) -> Iterator[Block]:
    """Read one label from each level of nested objects; the innermost value is a body or an array of bodies."""
    if labels_left:
        found = list(_properties(value, labels_left[0], into=into))
        if not found:
            detail = f"This object is empty. Add a key that is the {labels_left[0]} of the {rule.type} block."
            into.error("Block without a label", detail, _start(value))
        for name, inner in found:
            yield from _blocks(inner, rule, type_range, labels_left[1:], (*labels, name), body, into=into)
        return
    if _is_null(value):
        return
    if not isinstance(value, (JsonObject, Tuple)):
        detail = f"Write a {quoted(rule.type)} block as an object, and several such blocks as an array."
        into.error(_WRONG_TYPE, detail, _start(value))
        return
    opening = value.open_range
    strings, ranges = tuple(one.text for one in labels), tuple(one.range for one in labels)
    for one in value.items if isinstance(value, Tuple) else (value,):
        held = Body(one.range, json=one, iterators=body.iterators)
        yield Block(opening, rule.type, strings, held, type_range, ranges, opening, one.range)


def _start(value: Expression) -> Range:
    return value.open_range if isinstance(value, (JsonObject, Tuple)) else value.range


def _is_null(value: Expression) -> bool:
    return isinstance(value, Literal) and value.value.is_null
