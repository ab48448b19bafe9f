"""A call behaves as it does on the user's machine: a project's program runs in a process of its own."""

import shutil

import pytest

import orch
from orch.model.errors import BadRequest
from orch.sdk.launch.functions import bundle, modules
from tests.sdk.programs import output, write

pytestmark = pytest.mark.slow

FILES = {
    ".gitignore": "*.bin\n_version.py\n",
    "src/shop/__init__.py": "from shop._version import VERSION",
    "src/shop/_version.py": "VERSION = 3",
    "src/shop/prices.txt": "12",
    "src/shop/weights.bin": "ignored",
    "src/shop/lazy.py": "NAME = 'lazy'",
    "src/shop/model.py": """
from pathlib import Path
import orch

SCALE = 1
HERE = None
def locate():
    global HERE
    HERE = Path(__file__).parent
locate()

class Score:
    def __init__(self, value): self.value = value
    def scaled(self): return self.value * SCALE

def square(n): return n * n

@orch.function(cpu=100, memory="300MiB", constraint=[orch.Constraint("${attr.kernel.name}", "!=", "plan9")])
def price(n):
    return Score(n * int((HERE / "prices.txt").read_text())), SCALE, (HERE / "weights.bin").exists()
""",
    "never_imported.py": "NAME = 'never'",
    "seeded.py": "import numpy\nnumpy.random.seed(7)\ndef draw(_): return numpy.random.rand()",
    "main.py": """
import asyncio, dataclasses, enum, functools, json, multiprocessing, os, pickle, sys
from random import random
sys.path.insert(0, "src")
import numpy, orch
from shop import model

remote = orch.function(cpu=100, memory="400MiB")
FACTOR = 1

class Colour(enum.Enum):
    RED = 1

@dataclasses.dataclass
class Point:
    x: int
    def scaled(self): return self.x * FACTOR

@functools.cache
def fibonacci(n): return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

@remote
def double(point): return Point(2 * point.x)

def imports():
    import never_imported, shop
    from shop import lazy
    return lazy.NAME, never_imported.NAME, shop.VERSION

def pickles(point):
    return [pickle.loads(pickle.dumps(one)).scaled() for one in (point, model.Score(2))], fibonacci(30)

def pools(method):
    multiprocessing.set_start_method(method)
    with multiprocessing.Pool(1) as pool:
        return pool.map(model.square, [3]), [one.x for one in pool.map(double, [Point(2)])]

async def sleeps():
    await asyncio.sleep(0)
    return "awaited"

def fails():
    return 1 / 0  # the source line

def main():
    global FACTOR
    import seeded
    model.SCALE = 5
    cases = {
        "imports": imports, "pickles": functools.partial(pickles, Point(4)), "async": sleeps, "fails": fails,
        "fork": functools.partial(pools, "fork"), "spawn": functools.partial(pools, "spawn"),
        "nested": lambda: double.submit(Point(1)).result(60).x, "classes": lambda: (double(Point(1)), Colour.RED),
    }
    runs = [
        remote(lambda case: case()).map(cases.values(), max_parallel=1),
        remote(lambda _: (random(), numpy.random.rand())).map(range(4), max_parallel=1),
        remote(seeded.draw).map(range(3), max_parallel=1),
        model.price.map([2]),
    ]
    values, draws, seeds, [(score, *price)] = [one.results(120, return_errors=True) for one in runs]
    found = dict(zip(cases, values))
    FACTOR = model.SCALE = 10
    point, colour = found["classes"]
    found["classes"] = point == Point(2), colour is Colour.RED, Point(1).scaled(), point.scaled(), score.scaled()
    print(json.dumps({**found, "draws": draws, "seeds": [*seeds, seeded.draw(0)], "price": price}, default=str))

if __name__ == "__main__":
    main()
""",
}


@pytest.fixture(scope="module")
def found(running, tmp_path_factory):
    directory = tmp_path_factory.mktemp("project")
    write(directory, FILES)
    return output(running, directory, "main.py")


def test_lazy_imports_find_own_modules_without_a_working_directory(found):
    assert found["imports"] == ["lazy", "never", 3]


def test_a_decorated_function_of_a_package_reads_its_data_and_the_callers_settings(found):
    assert found["price"] == [5, False]


def test_own_objects_are_pickled_and_sent_to_other_processes(found):
    assert found["pickles"] == [[4, 10], 832040]
    assert found["fork"] == found["spawn"] == [[9], [4]]


