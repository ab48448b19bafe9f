"""The source of the client's types, from the server's model."""

from __future__ import annotations

import enum
import inspect
import re
import types
import typing
from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, Final, Literal

import msgspec

from orch.model.document import Document
from orch.server.api.encoding import wire
from scripts.client.views import ALIASES, BLOCK_MODULES, MODULES, MORE, VIEWS, View

SCALARS: Final = ("str", "int", "float", "bool")
FORMS: Final = {wire.rfc3339: "str", wire.time_or_null: "str | None"}
NAMES: Final = {view.model: name for name, view in VIEWS.items() if not view.subset} | ALIASES
IMPORTS: Final = (
    "from typing import Any, NotRequired, TypedDict",
    "from orch.model.responses import blocks",
    "from orch.model.responses.shape import Sent",
)


def is_model(kind: object) -> bool:
    """Whether a type is a document or a record."""
    return isinstance(kind, type) and issubclass(kind, Document | msgspec.Struct)


class Types:
    """Collects the client's types as annotations refer to them."""

    def __init__(self) -> None:
        self.views = dict(VIEWS)

    def annotation(self, kind: Any) -> str:
        """The JSON type of a model's field. An empty list or map is null."""
        origin, inner = typing.get_origin(kind), typing.get_args(kind)
        if origin is Annotated:
            return self.annotation(inner[0])
        if origin in (typing.Union, types.UnionType):
            parts = (part for one in inner for part in re.split(r" \| (?=None$)", self.annotation(one)))
            return " | ".join(dict.fromkeys(parts))
        if origin is Literal:
            return type(inner[0]).__name__
        if origin is not None and issubclass(origin, Mapping):
            return f"dict[str, {self._item(inner[1])}] | None"
        if origin is not None:
            return f"list[{self._item(inner[0])}] | None"
        if is_model(kind):
            return self._name(kind)
        if kind is bytes or (isinstance(kind, type) and issubclass(kind, enum.StrEnum)):
            return "str"
        return "None" if kind is type(None) else str(kind.__name__)

    def _item(self, kind: Any) -> str:
        text = self.annotation(kind)
        return text.removesuffix(" | None") if text.startswith("dict[") else text

    def _name(self, model: type) -> str:
        if model in NAMES:
            return NAMES[model]
        view = self.views.setdefault(model.__name__, View(model, sent="*" * issubclass(model, Document)))
        assert view.model is model, f"{model} and {view.model} have one name: rename either, or give it a view"
        return model.__name__

    def _fields(self, name: str) -> dict[str, str]:
        view = self.views[name]
        model = dict(_model_fields(view.model))
        names = view.fields.split() if view.subset else model
        optional = view.optional.split()
        fields = {}
        for field in dict.fromkeys((*names, *optional, *view.types)):
            form = wire.FORMS.get((view.model, field))
            derived = self.annotation(model[field]) if field in model else ""
            text = view.types.get(field) or FORMS.get(form) or derived
            if field in view.sent.split() or ("*" in view.sent and text in SCALARS and field not in view.types):
                text = f"Sent[{text.removesuffix(' | None')}]"
            fields[field] = f"NotRequired[{text}]" if field in optional else text
        return fields

    def _needed(self, names: Iterable[str], *, into: list[str]) -> None:
        """Add these types, each after the types that it needs."""
        for name in names:
            if name in self.views and name not in into:
                words = re.findall(r"\w+", " ".join(self._fields(name).values()))
                self._needed((word for word in words if word != name), into=into)
                into.append(name)

    def _source(self, name: str, *, is_lazy: bool) -> str:
        view, lines = self.views[name], []
        for field, text in self._fields(name).items():
            outer, inner = re.fullmatch(r"((?:NotRequired\[)?)(.*)", text).groups()
            inner, end = inner[: len(inner) - outer.count("[")], "]" * outer.count("[")
            lazy = re.sub(r"\w+", lambda word: "blocks." * self._is_block(word[0]) + word[0], inner)
            if is_lazy and lazy != inner:
                inner = repr(lazy)
            elif name in re.findall(r"\w+", inner):
                inner = repr(inner)
            lines.append(f"    {field}: {outer}{inner}{end}")
        doc = view.subset or inspect.cleandoc(view.model.__doc__ or "").partition("\n")[0]
        total = "" if name in VIEWS else ", total=False"
        return "\n".join((f"class {name}(TypedDict{total}):", f'    """{doc}"""', "", *lines))

    def _is_block(self, name: str) -> bool:
        return name in self.views and name not in VIEWS

    def modules(self, responses: Iterable[type]) -> dict[str, str]:
        """The source of each module, with the listed types and the types of these responses."""
        every: list[str] = []
        self._needed([*map(self._name, (*MORE, *responses)), *VIEWS], into=every)
        of_blocks: list[str] = []
        self._needed(filter(self._is_block, every), into=of_blocks)
        shared = " ".join(name for name in of_blocks if name in VIEWS)  # so that no block imports a lazy module
        imports, sources, placed = list(IMPORTS), {}, set[str]()
        for module, roots in {"shared": shared, **MODULES, **BLOCK_MODULES}.items():
            needed: list[str] = []
            self._needed(roots.split() or every, into=needed)
            own = [name for name in needed if name not in placed]
            own = [name for name in own if module == "shared" or (name in VIEWS) == (module in MODULES)]
            sources[module] = "\n".join((*imports, *(self._source(name, is_lazy=module in MODULES) for name in own)))
            imports += [f"from orch.model.responses.{module} import {name}" for name in own]
            placed.update(own)
        return sources


def _model_fields(model: Any) -> Iterator[tuple[str, Any]]:
    """The JSON name and the type of each field that the API shows."""
    if issubclass(model, Document):
        yield from ((field.alias or name, field.annotation) for name, field in model.model_fields.items())
        return
    hidden = wire.HIDDEN.get(model, ())
    yield from ((one.encode_name, one.type) for one in msgspec.structs.fields(model) if one.encode_name not in hidden)
