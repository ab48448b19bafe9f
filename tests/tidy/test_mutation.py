"""The reconcilers have no hidden writes, and the checks for hidden writes do detect them."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any, Final

import pytest

from orch.model.allocs.alloc import Allocation, TaskState
from orch.model.jobs.job import TaskGroup
from orch.model.scheduling.evaluation import DesiredUpdates
from orch.reconcile import changes, counts, group, view
from orch.reconcile.allocs import AllocSet
from tests.support.mutation import (
    allocation_edits,
    dropped_results,
    hidden_outputs,
    mutable_fields,
    returning_nothing,
    unchanged,
)

DIRECTORY: Final = Path(view.__file__).parent
SOURCES: Final = {path.name: path.read_text(encoding="utf-8") for path in sorted(DIRECTORY.glob("*.py"))}
SCHEDULERS: Final = {
    path.relative_to(DIRECTORY.parent).as_posix(): path.read_text(encoding="utf-8")
    for path in (DIRECTORY.parent / "core/scheduling").rglob("*.py")
}
SILENT: Final = frozenset(chain.from_iterable(map(returning_nothing, SOURCES.values())))


# --- the package is clean ----------------------------------------------------------------------------------


@pytest.mark.parametrize("name", SOURCES)
def test_no_function_has_hidden_writes(name: str) -> None:
    assert hidden_outputs(SOURCES[name]) == ()


@pytest.mark.parametrize("name", SOURCES)
def test_no_result_is_dropped(name: str) -> None:
    assert dropped_results(SOURCES[name], SILENT) == ()


@pytest.mark.parametrize(
    "kind",
    [
        view.ClusterReconcileInput,
        view.NodeReconcileInput,
        group.GroupView,
        counts.Outcome,
        counts.SystemOutcome,
        changes.ReconcileResult,
    ],
)
def test_inputs_and_outputs_are_frozen(kind: type) -> None:
    assert mutable_fields(kind) == ()


def test_an_admission_is_built_in_one_place_and_never_amended() -> None:
    sources = {**SOURCES, **SCHEDULERS}
    amending = re.compile(r"replace\(\s*(self\.)?(admission|history)\b")
    assert [name for name, source in sources.items() if amending.search(source)] == []
    assert [name for name, source in SOURCES.items() if re.search(r"(?<!class )\bAdmission\(", source)] == [
        "admission.py"
    ]


def test_no_scheduler_computes_counts() -> None:
    """`counts.py` derives them, so a scheduler has no reason to set a field of `DesiredUpdates`."""
    fields = "|".join(set(DesiredUpdates.__struct_fields__) - {"stop", "canary", "place"})  # other records have those
    setting = re.compile(rf"\b({fields})=|DesiredUpdates\([^)]|desired_updates")
    assert [name for name, source in SCHEDULERS.items() if setting.search(source)] == []


KNOWN_EDITS: Final = {
    # The draft turns a `Stop` of the ledger into the record that the plan stores.
    "draft.py": (
        "note_on_stop(desired_status) stop(alloc_states) stop(client_status) stop(desired_description) "
        "stop(desired_status) stop(followup_eval_id)"
    ),
    # New allocations, which no ledger has.
    "new_allocs.py": "build(deployment_status) build(previous_allocation) build(requeues) build(reschedule_tracker)",
    "gang.py": "as_gang(gang) as_gang(requeues) as_gang(reschedule_tracker)",
    "eval_cache.py": (
        "_attempt_for(deployment_id) _attempt_for(eval_id) _attempt_for(job_id) follow(deployment_id) follow(eval_id) "
        "follow(job_create_index) follow(job_id)"
    ),
    # Whether a reschedule of the ledger has found a node.
    "placing.py": "_give_up(put) _put(note_on_stop)",
    # The victims of a preemption belong to other jobs.
    "preemption/select.py": "_with_borrowers(desired_transition)",
    "preemption/yielding.py": "choose(desired_transition)",
    # Evaluations and nodes.
    "evaluate.py": (
        "_complete(modify_time) _end(deployment_id) _end(modify_time) _follow(create_time) _follow(modify_time)"
    ),
    "explanation/changes.py": "lambda(**)",
}
"""The exceptions. Add none: record the decision in the reconciler's ledger, and copy it into the plan."""


