"""`orch.data`. `cluster.py` imports named data only on demand, which spares every run the download code."""

from __future__ import annotations

from typing import Final

from orch.sdk.cluster import current
from orch.sdk.data.named_data import NamedData

data: Final = NamedData(lambda: current().client)
"""The named data of the cluster that the functions of `orch` use."""
