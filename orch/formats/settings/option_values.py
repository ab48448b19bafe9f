"""Values of node options that releases up to 0.2.0 stored unchecked, and that are rejected as new input."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from orch.config.files.layers import OPTION, Setting, under
from orch.model.options import integrations, node
from orch.model.options.option import Option


def _count(text: str) -> str:
    return str(max(int(text), 0))


def _percent(text: str) -> str:
    """No usage exceeded NaN, and any usage exceeded a negative limit."""
    return "100" if math.isnan(float(text)) else "0"


_UNCHECKED: Final[Mapping[Option[Any], Callable[[str], str] | None]] = {
    integrations.CONSUL_STAND_IN: None,
    integrations.CONSUL_SSL: None,
    integrations.CONSUL_VERIFY: None,
    integrations.VAULT_SKIP_VERIFY: None,
    node.GC_MAX_AGE: None,
    node.GC_MAX_ALLOCS: _count,
    node.GC_MAX_DISK_MB: _count,
    node.GC_DISK_PERCENT: _percent,
    node.GC_INODE_PERCENT: _percent,
}
"""How those releases read an invalid value. None: as the default."""


def respell(*, into: dict[str, Setting]) -> Iterator[str]:
    """Replace the invalid option values of a stored layer; yields warnings."""
    for name, text in under(into, OPTION).items():
        if (valid := _valid_spelling(name, text)) != text:
            into[OPTION + name] = Setting(value=valid, source=into[OPTION + name].source)
            yield (
                f'the stored value "{text}" of {name} is invalid, and counts as {valid}; '
                f"change it with -option {name}=VALUE"
            )


def _valid_spelling(name: str, text: str) -> str:
    """A valid value with the effect that a stored value had. Any other value is returned unchanged."""
    option = next((option for option in _UNCHECKED if option.name == integrations.plain_name(name)), None)
    if option is None:
        return text
    with suppress(ValueError):
        option.read(text)
        return text
    if convert := _UNCHECKED[option]:
        with suppress(ValueError):
            return convert(text)
    return option.default_text
