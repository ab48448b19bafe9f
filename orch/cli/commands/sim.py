"""`orch sim`: deterministic cluster simulation with fault injection."""

from __future__ import annotations

from itertools import count
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure
from orch.task.pasting import shell_word

if TYPE_CHECKING:
    from orch.sim.checkers import Violation
    from orch.sim.hunt import Kind

SHOWN: Final = 60
"""Number of trace lines printed without -verbose."""


@command(
    "[options] [<word>...]",
    option("seed", "Replay this seed and print its trace; minimize the run if it violates an invariant.", -1, "number"),
    option(
        "world",
        "What to simulate: `cluster` (servers, schedulers, nodes and clients), `raft` (servers only), `regions` "
        "or `rundata` (the store of checkpoints).",
        "cluster",
    ),
    option("first", "First seed to run.", 0, "number"),
    option("seconds", "CPU time budget in seconds; with -mutants, the budget for each mutant.", 60, "number"),
    switch("mutants", "Inject each known bug in turn, and report how quickly the simulator finds it."),
    switch("verbose", "Print the whole trace instead of its last lines."),
    option("svg", "Also draw the trace of a replayed seed into this SVG file.", "", "path"),
    takes=(0, 100),
    is_remote=False,
)
def sim(call: Call) -> int:
    """Run the deterministic fault simulator.

    Simulates crashes, network partitions, slow disks and clock skew, one seed after another, until an invariant is
    violated. A seed produces the same run on every machine. Arguments filter the trace to lines that contain them.
    """
    from orch.sim.worlds import WORLDS

    kind = WORLDS.get(call.text("world"))
    if kind is None:
        raise Failure(f"There is no world {call.text('world')!r}: choose one of {', '.join(WORLDS)}")
    if call.on("mutants"):
        return _measure(call, kind)
    if call.number("seed") >= 0:
        return _replay(call, kind)
    from orch.sim.hunt import hunt

    found = hunt(kind, count(call.number("first")), limit_s=call.number("seconds"))
    call.say(f"{found.runs} runs in {found.cpu_s:.0f} s of CPU time")
    if found.seed is None:
        return 0
    call.say(
        f"seed {found.seed}: {found.violation}\nReplay it with: "
        f"orch sim -world {shell_word(kind.name)} -seed {shell_word(found.seed)}"
    )
    return 1


def _replay(call: Call, kind: Kind[Any]) -> int:
    """Print the trace of one run. If the run violates an invariant, minimize it."""
    from orch.sim.hunt import shrink

    options = kind.draw(call.number("seed"))
    call.say(str(options))
    result, violation = _run_traced(call, kind, options)
    if violation is None:
        call.say(str(result))
        return 0
    call.say(call.bold(str(violation)))
    simplest = shrink(kind, options, violation.rule, limit_s=call.number("seconds"))
    if simplest != options:
        call.title("Minimized run")
        call.say(str(simplest))
        _, violation = _run_traced(call, kind, simplest)
        call.say(call.bold(str(violation)))
    call.title("As a regression test")
    call.say(f"{kind.name.upper()}.run({simplest!r}, None)")
    return 1


def _run_traced(call: Call, kind: Kind[Any], options: Any) -> tuple[object, Violation | None]:
    from orch.sim.checkers import Violation
    from orch.sim.story import Story

    story, result, violation = Story(), None, None
    try:
        result = kind.run(options, story)
    except Violation as broken:
        violation = broken
    lines = list(story.about(*call.args))
    hidden = 0 if call.on("verbose") else max(len(lines) - SHOWN, 0)
    if hidden:
        call.say(f"          ({hidden} earlier lines; -verbose shows them)")
    call.say("\n".join(lines[hidden:]))
    if path := call.text("svg"):
        title = f"{kind.name}, seed {options.seed}: {violation or 'no invariant was violated'}"
        Path(path).write_text(story.picture(title, story.lines[-1][0]), encoding="utf-8")
    return result, violation


def _measure(call: Call, kind: Kind[Any]) -> int:
    from orch.sim.hunt import hunt

    missed, times = 0, []
    for mutant in kind.mutants:
        if call.args and not any(word in mutant.name for word in call.args):
            continue
        found = hunt(kind, count(call.number("first")), mutant=mutant, limit_s=call.number("seconds"))
        missed += found.seed is None
        times.append(found.cpu_s)
        result = found.violation[:90] if found.seed is not None else "NOT FOUND"
        call.say(f"{mutant.name:52} {found.runs:5} runs {found.cpu_s:7.1f} s  {result}")
    call.say(f"{len(times) - missed} of {len(times)} injected bugs found, median {median(times or [0]):.1f} s")
    return 1 if missed else 0
