"""The Python API: submit jobs and follow them, from a program or a notebook.

Functions of `orch` use the cluster that `orch.connect` named last. Without one they use the cluster of the environment
(`ORCH_ADDR`, `NOMAD_ADDR`), of the current context, of the Ray cluster that this program has joined, or on this
machine. Each blocking method has a twin for `async` programs, with the suffix `_async`.
"""

from orch.sdk.cluster import Cluster, connect, job, submit, submit_async
from orch.sdk.handle import JobHandle
from orch.sdk.progress import GOALS, OVER

__all__ = ["GOALS", "OVER", "Cluster", "JobHandle", "connect", "job", "submit", "submit_async"]
