"""Which generations stayed at feature levels 4 to 6. `replay.py` maps `generations.kept` to these functions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from orch.model.run_data.generations import (
    Room,
    by_age,
    by_work,
    distinct,
    generation_id,
    good_generations,
    has_failed_again,
    needed,
    origin_of,
    start_of,
    time_of,
    warning_of,
)
from orch.model.run_data.stored import Generation, is_restorable
from orch.model.values import HOUR, MINUTE

_AGES: Final = (10 * MINUTE, HOUR, 24 * HOUR)
_FIRST_FAILURE_AGE: Final = 24 * HOUR
_EARLIER_STARTS: Final = 2
_EARLIER_VERSIONS: Final = 2

type _Selection = Callable[[Sequence[Generation]], list[Generation]]


def kept_at_level_6(in_slot: Sequence[Generation], room: Room) -> list[Generation]:
    """Of the failures, only the first, the last, and those that seemed to have a new save stayed."""
    return _kept(in_slot, room, _fallbacks, (_past, _first_failure))


def lasting_at_level_6(in_slot: Sequence[Generation]) -> list[Generation]:
    """Only what stayed at any limit went into history."""
    return kept_at_level_6(in_slot, Room.LEAST)


def kept_at_level_5(in_slot: Sequence[Generation], room: Room) -> list[Generation]:
    """A run's first failure had no protection."""
    return _kept(in_slot, room, _fallbacks_at_level_5, (_past,))


def kept_at_level_4(in_slot: Sequence[Generation], room: Room) -> list[Generation]:
    """The newest generation stayed, and the last one or two that could be restored."""
    restorable = list(filter(is_restorable, in_slot))
    return [*in_slot[:1], *restorable[: 1 if room is Room.LEAST else 2]]


def lasting_at_level_4(in_slot: Sequence[Generation]) -> list[Generation]:
    """As at level 6, by this level's rule."""
    return kept_at_level_4(in_slot, Room.LEAST)


def _kept(
    in_slot: Sequence[Generation], room: Room, with_some: _Selection, with_plenty: Sequence[_Selection]
) -> list[Generation]:
    if not in_slot:
        return []
    present_version, *earlier_versions = by_work(in_slot)
    staying = needed(present_version)
    if room >= Room.SOME:
        staying += with_some(present_version)
    if room >= Room.PLENTY:
        for select in with_plenty:
            staying += select(present_version)
        for version in earlier_versions[:_EARLIER_VERSIONS]:
            staying += needed(version)
    staying_ids = set(map(generation_id, staying))
    return [generation for generation in in_slot if generation_id(generation) in staying_ids]


def _failures(generations: Sequence[Generation]) -> list[Generation]:
    return [generation for generation in distinct(generations) if origin_of(generation) == "failure"]


def _fallbacks(generations: Sequence[Generation]) -> list[Generation]:
    """A few more good generations; without any, the last two failures with a new save."""
    good = good_generations(generations)
    if not good:
        return [generation for generation in _failures(generations) if not has_failed_again(generation)][:2]
    declared = [generation for generation in good if origin_of(generation) == "declared"]
    with_all_files = [generation for generation in good if not warning_of(generation)]
    return [*good[:2], *declared[:1], *with_all_files[:1], *_last_of_starts(good, generations)[:1]]


def _fallbacks_at_level_5(generations: Sequence[Generation]) -> list[Generation]:
    """Without a good generation, the generations of a running task counted as new saves too."""
    if good_generations(generations):
        return _fallbacks(generations)
    return [generation for generation in distinct(generations) if not has_failed_again(generation)][:2]


def _past(generations: Sequence[Generation]) -> list[Generation]:
    """The last failure, the last good generation and the failure of earlier starts, and a few by their age."""
    good = good_generations(generations)
    failures = _failures(generations)
    staying = failures[:1]
    for last_good in _last_of_starts(good, generations)[:_EARLIER_STARTS]:
        staying.append(last_good)
        staying += [failure for failure in failures if start_of(failure) == start_of(last_good)]
    return staying + by_age(good, _AGES)


def _first_failure(generations: Sequence[Generation]) -> list[Generation]:
    """The oldest failure of the last day."""
    newest_time = time_of(generations[0])
    recent = [failure for failure in _failures(generations) if newest_time - time_of(failure) <= _FIRST_FAILURE_AGE]
    return recent[-1:]


def _last_of_starts(good: Sequence[Generation], generations: Sequence[Generation]) -> list[Generation]:
    """The last good generation of each start before the present start."""
    last: dict[tuple[int, int], Generation] = {}
    for generation in good:
        if start_of(generation) != start_of(generations[0]):
            last.setdefault(start_of(generation), generation)
    return list(last.values())
