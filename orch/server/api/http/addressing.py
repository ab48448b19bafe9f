"""Finds the object that a path names, whatever characters its ID has and however long the ID is.

Where users choose IDs freely, a percent-encoded slash is part of the ID. An ID that no URL can carry is named by its
digest (`model.path_segments`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from aiohttp import web

from orch.core.state.snapshot import Snapshot
from orch.model.encoding.path_segments import DIGEST, DOT_SEGMENTS, MAX_SEGMENT, digest
from orch.model.values import DEFAULT_NAMESPACE
from orch.server.api.http.router import Place, Router

FREE_IDS: Final = re.compile(r"/v1/(?:(?:[a-z]+/)?job|volume/csi|volume/host|plugin/csi|service)/")
SLASH, DOT = "\ud800", "\ud801"
"""Stand for characters of an ID during routing. Decoding a URL never gives them."""
_RESTORED: Final = str.maketrans({SLASH: "/", DOT: "."})
ALWAYS_FITS: Final = MAX_SEGMENT // 12
"""Percent-encoding takes at most 12 bytes for a character."""


def find_literally[T](router: Router[T], request: web.Request) -> Place[T] | None:
    """The route of a path whose ID has encoded slashes or is a dot segment; None for any other path."""
    url = request.rel_url
    raw = url.raw_path
    if not ("%" in raw or raw.endswith(".")) or not (prefix := FREE_IDS.match(raw)):
        return None
    is_alone = "/" not in raw[prefix.end() :]
    path = "".join(
        "/" + (DOT * len(text) if text in DOT_SEGMENTS and (is_alone or text != sent) else text.replace("/", SLASH))
        for text, sent in zip(url.parts[1:], url.raw_parts[1:], strict=True)
    )
    place = router.find(path) if path != request.path and router.redirect(path) is None else None
    if place is None or request.method not in place.methods:
        return None
    return Place(place.methods, {name: text.translate(_RESTORED) for name, text in place.parts.items()})


def resolved(state: Snapshot, request: web.Request, parts: Mapping[str, str]) -> Mapping[str, str]:
    """The path's parameters, with each digest replaced by the stored ID that has this digest."""
    if DIGEST not in request.path or not FREE_IDS.match(request.path):
        return parts
    namespace = request.query.get("namespace") or DEFAULT_NAMESPACE
    return {
        name: _with_digest(text, _stored_ids(state, name, namespace)) if text.startswith(DIGEST) else text
        for name, text in parts.items()
    }


def _with_digest(text: str, ids: Iterable[str]) -> str:
    known = set(ids)
    odd = (one for one in known if len(one) > ALWAYS_FITS or one in DOT_SEGMENTS)
    return text if text in known else next((one for one in odd if digest(one) == text), text)


def _stored_ids(state: Snapshot, parameter: str, namespace: str) -> Iterable[str]:
    match parameter:
        case "job_id":
            return (job.id for job in state.jobs(namespace))
        case "volume_id":
            return [one.id for one in state.csi_volumes()] + [one.id for one in state.host_volumes()]
        case "service_id":
            return (one.id for one in state.services(namespace))
        case "name":
            return (one.service_name for one in state.services(namespace))
    return ()
