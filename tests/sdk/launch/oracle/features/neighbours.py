"""Calls that share a kept worker or an executor. Each gives its local value, whatever the calls before it do."""

from tests.sdk.launch.oracle.case import Feature

PROGRAM = """
import os, time

MIB = 1 << 20
BEYOND_MEMORY = 160 * MIB  # no worker of 128 MiB can hold it, however few copies orch makes
FAILING = ("raise", "exit", "allocate", "large argument", "large result", "overrun")


class LargeResult:
    def __reduce__(self):
        return bytes, (b"x" * BEYOND_MEMORY,)


def act(action, data):
    if action == "raise":
        raise ValueError
    if action == "exit":
        os._exit(1)
    if action == "allocate":
        return len(b"x" * 400 * MIB)
    if action == "large result":
        return LargeResult()
    time.sleep({"overrun": 600, "slow": 2}.get(action, 0))
    return action, len(data)


def data_for(action):
    return b"x" * {"large argument": BEYOND_MEMORY, "blob": MIB}.get(action, 10)


def local_values(actions):
    return ["failed" if action in FAILING else act(action, data_for(action)) for action in actions], []


def remote_values(actions, settings):
    import orch

    function = orch.function(act, keep_warm="20s", memory="128MiB", **settings)
    calls = [function.submit(action, data_for(action)) for action in actions]
    values = [call.results(600, return_errors=True)[0] for call in calls]
    deadline = time.monotonic() + 60
    while (stored := stored_arguments(calls)) and time.monotonic() < deadline:
        time.sleep(0.1)
    return ["failed" if isinstance(value, orch.RemoteError) else value for value in values], stored


def executor_values(actions, settings):
    if "ORCH_ADDR" not in os.environ:
        return local_values(actions)[0]
    import orch

    with orch.Executor(2, memory="128MiB", **settings) as executor:
        futures = [executor.submit(act, action, data_for(action)) for action in actions]
    return ["failed" if future.exception() else future.result() for future in futures]


def stored_arguments(calls):
    names = (name for call in calls for name in call.client.get("/v1/blobs", job=call.id).data)
    return [name for name in names if "arguments" in name]


def values(actions, settings):
    return remote_values(actions, settings) if "ORCH_ADDR" in os.environ else local_values(actions)
"""
TROUBLES = {
    "a call that raises": (["raise"], {}),
    "a call that exits": (["exit"], {}),
    "a call beyond the memory": (["allocate"], {}),
    "an argument beyond the memory": (["large argument"], {}),
    "a result beyond the memory": (["large result"], {}),
    "a call beyond its timeout": (["overrun"], {"timeout": 2}),
    "a call beyond the time limit": (["overrun"], {"time_limit": "8s"}),
    "calls that together exceed the time limit": (["slow"] * 5, {"time_limit": "8s"}),
}


def shared_worker(random, form):
    """The program prints the calls' values, and the arguments that are still stored afterwards."""
    yield _beside_trouble(random, "values")


def shared_executor(random, form):
    yield _beside_trouble(random, "executor_values")


def _beside_trouble(random, function):
    label = random.choice(list(TROUBLES))
    troubles, settings = TROUBLES[label]
    before = random.choices(["quick", "blob"], k=random.randint(0, 2))
    after = random.choices(["quick", "blob"], k=random.randint(1, 3))
    return Feature(
        f"kept calls beside {label}",
        is_plain=troubles == ["raise"],  # the other troubles cost a process, and the next call says so
        files={"neighbours.py": PROGRAM},
        changes=["import neighbours", f"print(neighbours.{function}({[*before, *troubles, *after]!r}, {settings!r}))"],
    )
