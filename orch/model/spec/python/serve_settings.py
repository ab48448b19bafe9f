"""The keywords of `orch.serve` and the flags of `orch serve`, declared as `run_settings.py` declares those of runs."""

from typing import Annotated

from orch.model.jobs.setting import Setting
from orch.model.spec.python.field_settings import EndpointFields
from orch.model.spec.python.run_settings import Duration, RunSettings


class EndpointSettings(EndpointFields, total=False):
    """The settings that only endpoints have."""

    replicas: Annotated[
        int | str | tuple[int, int] | None,
        Setting("Number of replicas, or a range such as 0..8. Default: 1.", "replicas range", in_project="free"),
    ]
    drain_timeout: Annotated[
        Duration | None,
        Setting(
            "How long a replica that stops may finish its requests. Default: 1h.",
            "drain-timeout duration",
            in_project="free",
        ),
    ]


class ServeSettings(RunSettings, EndpointSettings, total=False):
    """All settings of an endpoint."""
