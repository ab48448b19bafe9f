"""The option tables of docs/reference/configuration.md from the options that the code declares."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from orch.config.settings.node_options import NODE_OPTIONS
from orch.model.options.option import Option
from orch.model.options.server import FLAGS, OPTIONS

PAGE = Path(__file__).parents[1] / "docs/reference/configuration.md"
START = "## Server options\n"


def _row(option: Option[Any]) -> str:
    has_default = option.default_text and "which is the default" not in option.help
    default = f"`{option.default_text}`" if has_default else ""
    keys = " or ".join(f"`{key}`" for key in option.nomad)
    return f"| `{option.name}` | {default} | {option.help}{keys and f'. In a file also {keys}'} |\n"


def table(options: Mapping[str, Option[Any]]) -> str:
    return "| Option | Default | Meaning |\n|---|---|---|\n" + "".join(_row(options[name]) for name in sorted(options))


def reference() -> str:
    return (
        f"{START}Set one with `-server-option NAME=VALUE`, or in a file as `server {{ NAME = VALUE }}`. "
        "A boolean is `1`, `t` or `true`, or `0`, `f` or `false`, in upper or lower case.\n\n"
        + table({name: option for name, option in OPTIONS.items() if name not in FLAGS})
        + "\n## Node options\nSet one with `-option NAME=VALUE`, or in a file as "
        + '`client { options { "NAME" = "VALUE" } }`.\n\n'
        + table(NODE_OPTIONS)
    )
