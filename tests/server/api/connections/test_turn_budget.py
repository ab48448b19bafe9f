"""Each key gets a few steps in a turn of the event loop, in the order of their arrival."""

import asyncio
from functools import partial

from orch.server.api.connections.turn_budget import STEPS_IN_A_TURN, TurnBudget


async def test_a_flood_advances_by_a_few_steps_in_a_turn_and_delays_no_other_key():
    budget, done, sizes = TurnBudget(), [], []
    for number in range(2 * STEPS_IN_A_TURN + 1):
        budget.later("flood", partial(done.append, number))
    budget.later("other", partial(done.append, "other"))
    for _ in range(4):
        await asyncio.sleep(0)
        sizes.append(len(done))
    assert sizes == [0, STEPS_IN_A_TURN + 1, 2 * STEPS_IN_A_TURN + 1, 2 * STEPS_IN_A_TURN + 2]
    assert [step for step in done if step != "other"] == list(range(2 * STEPS_IN_A_TURN + 1))


async def test_a_new_step_does_not_overtake_a_waiting_step():
    budget, done = TurnBudget(), []
    budget.later("key", partial(done.append, "earlier"))
    await budget.turn("key")
    assert done == ["earlier"]


async def test_only_the_steps_beyond_the_budget_wait():
    budget, turns = TurnBudget(), []
    for _ in range(2):
        asyncio.get_running_loop().call_soon(turns.append, "next turn")
        for _ in range(STEPS_IN_A_TURN):
            await budget.turn("key")
        assert not turns
        await budget.turn("key")
        assert turns.pop()
        await asyncio.sleep(0)
