"""A range of cancelled items acts as an outcome for each of its open items would."""

import random

from orch.core.run_data.call_blobs import cancelled_outcomes
from orch.core.watchers.calls import CallQueue
from orch.model.runs.calls import CancelledItems, Exchange, Outcome


def live(_):
    return "live"


def test_ranges_agree_with_single_outcomes():
    draw = random.Random(1)
    for _ in range(100):
        ranged, single = CallQueue(40), CallQueue(40)
        for _ in range(6):
            done = tuple(Outcome(call=call) for call in draw.sample(range(40), 2))
            work = Exchange(worker=draw.choice("ab"), outcomes=done, want=draw.randrange(6))
            wanted = [
                CancelledItems(call=draw.randrange(45), count=draw.randint(1, 5), step=draw.randint(1, 3)) for _ in "12"
            ]
            each = Exchange(outcomes=tuple(outcome for items in wanted for outcome in items.outcomes()))
            for queue in (ranged, single):
                if entry := queue.decide(work, 2, live):
                    queue.apply(entry)
            entry, expected = ranged.decide_cancellation(wanted), single.decide(each, 2, live)
            assert (entry is None) == (expected is None)
            if entry and expected:
                assert cancelled_outcomes(entry.cancelled, 1, 4) == list(expected.outcomes[1:4])
                ranged.apply(entry)
                single.apply(expected)
            assert vars(ranged) == vars(single)
