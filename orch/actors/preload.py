"""Imports what the actors would import at their start, for a process that forks them.

A module that is missing here only slows the start down. No module may start a thread or draw a secret at its import.
"""

from importlib import import_module
from typing import Final

from orch.server.api.http.server import import_routes

MODULES: Final = (
    "supervisor", "entry", "broker", "server", "wiring.log_setup", "wiring.memory", "wiring.node", "wiring.scheduler",
)  # fmt: skip

for _name in MODULES:
    import_module(f"orch.actors.{_name}")
import_routes()