def test_no_scheduler_edits_allocations_around_the_ledger() -> None:
    found = {name.removeprefix("core/scheduling/"): allocation_edits(source) for name, source in SCHEDULERS.items()}
    assert {name: " ".join(edits) for name, edits in found.items() if edits} == KNOWN_EDITS


# --- planted writes that are easy to miss in review --------------------------------------------------------

HIDDEN: Final = {
    "an alias of a parameter is written": """
        def stop(untainted, into):
            working = untainted
            working.pop("a")
    """,
    "a parameter is sorted in place": """
        def follow_up(dues):
            dues.sort(key=lambda due: due.at)
            return dues[0]
    """,
    "an inner function writes later": """
        def plan(allocs):
            found = []
            def later():
                found.append(allocs)
            return later
    """,
    "a dict inside a frozen record is written": """
        def mark(alloc, state):
            alloc.task_states["web"] = state
    """,
    "a default argument remembers": """
        def count(alloc, seen=[]):
            return len([*seen, alloc])
    """,
    "a counter is raised through a pointer of another name": """
        def place(desired, missing):
            desired.place += len(missing)
    """,
    "the caller's set loses members": """
        def stop_surplus(migrate, surplus):
            for alloc in surplus:
                del migrate[alloc.id]
    """,
    "a field of a record is written in a loop": """
        def reschedule_later(migrating, eval_of):
            for alloc in migrating:
                alloc.followup_eval_id = eval_of[alloc.id]
    """,
    "a frozen record is forced": """
        def mark(alloc):
            object.__setattr__(alloc, "client_status", "lost")
    """,
    "a frozen record is forced by msgspec": """
        def mark(alloc):
            msgspec.structs.force_setattr(alloc, "client_status", "lost")
    """,
    "a list parameter grows by +=": """
        def stop(stops, allocs):
            stops += list(allocs)
            return len(stops)
    """,
    "an iterator of ids is used up": """
        def new_eval(ids):
            return Evaluation(id=next(ids))
    """,
    "a comprehension writes": """
        def stop(stops, allocs):
            return [stops.append(alloc) or alloc.id for alloc in allocs]
    """,
    "a table of the module is written": """
        SEEN = {}
        def classify(alloc):
            SEEN[alloc.id] = alloc
            return alloc.client_status
    """,
    "a global is rebound": """
        def classify(alloc):
            global last
            last = alloc
            return alloc.client_status
    """,
    "a cache outlives the call": """
        @functools.lru_cache
        def group_of(job_id):
            return job_id
    """,
    "a heap parameter is pushed onto": """
        def delay(waiting, due):
            heapq.heappush(waiting, due)
    """,
    "the ledger has another name": """
        def stop(allocs, *, changes: Changes) -> None:
            changes.stop(allocs, because="no")
    """,
    "the ledger is positional": """
        def stop(allocs, into: Changes) -> None:
            into.stop(allocs, because="no")
    """,
    "the ledger is positional and optional": """
        def stop(allocs, ledger: Changes | None = None) -> None:
            ledger.stop(allocs, because="no")
    """,
    "the ledger is positional under a quoted, qualified type": """
        def stop(allocs, ledger: "Optional[changes.Changes]") -> None:
            ledger.stop(allocs, because="no")
    """,
    "the ledger is positional and untyped": """
        def stop(allocs, into) -> None:
            into.stop(allocs, because="no")
    """,
    "the ledger is read back": """
        def place(missing, *, into: Changes) -> None:
            if not into.stops:
                into.place(missing)
    """,
    "the ledger is kept": """
        def place(missing, *, into: Changes):
            return Placer(into)
    """,
    "the creator of a ledger reads its insides": """
        def reconcile(allocs):
            changes = Changes()
            if len(changes._stops) < 50:
                stop(allocs, into=changes)
            return changes.freeze()
    """,
    "the creator of a ledger freezes it to decide": """
        def reconcile(allocs):
            changes = Changes()
            if not changes.freeze().stops:
                stop(allocs, into=changes)
            return changes.freeze()
    """,
    "the creator of a ledger writes without into": """
        def reconcile(allocs):
            changes = Changes()
            changes.stop(allocs, because="no")
            return changes.freeze()
    """,
    "the ledger goes to a parameter of another name": """
        def reconcile(kept):
            changes = Changes()
            check_limits(kept, changes)
            return changes.freeze()
    """,
    "the ledger gets a second name": """
        def reconcile(kept):
            changes = Changes()
            log = changes
            return log.freeze()
    """,
    "the ledger is created inside a container": """
        def reconcile(names):
            return {name: Changes() for name in names}
    """,
    "an inner function captures the ledger": """
        def reconcile(allocs):
            changes = Changes()
            visit(allocs, lambda alloc: changes.stop([alloc], because="no"))
            return changes.freeze()
    """,
    "a step keeps a method of the ledger": """
        def stop(allocs, *, into: Changes) -> None:
            visit(allocs, into.stop)
    """,
    "the insides of an argument are read": """
        def is_full(log):
            return len(log._stops) > 50
    """,
    "a dict of a frozen record grows through a second name": """
        def refill(admission):
            holders = admission.holders
            holders |= {"a": None}
            return holders
    """,
    "an unpacked result grows in place": """
        def refill(admission):
            names, rest = split(admission)
            names += ["a"]
            return names
    """,
    "a list of the module grows through a second name": """
        def stop(stopped):
            earlier = STOPPED
            earlier += stopped.ids
    """,
    "a module has a list": """
        STOPPED: list[str] = []
    """,
    "a module has a dict inside a tuple": """
        TABLES = ({}, 1)
    """,
    "a module has a qualified container": """
        SEEN = collections.defaultdict(int)
    """,
    "a module has a counter": """
        NUMBERS = itertools.count()
    """,
    "a module has a ledger": """
        SHARED = Changes()
    """,
    "a class has a set": """
        class Rules:
            seen = set[str]()
    """,
    "a member of a new list is written": """
        def mark(allocs, state):
            ordered = list(allocs)
            ordered[0].task_states["web"] = state
    """,
    "a list of the caller grows inside a new dict": """
        def stop(stops, alloc):
            by_kind = {"stop": stops}
            by_kind["stop"].append(alloc)
    """,
    "a parameter with a fallback is written": """
        def next_due(dues):
            return (dues or []).pop()
    """,
    "one of two parameters is written": """
        def note(lost, failed, alloc):
            (lost if alloc.is_lost else failed)[alloc.id] = alloc
    """,
    "a writing method gets a name": """
        def stop(stops, allocs):
            add = stops.append
            return [add(alloc) for alloc in allocs]
    """,
    "a pattern binds the caller's list to a local name": """
        def stop(by_kind, alloc):
            stops = []
            match by_kind:
                case {"stop": stops}:
                    stops.append(alloc)
    """,
    "an iterator of ids is used up under another name": """
        def new_eval(ids):
            source = iter(ids)
            return Evaluation(id=next(source))
    """,
    "a library writes in an expression": """
        def mark(states, state):
            return operator.setitem(states, "web", state)
    """,
    "a default argument counts": """
        def number(alloc, numbers=itertools.count()):
            return dict(zip([alloc], numbers))
    """,
    "into is not a ledger": """
        def forget(alloc, *, into: dict) -> None:
            into.pop(alloc.id)
    """,
    "an input is passed as the ledger": """
        def reconcile(view) -> None:
            stop(view.allocs, into=view.versions)
    """,
    "the ledger is created through its module": """
        def reconcile(kept):
            log = changes.Changes()
            return check_limits(kept, log), log.freeze()
    """,
    "the ledger's class is imported under another name": """
        from orch.reconcile.changes import Changes as Log
    """,
    "the ledger's class gets a second name": """
        Log = Changes
    """,
    "a record holds the ledger": """
        class Kept(Record):
            log: Changes
    """,
    "the ledger is read and written in one return": """
        def reconcile(allocs):
            changes = Changes()
            return changes.freeze().stops or stop(allocs, into=changes)
    """,
    "the insides of an argument are read by name": """
        def is_full(log):
            return len(vars(log)["_stops"]) > 50
    """,
    "freeze is told how many placements to keep": """
        def reconcile(admission):
            changes = Changes()
            return changes.freeze(place_at_most=placement_limit(admission))
    """,
    "freeze takes a limit": """
        class Changes:
            def freeze(self, *, place_at_most=None):
                return GroupResult(places=tuple(self._places), limit=place_at_most)
    """,
    "freeze drops placements by a stored limit": """
        class Changes:
            def freeze(self):
                return GroupResult(places=tuple(self._places[: self._limit]))
    """,
    "freeze filters": """
        class Changes:
            def freeze(self):
                return GroupResult(stops=tuple(stop for stop in self._stops if stop.because))
    """,
    "freeze leaves the choice to a helper": """
        class Changes:
            def freeze(self):
                return GroupResult(places=self._within_limit())
    """,
    "freeze writes": """
        class Changes:
            def freeze(self):
                self._dropped = self._places
                return GroupResult(dropped=tuple(self._dropped))
    """,
    "a module has a sorted list": """
        ORDER = sorted(STATUSES)
    """,
    "a module has the words of a string": """
        ORDER = "lost failed".split()
    """,
    "a module has a list inside a frozen map": """
        STOPPED = FrozenMap({"web": []})
    """,
    "a module has a list under a condition": """
        STOPPED = [] if EXPLAINS else ()
    """,
    "a module has a cached function": """
        group_of = functools.cache(find_group)
    """,
}

