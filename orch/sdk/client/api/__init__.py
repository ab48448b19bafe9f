"""A function for each route that orch calls, which makes the route's `Request`. Internal; the modules are generated.

A function is named after its method and path: `get_job_summary(job_id)` is `GET /v1/job/{job_id}/summary`.
For another route, write the call and then run `python -m scripts.generate`.
"""

from orch.sdk.client.api.acl import *  # noqa: F403
from orch.sdk.client.api.cluster import *  # noqa: F403
from orch.sdk.client.api.data import *  # noqa: F403
from orch.sdk.client.api.jobs import *  # noqa: F403
from orch.sdk.client.api.nodes import *  # noqa: F403
from orch.sdk.client.api.servers import *  # noqa: F403
