"""The service job of an endpoint, whose task is that of a run."""

from __future__ import annotations

import re
from pathlib import Path
from secrets import token_hex
from typing import Any, Final, cast, final

from orch.model.spec.python.day_durations import in_hours
from orch.model.spec.python.run_settings import RunSettings, rejected_by
from orch.model.spec.python.serve_settings import EndpointSettings, ServeSettings
from orch.sdk.launch.settings.run_options import CODE, RunOptions

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}")
_RANGE: Final = re.compile(r"([0-9]{1,9})(?:\.\.([0-9]{1,9}))?")


def replica_range(replicas: object) -> tuple[int, int]:
    """The fewest and the most replicas. Raises: TypeError."""
    text = "..".join(map(str, replicas)) if isinstance(replicas, tuple | list) else str(replicas)
    if found := _RANGE.fullmatch(text):
        least, most = int(found[1]), int(found[2] or found[1])
        if most >= max(least, 1):
            return least, most
    raise TypeError(f"replicas is a number from 1, or a range such as 0..8, not {replicas!r:.40}")


@final
class ServeOptions(RunOptions):
    """Each instance is a new release."""

    def __init__(self, settings: ServeSettings) -> None:
        """Raises: TypeError."""
        for rejected in rejected_by("endpoint"):
            if rejected in settings:
                raise TypeError(f'an endpoint has no setting "{rejected}", which is only for runs')
        if not (isinstance(name := settings.get("name"), str) and NAME.fullmatch(name)):
            raise TypeError(
                "an endpoint needs a name for its URL, such as chat, of up to 64 letters, digits, dashes and "
                f"underscores; got {name!r:.80}"
            )
        self.name = name
        self.release = token_hex(8)
        self.kind = {"endpoint": {"release": self.release}}
        own = EndpointSettings.__annotations__
        self._block: dict[str, Any] = {
            key: value
            for key, value in in_hours(settings, EndpointSettings).items()
            if key in own and value is not None
        }
        self._block["min_replicas"], self._block["max_replicas"] = replica_range(self._block.pop("replicas", 1))
        if isinstance(origins := self._block.get("allowed_origins"), str):
            self._block["allowed_origins"] = [origins]
        self._drain_timeout = self._block.pop("drain_timeout", None)
        others = {key: value for key, value in settings.items() if key not in own}
        super().__init__(cast(RunSettings, {"working_dir": Path.cwd(), **others}), declared=ServeSettings)

    def _job_id(self, program: str) -> str:
        return self.name

    def _kind_of_job(self) -> dict[str, Any]:
        return {"type": "service", "orch": {"endpoint": self._block}}

    def _kind_of_group(self) -> dict[str, Any]:
        return {"shutdown_delay": self._drain_timeout}

    def _kept(self, *, is_single: bool, is_array: bool) -> dict[str, Any]:
        return {name: value for name, value in self._data.fields(CODE, is_array=False).items() if value}
