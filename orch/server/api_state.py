"""What a server's HTTP API keeps between requests, and across restarts of its listener."""

from __future__ import annotations

from typing import Any, final


@final
class ApiState:
    """One instance of each class that the API asks for. The API is a higher layer, so a server cannot name them."""

    def __init__(self) -> None:
        self._instances: dict[type, Any] = {}

    def __contains__(self, kind: type) -> bool:
        return kind in self._instances

    def of[T](self, kind: type[T]) -> T:
        """The server's instance, which the first call makes."""
        if kind not in self._instances:
            self._instances[kind] = kind()
        instance: T = self._instances[kind]
        return instance
