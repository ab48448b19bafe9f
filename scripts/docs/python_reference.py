"""The Python reference: the signatures of the public names as the source writes them, and the settings of a run."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from typing import Any, Final, get_overloads

import orch
from orch.model.spec.python import field_settings, run_settings, serve_settings
from orch.sdk.client.base import Caller
from orch.sdk.function.functions import Function
from orch.task.calls.standin import LocalFunction

WIDTH: Final = 100
WITH_METHODS: Final = ("Client", "Cluster", "EndpointHandle", "Job", "JobHandle")


class _Source(str):
    """Source text, which `inspect` shows without quotes."""

    def __repr__(self) -> str:
        return str(self)


def _annotation(hint: Any) -> Any:
    text = getattr(hint, "__forward_arg__", hint)
    return _Source(text) if isinstance(text, str) else hint


def _signature(name: str, thing: Any) -> str:
    try:
        signature = inspect.signature(Caller if thing is orch.Client else thing)  # `Client` passes its arguments on
    except ValueError:
        return name
    parameters = []
    for parameter in signature.parameters.values():
        if parameter.name != "self" and not parameter.name.startswith("_"):
            default = _Source("...") if len(repr(parameter.default)) > WIDTH else parameter.default
            parameters.append(parameter.replace(annotation=_annotation(parameter.annotation), default=default))
    returned = signature.empty if inspect.isclass(thing) else _annotation(signature.return_annotation)
    prefix = "async " if inspect.iscoroutinefunction(thing) else ""
    text = f"{prefix}{name}{inspect.Signature(parameters, return_annotation=returned)}"
    for parameter in parameters:  # a line breaks only between parameters
        text = text.replace(str(parameter), str(parameter).replace(" ", "\0"), 1)
    return textwrap.fill(text.replace(" -> ", "\0->\0"), WIDTH, subsequent_indent="    ").replace("\0", " ")


def _entry(name: str, thing: Any, level: str) -> str:
    text = inspect.cleandoc(thing.__doc__ or "").replace("Raises:", "\nRaises:")
    overloads = get_overloads(thing) if inspect.isfunction(thing) else []
    # An overload for one type of `self` would look like the general overload.
    forms = [form for form in overloads if "self" not in form.__annotations__] or [thing]
    signatures = "\n".join(_signature(name, form) for form in forms)
    return f"{level} {name}\n```python\n{signatures}\n```\n{text}\n"


def _methods(owner: type, shown_as: str = "") -> Iterator[str]:
    for name, method in inspect.getmembers(owner, inspect.isfunction):
        is_internal = name in vars(Caller) or method is vars(LocalFunction).get(name)
        if not is_internal and not name.startswith("_") and method.__doc__:
            yield _entry(f"{shown_as or owner.__name__}.{name}", method, "###")


def _setting_rows(group: type) -> Iterator[str]:
    """A row for each described setting that the class itself declares."""
    described = run_settings.described(group)
    for node in ast.walk(ast.parse(inspect.getsource(group))):
        match node:
            case ast.AnnAssign(ast.Name(name), ast.Subscript(slice=ast.Tuple([hint, _]))) if name in described:
                about = described[name]
                types = ast.unparse(hint).strip("'").removesuffix(" | None")
                types = types.replace("str | timedelta | Literal[0]", "Duration").replace(" | ", " or ")
                flag = f"`-{about.flag.split()[0]}`" if about.flag else ""
                yield f"| `{name}` | `{types}` | {flag} | {about.help} |\n"


def _settings() -> Iterator[str]:
    yield (
        "## Run settings\nThe keywords of `orch.function`, `Function.options`, `orch.run_script` and "
        '`orch.run_command`, with their flags of `orch run`.\nA `Duration` is a string such as `"1h30m"` or a '
        "`timedelta`, and `Paths` is a list of strings or `Path`s.\n"
    )
    sections = {
        "Code, data and environment": [run_settings.OwnSettings],
        "Only for scripts and commands": [run_settings.ArraySettings],
        "Only for functions": [run_settings.FunctionSettings, run_settings.CallSettings],
        "Only for endpoints": [serve_settings.EndpointSettings, field_settings.EndpointFields],
        "The job": [field_settings.JobFields],
        "Each worker or node": [run_settings.TaskSettings, field_settings.TaskFields],
    }
    for title, groups in sections.items():
        rows = "".join(row for group in groups for row in _setting_rows(group))
        yield f"### {title}\n| Setting | Type | Flag | Meaning |\n|---|---|---|---|\n{rows}"
    yield "A run also takes the other [fields of a task](job.md#task), such as `constraint`.\n"


def render() -> str:
    parts = ["# Python reference\n\nGenerated from the package. [Python functions](../python.md) is the guide.\n"]
    for name in orch.__all__:
        thing = getattr(orch, name)
        if thing is orch.data:
            parts += [f"## orch.data\n{inspect.getdoc(thing)}\n", *_methods(type(thing), "orch.data")]
            continue
        parts.append(_entry(f"orch.{name}", thing, "##"))
        if name in WITH_METHODS:
            parts += _methods(thing)
        elif thing is orch.function:
            parts += _methods(Function)
    return "\n".join([*parts, *_settings()])