def test_reading_a_result_leaves_the_callers_classes_as_they_are(found):
    assert found["classes"] == [True, True, 10, 20, 240]


def test_each_call_has_its_own_numbers_also_if_a_module_sets_a_seed(found):
    assert len({number for pair in found["draws"] for number in pair}) == 8
    *remote, local = found["seeds"]
    assert (remote[0], len(set(remote))) == (local, 3)


def test_a_coroutine_is_awaited_and_errors_are_clear(found):
    assert found["async"] == "awaited"
    assert 'main.py", line' in found["fails"] and "# the source line" in found["fails"]


def test_a_call_submits_a_decorated_function_of_the_main_module(found):
    assert found["nested"] == 2


@pytest.mark.extended
def test_a_module_run_with_m_works_in_a_task_that_has_orch(running, tmp_path):
    shutil.copytree(orch.__path__[0], tmp_path / "site/orch", ignore=shutil.ignore_patterns("__pycache__"))
    work = """
import json, pathlib, pickle, sys, orch

@orch.function(cpu=100, memory="400MiB", working_dir=".", env={"PYTHONPATH": "${NOMAD_TASK_DIR}/code/site"})
def work(_):
    from . import beside
    nested = beside.twice.submit(1).result(60)
    data = pathlib.Path(__file__).parents[1].joinpath("data.txt").read_text()
    return pickle.loads(pickle.dumps(beside.twice))(2), data, hasattr(orch, "__path__"), nested
"""
    main = "from . import work\nimport json\nprint(json.dumps(work.work.map([0, 1], max_parallel=1).results(120)))"
    script = f"{work}\nprint(json.dumps(work.map([0, 1], max_parallel=1).results(120)))"
    beside = "import orch\n@orch.function(memory='100MiB')\ndef twice(n): return 2 * n"
    files = {"__init__": "", "work": work, "__main__": main, "script": script, "beside": beside}
    write(tmp_path, {"data.txt": "data", **{f"tool/{name}.py": text for name, text in files.items()}})
    for module in ("tool", "tool.script"):
        assert output(running, tmp_path, "-m", module) == [[4, "data", True, 2]] * 2


@pytest.mark.extended
def test_torch_has_fresh_entropy_and_spawns_the_workers_of_a_data_loader(running, tmp_path):
    program = """
import json, orch, torch

class Squares(torch.utils.data.Dataset):
    def __len__(self): return 3
    def __getitem__(self, n): return n * n

@orch.function(cpu=100, memory="2GiB")
def work(loads):
    weight = torch.nn.Linear(1, 1).weight.item()
    loader = torch.utils.data.DataLoader(Squares(), num_workers=1, multiprocessing_context="spawn")
    return weight, loads and [int(one) for one in loader]

if __name__ == "__main__":
    print(json.dumps(work.map([False, False, False, True], max_parallel=1).results(280)))
"""
    write(tmp_path, {"main.py": program})
    values = output(running, tmp_path, "main.py")
    assert len({weight for weight, _ in values}) == 4 and values[-1][1] == [0, 1, 4]


def test_a_package_outside_the_directory_travels_and_a_large_package_is_named(tmp_path, monkeypatch, caplog):
    write(tmp_path, {"a/editable_one/__init__.py": "import editable_two", "b/editable_two.py": "", "b/other.py": ""})
    write(tmp_path, {"a/editable_one/table.csv": "x" * 2000, "cwd/empty": ""})
    for name in "ab":
        monkeypatch.syspath_prepend(tmp_path / name)
    monkeypatch.chdir(tmp_path / "cwd")
    monkeypatch.setattr(modules, "LARGE_BYTES", 1000)

    def uses():
        import editable_one

        return editable_one

    entries, paths, *_ = bundle.pickle_calls(uses, [])
    own = {name.removeprefix("lib/own/") for name in entries if name.startswith(("lib/own/", "code/"))}
    assert (own, paths) == ({"editable_one/__init__.py", "editable_one/table.csv", "editable_two.py"}, ["lib/own"])
    assert "table.csv" in caplog.text


def test_a_generator_that_all_calls_would_share_is_rejected():
    import numpy

    generator = numpy.random.default_rng()
    with pytest.raises(BadRequest, match="draw the same numbers"):
        bundle.pickle_calls(lambda: generator.random(), [((), {})] * 2)
