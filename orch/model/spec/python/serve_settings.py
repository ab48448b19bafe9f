"""The keywords of `orch.serve` and the flags of `orch serve`, declared as `run_settings.py` declares those of runs."""

from collections.abc import Sequence
from typing import Annotated, TypedDict

from orch.model.spec.python.run_settings import About, Duration, RunSettings


class EndpointSettings(TypedDict, total=False):
    """The settings that only endpoints have."""

    port: Annotated[
        int | None, About("Port that the program listens on. Default: the port in $PORT.", "port port", "integer")
    ]
    check: Annotated[
        str | None,
        About("Path that responds with a status below 400 once the program is ready, such as /health.", "check path"),
    ]
    replicas: Annotated[
        int | str | tuple[int, int] | None,
        About("Number of replicas, or a range such as 0..8. Default: 1.", "replicas range"),
    ]
    concurrency: Annotated[
        int | None,
        About(
            "Open requests for each replica, above which the endpoint grows. Default: 32.", "concurrency n", "integer"
        ),
    ]
    idle_timeout: Annotated[
        Duration | None,
        About("How long a replica stays after the load last needed it. Default: 5m.", "idle-timeout duration"),
    ]
    start_timeout: Annotated[
        Duration | None,
        About(
            "How long a replica may take to become ready, and a request may wait. Default: 30m.",
            "start-timeout duration",
        ),
    ]
    drain_timeout: Annotated[
        Duration | None,
        About("How long a replica that stops may finish its requests. Default: 1h.", "drain-timeout duration"),
    ]
    max_queue: Annotated[
        int | None,
        About("Requests that may wait for a replica, at each ingress. Default: 1000.", "max-queue n", "integer"),
    ]
    max_request_size: Annotated[str | None, About("Largest body of a request. Default: 1GiB.", "max-request-size size")]
    allowed_origins: Annotated[
        Sequence[str],
        About("Origin of a page that may call the endpoint, or * for all.", "allow-origin origin", "texts"),
    ]
    sticky: Annotated[
        bool, About("Send all requests of one token and address to the same replica.", "sticky", "switch")
    ]
    localhost: Annotated[
        bool, About("Give the program the Host localhost, if it rejects other names.", "localhost", "switch")
    ]


class ServeSettings(RunSettings, EndpointSettings, total=False):
    """All settings of an endpoint."""