DROPPED: Final = {
    "a step narrows, and nobody takes what is left": """
        def stop_surplus(live, *, into: Changes) -> AllocSet:
            return live
        def reconcile(live, *, into: Changes) -> None:
            stop_surplus(live, into=into)
    """,
    "a value is asked for its successor, which is dropped": """
        class NameIndex:
            def free(self, index: int) -> NameIndex:
                return self
        def stop(names: NameIndex, index: int) -> NameIndex:
            names.free(index)
            return names
    """,
    "an effect hides in a function of a library": """
        def mark(states, state):
            operator.setitem(states, "web", state)
    """,
}


def _code(text: str) -> str:
    lines = text.strip("\n").splitlines()
    return "\n".join(line[8:] for line in lines)


@pytest.mark.parametrize("plant", HIDDEN)
def test_a_hidden_write_is_detected_in_the_source(plant: str) -> None:
    assert hidden_outputs(_code(HIDDEN[plant]))


@pytest.mark.parametrize("plant", DROPPED)
def test_a_dropped_result_is_detected_in_the_source(plant: str) -> None:
    assert dropped_results(_code(DROPPED[plant]))


EDITS: Final = {
    "lose_stopped(stop)": """
        def lose_stopped(bundle, view, *, into: PlanDraft) -> None:
            for alloc in stopped_and_lost(bundle, view, into.now):
                into.stop(alloc, because=descriptions.NODE_DOWN, client_status=LOST)
    """,
    "lose_stopped(Stop)": """
        def lose_stopped(alloc, *, into: PlanDraft) -> None:
            decision = Stop(alloc=alloc, because=descriptions.NODE_DOWN, client_status=LOST)
            into.stop(decision)
    """,
    "write_changes(deployment_status)": """
        def write_changes(result, *, into: PlanDraft) -> None:
            for alloc in result.in_place_updates:
                alloc = replace(alloc, deployment_status=None)
                into.put(alloc)
    """,
    "write_changes(put)": """
        def write_changes(result, *, into: PlanDraft) -> None:
            for alloc in result.in_place_updates:
                into.put(without_health(alloc))
    """,
    "mark(**)": """
        def mark(alloc, **fields):
            return structs.replace(alloc, **fields)
    """,
}


