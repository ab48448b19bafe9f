"""go-sockaddr templates in settings, which each host evaluates for itself."""

from __future__ import annotations

import re

from orch.model.errors import UserError


def resolve_address(address: str) -> str:
    """Evaluate a go-sockaddr template such as `{{ GetPrivateIP }}`. Raises: UserError."""
    if "{{" not in address:
        return address
    from orch.model.lang.gotemplate import TemplateError
    from orch.model.lang.gotemplate.functions.addresses import _sockaddr

    def evaluate(match: re.Match[str]) -> str:
        if found := _sockaddr(match[1]):
            return found
        raise UserError(f"the address template {address} matches no address of this host")

    try:
        return re.sub(r"\{\{(.*?)\}\}", evaluate, address)
    except TemplateError as error:
        raise UserError(f"the address template {address} cannot be evaluated: {error}") from None
