"""The schemas of each feature level stay as they were pinned, so that consecutive releases run in one cluster."""

import msgspec
import pytest

from orch.core.state.snapshots.pieces import ROWS
from orch.model.command import CODES
from orch.model.encoding.schemas import records_in
from orch.model.levels import ADDED, FIRST_LEVEL, FORMAT_VERSION
from scripts.level_schema import REQUIRED, read_pin, release_in_progress, sent, sent_at, stored

DROPPED_MESSAGES = {
    "model.scheduling.bundle.EvalBundle.older_deployments",  # 0.6.0 neither sets nor reads it
    "to_node.OPEN_SNAPSHOT",  # its request has another type name, with the same field and an optional ticket
    "to_server.OPEN_TUNNEL",  # a node of 0.6.0 sends it only to a server that lacks OPEN_NODE_TUNNEL
}
"""The messages and fields of the previous release's pin that this release lacks. Each needs a reason why the previous
release neither sends nor needs it. Empty this set when `FORMAT_VERSION` rises."""


def owner(name):
    return name.rpartition(".")[0]


def broken(pinned, now):
    """The facts that changed, and the new fields that an older writer cannot leave out."""
    owners = set(map(owner, pinned))
    changed = [name for name, text in pinned.items() if now.get(name) != text]
    required = [name for name in now.keys() - pinned.keys() if owner(name) in owners and now[name].endswith(REQUIRED)]
    return sorted(changed + required)


def additions(pinned, now):
    """New commands, and new fields of old records. A new record or table is reached only through those."""
    owners = set(map(owner, pinned))
    return {name for name in now.keys() - pinned.keys() if owner(name) in owners and not name.startswith("table ")}


@pytest.mark.parametrize("level", range(FIRST_LEVEL, FORMAT_VERSION + 1))
def test_what_a_level_stores_is_still_read(level):
    assert broken(read_pin(level)["stored"], stored()) == []


def test_a_released_level_gains_nothing_and_keeps_its_messages():
    for level in (FORMAT_VERSION - 1, FORMAT_VERSION):
        pin = read_pin(level)
        assert pin["release"] or not release_in_progress(), "run `python -m scripts.generate` to freeze the level"
        if pin["release"]:
            assert set(broken(sent_at(level), sent())) == DROPPED_MESSAGES
            allowed = ADDED if level < FORMAT_VERSION else set()
            assert additions(pin["stored"], stored()) == allowed, "raise FORMAT_VERSION, and list these in ADDED"


def with_written_defaults(names):
    """The fields of records whose default can be encoded. msgspec omits a default only if it is the same object."""
    records = [kind for kind in records_in((*CODES.values(), *ROWS.values())) if issubclass(kind, msgspec.Struct)]
    fields = {f"{kind.__name__}.{field.name}": field for kind in records for field in msgspec.structs.fields(kind)}
    return {
        name for name in names & fields.keys() if repr(fields[name].default) not in ("None", "False", "0", "''", "()")
    }


def test_an_unset_new_field_is_never_written_for_an_older_server():
    assert not with_written_defaults(ADDED)
    names = {"Namespace.fair_share_weight", "Namespace.meta", "Namespace.description"}
    assert with_written_defaults(names) == names - {"Namespace.description"}


def test_the_comparison_finds_each_kind_of_change():
    pinned = stored()
    assert pinned["Namespace.fair_share_weight"] == "FairShareWeight: float = 1.0"
    assert {"Task.driver", "TaskState.state", "JobRegister", "Entry.term"} <= pinned.keys()
    new = {"Namespace.color": "Color: str", "Paint": "command 199", "Paint.color": f"Color: str{REQUIRED}"}
    now = pinned | new | {"table paints": "tuple[Paint, Ellipsis]"}
    assert (broken(pinned, now), additions(pinned, now)) == ([], {"Namespace.color", "Paint"})
    now |= {"Namespace.size": f"Size: int{REQUIRED}", "Namespace.fair_share_weight": "FairShareWeight: float = 2.0"}
    del now["Task.driver"]
    assert broken(pinned, now) == ["Namespace.fair_share_weight", "Namespace.size", "Task.driver"]