@pytest.mark.parametrize("edit", EDITS)
def test_a_schedulers_edit_is_detected_in_the_source(edit: str) -> None:
    assert allocation_edits(_code(EDITS[edit])) == (edit,)


def test_methods_of_the_ledger_return_nothing() -> None:
    verbs = {name: verb for name, verb in vars(changes.Changes).items() if not name.startswith("_")}
    answering = {name for name, verb in verbs.items() if verb.__annotations__["return"] != "None"}
    assert answering == {"freeze"}


def test_code_without_hidden_writes_passes() -> None:
    source = _code("""
        HELD = frozenset({"paused", "failed"})
        class Kept(Record):
            names: Mapping[str, str] = {}
        def reconcile(live):
            changes = Changes()
            if not live:
                return changes.freeze()
            kept = stop(live, 1, into=changes)
            return kept, changes.freeze()
        def stop(live, surplus, *, into: Changes) -> AllocSet:
            chosen = []
            for alloc in live:
                chosen.append(alloc)
            chosen.sort()
            into.stop(chosen, because="not needed")
            tell(chosen, into=into)
            return live - chosen
        def tell(allocs, *, into: Changes) -> None:
            into.ignore(allocs, because="told")
    """)
    assert hidden_outputs(source) == dropped_results(source) == ()


