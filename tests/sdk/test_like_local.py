"""Generated programs give the same values and exceptions through orch as they do locally."""

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from tests.sdk.programs import output, write

pytestmark = pytest.mark.slow

DEFINITIONS = """
import abc, asyncio, collections, dataclasses, enum, functools, multiprocessing, pathlib, pickle, random
import os, sys, orch

OFFSET = 1
RATE = int(os.environ.get("LIKE_LOCAL_RATE", "0"))
EPOCHS = int(sys.argv[-1]) if sys.argv[-1].isdecimal() else 0
with open("layers.txt") as file:
    LAYERS = int(file.read())
del file
TOTAL = RATE * EPOCHS + LAYERS
SEEN = collections.Counter()

class Scaler:
    mean = 0
    def fit(self, value): self.mean = value
SCALER = Scaler()

def see(n): SEEN["sum"] += n
def centre(n, rate=RATE): return n * rate + SCALER.mean + SEEN["sum"]

Pair = collections.namedtuple("Pair", "left right")

class Sign(enum.Enum):
    EVEN = 0
    ODD = 1

class Shape(abc.ABC):
    @abc.abstractmethod
    def area(self): ...

@dataclasses.dataclass(frozen=True)
class Box(Shape):
    side: int
    def area(self): return self.side * 2 + OFFSET

class Refused(Exception): ...

def shift(n): return n + OFFSET
def adder(k): return lambda n: n + k + OFFSET
def picky(n):
    if n % 3 == 0:
        raise Refused(n)
    return n

@functools.lru_cache(maxsize=8)
def steps(n): return 0 if n <= 0 else 1 + steps(n // 2)

@orch.function(cpu=100)
def triple(n): return 3 * n

async def later(n):
    await asyncio.sleep(0)
    return n - 1

def pooled(method, value):
    with multiprocessing.get_context(method).Pool(1) as pool:
        return pool.apply(copy, (value,))
def copy(value): return value

def lazily(n):
    from extras import table
    return n + int(pathlib.Path(table.__file__).with_name("table.txt").read_text())
"""
HOMES = {"__main__": "", "single": "single.", "package.inner": "package.inner."}
"""Each home has all definitions; an expression picks a home for each name."""
STEPS = (
    "{0}shift({1})", "{0}adder(2)({1})", "{0}picky({1})", "{0}steps({1})", "{0}triple({1})", "{0}lazily({1})",
    "{0}Box({1}).area()", "{0}Sign({1} % 2).value", "sum({0}Pair({1}, {0}OFFSET))", "asyncio.run({0}later({1}))",
    "pickle.loads(pickle.dumps({0}Box({1}))).side", "pickle.loads(pickle.dumps({0}shift))({1})",
    "{0}pooled('fork', {0}Box({1})).side", "{0}pooled('spawn', {0}Box({1})).side", "random.Random({1}).randrange(99)",
    "isinstance(box, {0}Shape) + box.area() + {1}", "6 // ({1} % 2)", "{0}centre({1})", "{0}TOTAL + {1}",
    "{0}pooled('spawn', {0}centre)({1})", "{0}SCALER.mean * {0}EPOCHS + {1}",
)  # fmt: skip
CHANGES = ("{0}SCALER.fit({1})", "{0}see({1})", "{0}TOTAL = {1}", "{0}RATE = {1}", "{0}Scaler.mean = {1}")
ENDS = ("{1}", "{0}Box({1})", "[{0}Sign({1} % 2)]", "{{'pair': {0}Pair({1}, box)}}", "({0}Box, {1})")
DRIVER = """
import json, package.inner, single

def local(function, item):
    try:
        return function(item, {box}Box(item))
    except Exception as error:
        return type(error).__name__ + ": " + str(error)

def state(n, box): return [(home.centre(n), home.TOTAL) for home in (single, package.inner)]

def name_of(value):
    return value.traceback.splitlines()[-1].rpartition(".")[2] if isinstance(value, orch.RemoteError) else value

if __name__ == "__main__":
    OFFSET, single.OFFSET, package.inner.OFFSET = {offsets}
    {changes}
    cases = [(function, item) for function in ({functions}, state) for item in {items}]
    run = orch.function(lambda function, item, box: function(item, box), cpu=100, memory="400MiB", reuse={reuse})
    boxes = [{box}Box(item) for _, item in cases]
    values = run.map(*zip(*cases), boxes, max_parallel=2).results(120, return_errors=True)
    OFFSET += 1
    is_unchanged = Box(0).area() == OFFSET
    OFFSET -= 1
    pairs = [(case, name_of(value), local(*case)) for case, value in zip(cases, values)]
    print(json.dumps([is_unchanged, len(pairs), [repr(one) for one in pairs if one[1] != one[2]]]))
"""


@st.composite
def programs(draw):
    homes = st.sampled_from(list(HOMES.values()))
    lines, names = [], []
    for number in range(draw(st.integers(4, 8))):
        expression = "n"
        for step in (*draw(st.lists(st.sampled_from(STEPS), min_size=1, max_size=3)), draw(st.sampled_from(ENDS))):
            expression = step.format(draw(homes), f"({expression})")
        forms = (f"def f{number}(n, box): return {expression}", f"f{number} = lambda n, box: {expression}")
        lines.append(draw(st.sampled_from(forms)))
        names.append(f"f{number}")
    changes = draw(st.lists(st.sampled_from(CHANGES), min_size=1, max_size=6))
    driver = DRIVER.format(
        changes="; ".join(change.format(draw(homes), draw(st.integers(1, 9))) for change in changes),
        box=draw(homes),
        offsets=draw(st.tuples(*[st.integers(1, 3)] * 3)),
        functions=", ".join(names),
        items=draw(st.lists(st.integers(0, 20), min_size=1, max_size=2)),
        reuse=draw(st.booleans()),
    )
    return "\n".join([DEFINITIONS, *lines, driver])


def compare(running, directory, program):
    files = {"main.py": program, "single.py": DEFINITIONS, "package/__init__.py": "", "package/inner.py": DEFINITIONS}
    write(directory, {**files, "extras/table.py": "", "extras/table.txt": "7", "layers.txt": "12"})
    is_unchanged, compared, differences = output(running, directory, "main.py", "30", env={"LIKE_LOCAL_RATE": "5"})
    assert is_unchanged and compared >= 4 and differences == []


@pytest.mark.parametrize("examples", [3, pytest.param(40, marks=pytest.mark.extended)])
def test_generated_programs_agree(running, tmp_path_factory, examples):
    @settings(
        max_examples=examples,
        deadline=None,
        derandomize=True,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(programs())
    def agree(program):
        compare(running, tmp_path_factory.mktemp("program"), program)

    agree()
