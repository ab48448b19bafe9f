"""Suggests names for a mistyped name of data. The client does that, because the search grows with the names."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from orch.model.errors import OrchError, UserError
from orch.model.run_data.data_refs import LIST_ADVICE, DataRef
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client

NEAREST: Final = 3


@contextmanager
def suggesting_names(client: Client, ref: DataRef, namespace: str | None = None) -> Iterator[None]:
    """Enclose a request for `ref`, whose error for an unknown name then has the nearest names."""
    try:
        yield
    except UserError as error:
        if LIST_ADVICE in str(error) and (nearest := _nearest(client, ref, namespace)):
            advice = "the nearest names are" if len(nearest) > 1 else "the nearest name is"
            error.args = (str(error).replace(LIST_ADVICE, f"{advice} {', '.join(nearest)}"),)
        raise


def _nearest(client: Client, ref: DataRef, namespace: str | None) -> list[str]:
    from difflib import get_close_matches  # only needed for errors

    refs: dict[str, list[str]] = {}
    with suppress(OrchError):
        for name in api.get_data(namespace=namespace or client.namespace or None).send(client):
            refs.setdefault(DataRef.parse(name["Ref"]).name, []).append(name["Ref"])
    return [text for close in get_close_matches(ref.name, refs, NEAREST) for text in sorted(refs[close])][:NEAREST]
