"""Shares a limited resource of an ingress among endpoints, so that one endpoint's flood leaves room for the others.

An endpoint gets at most half, and a namespace three quarters, of what the others leave. Of 100 seats, for example, a
flooded endpoint takes 50. A second flooded endpoint then takes 25, which leaves 25 for a third.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, final

SEATS: Final = 24_000
"""For open and waiting requests. The seats bound the ingress's memory."""
UPLOAD_SEATS: Final = 8
"""What a request takes whose body may fill the buffers."""
_ALL: Final = ""


def seats_for(content_length: int | None, buffer_bytes: int, *, has_body: bool) -> int:
    """How many seats a request takes. A body without a length may have any size."""
    if content_length is None:
        return UPLOAD_SEATS if has_body else 1
    return UPLOAD_SEATS if content_length >= buffer_bytes else 1


@final
class Seats:
    """Counts what each endpoint and namespace holds of one resource, and enforces their shares (stateful)."""

    def __init__(self, total: int) -> None:
        self.total = total
        self._held: Counter[str] = Counter()

    @property
    def taken(self) -> int:
        return self._held[_ALL]

    def take(self, path: str, count: int) -> bool:
        """Take seats for the endpoint with this path, unless its share is used up."""
        free = self.total - self.taken
        endpoint_has_half = self._held[path] >= free
        namespace_has_three_quarters = self._held[_namespace(path)] >= 3 * free
        if endpoint_has_half or namespace_has_three_quarters:
            return False
        self._add(path, count)
        return True

    def release(self, path: str, count: int) -> None:
        self._add(path, -count)

    def _add(self, path: str, count: int) -> None:
        for holder in (_ALL, _namespace(path), path):
            self._held[holder] += count
            if not self._held[holder]:
                del self._held[holder]


def _namespace(path: str) -> str:
    return path.rpartition("/")[0]