@dataclass
class Thawed:
    """A record that should have been frozen."""

    name: str = ""


@dataclass(frozen=True)
class Leaky:
    """A frozen record with mutable fields."""

    allocs: list[str]
    by_node: tuple[dict[str, int], ...]
    inner: Thawed | None


def test_each_mutable_part_of_a_type_is_named() -> None:
    assert mutable_fields(Leaky) == (
        "Leaky.allocs: list[str]",
        "Leaky.by_node[]: dict[str, int]",
        "Leaky.inner: Thawed",
    )


@dataclass(frozen=True)
class Decider:
    """A frozen record that passes for a function."""

    def __call__(self) -> None: ...


@dataclass(frozen=True)
class WithCallbacks:
    """A frozen input whose functions can reach the scheduler's draft."""

    decide_updates: Callable[[TaskGroup, AllocSet], AllocSet]
    by_group: Mapping[str, Callable | None]
    disguised: Decider


def test_each_function_in_a_frozen_input_is_named() -> None:
    paths = [found.partition(":")[0] for found in mutable_fields(WithCallbacks)]
    assert paths == ["WithCallbacks.decide_updates", "WithCallbacks.by_group[]", "WithCallbacks.disguised"]


def _pop_through_map(alloc: Allocation) -> None:
    list(map(alloc.task_states.pop, ["web"]))  # type: ignore[attr-defined]  # that is the hidden write


def _bypass_a_frozen_map(alloc: Allocation) -> None:
    dict.__setitem__(alloc.task_states, "web", TaskState(state="dead"))  # type: ignore[index]  # the same


def _reorder(alloc: Allocation) -> None:
    first = alloc.task_states.pop("web")  # type: ignore[attr-defined]  # the same
    alloc.task_states["web"] = first  # type: ignore[index]  # the same


@pytest.mark.parametrize("write", [_pop_through_map, _bypass_a_frozen_map, _reorder])
def test_a_write_that_source_analysis_misses_is_detected_at_run_time(write: Callable[[Any], None]) -> None:
    alloc = Allocation(id="a", task_states={"web": TaskState(state="running"), "log": TaskState()})
    with pytest.raises(AssertionError, match="changed in place"), unchanged([alloc]):
        write(alloc)
