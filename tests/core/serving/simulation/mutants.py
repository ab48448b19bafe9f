"""Faults that release 0.5.0 had, and mistakes that yielding invites. The simulation must find each."""

from orch.core.serving import control, reasons, trials
from orch.core.serving.autoscale import _Demand
from orch.core.serving.control import Control
from orch.core.serving.dispatch import Dispatcher
from orch.sim.planted import Mutant, always
from tests.core.serving.simulation.parts import Program
from tests.core.serving.simulation.world import ServingSimulation


def _open_port_passes(respond):
    return lambda self, now: (self.is_ready and not self.has_check) or respond(self, now)


MUTANTS = (
    Mutant("an open port passes the check", Program, "response_to_check", _open_port_passes),
    Mutant("a sick replica counts as capacity", _Demand, "lasting_sick", always(0)),
    Mutant("a request outlasts its caller", ServingSimulation, "leave", always(None)),
    Mutant("the old release's drain timeout applies", control, "slow_drains", always([])),
    Mutant("a request does not wake the stable release", trials, "must_wake_stable", always(False)),
    Mutant("a bad release keeps the last GPU", trials, "blocking_replicas", always([])),
    Mutant("no replica yields", Control, "next_search", always(None)),
    Mutant("the backlog counts as load", Dispatcher, "_follow_backlog", always(None)),
    Mutant("the status omits the lack of room", reasons, "lack_of_room", always("")),
    Mutant("a replica yields at once", control, "turn_length", always(0)),
    Mutant(
        "a busy replica yields", control, "spare_replicas", lambda spare: lambda state, job, _: spare(state, job, ())
    ),
)
