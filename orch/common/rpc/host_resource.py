"""The custom resource of Ray that pins actors, calls and reservations to a host."""

from typing import Final

HOST_RESOURCE: Final = "orch_host_"
"""With a name, the resource of a raylet that shares its address with other raylets."""
PIN: Final = 0.001
"""The share of a host's resource that pins an actor to the host."""
