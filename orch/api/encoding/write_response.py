"""Responses to writes that return only their index."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from orch.api.server.routes import ApiResponse


def written(reply: Mapping[str, Any]) -> ApiResponse:
    """An empty response with the write's index in its header."""
    return ApiResponse(headers={"X-Nomad-Index": str(reply["Index"])})
