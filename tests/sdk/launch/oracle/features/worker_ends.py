"""Items whose worker ends. Each item gives its local result."""

from tests.sdk.launch.oracle.case import Feature


def ending_worker(random, form):
    if form == "map" and random.random() < 0.5:
        yield Feature("reuse", settings={"reuse": True})
    yield Feature(
        "items that together exceed the time limit",
        False,
        settings={"time_limit": "10s"},
        imports=["import time"],
        effects=["time.sleep(3 if 'NOMAD_ALLOC_ID' in os.environ else 0)"],
        options={"items": (0, 1, 2, 3)},
    )
