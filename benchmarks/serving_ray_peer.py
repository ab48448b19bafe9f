"""`serving_program` as a deployment of Ray Serve: `python -m benchmarks.serving_ray_peer PORT TOKEN MIN_REPLICAS`.

Serve's proxy has no authentication, so the replica checks the token. `serving_parts.ray_serve` starts this module on a
host without a route out.
"""

import signal
import sys

import ray
from ray import serve
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from benchmarks.serving_program import BODY, chunks

TO_ZERO = {
    "min_replicas": 0,
    "max_replicas": 1,
    "upscale_delay_s": 0,
    "downscale_delay_s": 1,
    "metrics_interval_s": 0.5,
    "look_back_period_s": 1,
}


class Program:
    def __init__(self, token: str) -> None:
        self._authorization = f"Bearer {token}"

    async def __call__(self, request: Request) -> Response:
        if request.headers.get("Authorization") != self._authorization:
            return Response(status_code=401)
        await request.body()
        if "/stream/" in request.url.path:
            return StreamingResponse(chunks(request.url.path), media_type="text/event-stream")
        return Response(BODY)


def main(port: str, token: str, min_replicas: str) -> None:
    logs = serve.schema.LoggingConfig(enable_access_log=False)
    ray.init(address="local", include_dashboard=False, object_store_memory=100_000_000)
    serve.start(http_options={"host": "0.0.0.0", "port": int(port)}, logging_config=logs)
    scaling = {} if int(min_replicas) else {"autoscaling_config": TO_ZERO}
    serve.run(serve.deployment(Program, max_ongoing_requests=500, logging_config=logs, **scaling).bind(token))
    print("the peer is up", flush=True)
    signal.pause()


if __name__ == "__main__":
    main(*sys.argv[1:])
