"""One token for the Rays of tests and benchmarks, and the owner's secret for clients outside those Rays' hosts."""

from orch.common.owner import owner_secret

RAY_TOKEN = "t" * 40
OWNER = owner_secret(RAY_TOKEN)
