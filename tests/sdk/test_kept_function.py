"""A kept function of a script is pickled again after each change that could alter its pickle, and only then."""

import sys
from types import ModuleType

import pytest

import orch
from orch.sdk.kept_worker import kept_workers
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.settings import run_options
from tests.support.cases import cases

SCRIPT = """
import xml
TABLE = bytearray(2_000_000)
import collections, dataclasses, enum
class Field:
    def __get__(self, instance, owner): return self
class Base:
    field = Field()
    __options__ = {}
    SCALE = __version__ = 1
    Point, Kind = collections.namedtuple("Point", "x"), enum.Enum("Kind", "A")
    @property
    def size(self): return 1
@dataclasses.dataclass
class Model(Base):
    layers: list = dataclasses.field(default_factory=list)
    def __call__(self): return lookup(1)
lookup = {}.get
class Shape(__import__('abc').ABC): pass
def helper(scale=1, *, offset=0): return TABLE[0] * scale + isinstance(offset, Shape)
def enclose():
    seen = []
    def forget():
        nonlocal seen
        seen = []
    return lambda: seen, forget
history, forget = enclose()
def work(value): return helper() + Model()() + LATER + xml.sub + history()
"""


@pytest.fixture
def settings():
    return {}


@pytest.fixture
def script(monkeypatch, tmp_path, settings):
    """Runs a cell, calls `work`, and says whether the function was pickled, and whether its fingerprint is new."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").write_text("a")
    monkeypatch.setenv("KEPT_SECRET", "first")
    monkeypatch.setitem(sys.modules, "__main__", main := ModuleType("__main__"))
    monkeypatch.setattr(kept_workers.KeptWorker, "submit", lambda *given: given[-3])
    builds, build = [], bundle.pickle_kept_call
    monkeypatch.setattr(bundle, "pickle_kept_call", lambda *given, **more: builds.append(1) or build(*given, **more))
    main.argument = 1
    exec(SCRIPT, vars(main))
    work = orch.function(main.work, keep_warm=60, cluster=orch.Cluster(orch.Client("http://127.0.0.1:1")), **settings)
    fingerprints = [work.submit(1) for _ in range(2)]

    def run(cell):
        builds.clear()
        exec(cell, vars(main))
        fingerprints.append(work.submit(main.argument))
        return bool(builds), fingerprints[-1] != fingerprints[-2]

    yield run
    sys.modules.pop("xml.sub", None)


@cases(
    "cell, is_pickled, is_new",
    nothing=("pass", False, False),
    another_argument=("argument = [2.5]", False, False),
    a_write_into_a_large_global=("TABLE[-1] = 1", True, True),
    an_equal_global=("TABLE = bytearray(2_000_000)", True, False),
    an_equal_variable_of_a_closure=("forget()", True, False),
    a_write_into_a_closure=("history().append(1)", True, True),
    a_helper=("def helper(): return 2", True, True),
    a_default=("helper.__defaults__ = (2,)", True, True),
    a_keywords_default=("helper.__kwdefaults__['offset'] = 2", True, True),
    a_docstring=("helper.__doc__ = 'new'", True, True),
    a_name=("helper.__name__ = 'new'", True, True),
    an_annotation=("helper.__annotations__['scale'] = str", True, True),
    a_registered_subclass=("Shape.register(int)", True, True),
    a_special_method=("Model.__call__ = lambda self: 2", True, True),
    an_attribute_of_a_base=("Base.SCALE = 2", True, True),
    a_special_attribute=("Base.__version__ = 2", True, True),
    a_write_into_a_special_attribute=("Base.__options__['rate'] = 2", True, True),
    the_code_of_a_method=("Model.__call__.__code__ = (lambda self: 2).__code__", True, True),
    the_code_of_a_property=("Base.size.fget.__code__ = (lambda self: 2).__code__", True, True),
    the_state_of_a_descriptor=("Base.field.default = 2", True, True),
    the_object_of_a_builtin_method=("lookup.__self__[1] = 2", True, True),
    a_missing_global=("LATER = 1", True, True),
    a_missing_module=("__import__('sys').modules['xml.sub'] = type(xml)('xml.sub')", True, True),
    an_argument_of_a_new_class=("argument = type('Other', (), {'__module__': '__main__'})", True, False),
)
def test_a_call_after(script, cell, is_pickled, is_new):
    assert script(cell) == (is_pickled, is_new)


def test_a_method_is_new_although_it_has_the_address_of_a_freed_one(script):
    script("Model.rate = lambda self: 1")
    assert script("del Model.rate; Model.rate = lambda self: 2") == (True, True)


def test_a_module_that_was_missing_is_found_once_it_is_written(script, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    script("def helper():\n    import written_later")
    (tmp_path / "written_later.py").touch()
    assert script("__import__('importlib').invalidate_caches()") == (True, True)


@cases("write", the_first_byte="TABLE[0] = 1", the_last_byte="TABLE[-1] = 1", a_swap="TABLE.reverse()")
def test_each_block_of_a_large_global_is_watched(script, write):
    script("TABLE = bytearray(13 << 20); TABLE[5 << 20] = 1")
    assert script("pass") == (False, False)
    assert script(write) == (True, True)


@pytest.mark.parametrize("settings", [{"working_dir": ".", "secrets": ["KEPT_SECRET"]}])
@cases(
    "cell, is_pickled, is_new",
    nothing=("pass", False, False),
    an_edit=("__import__('pathlib').Path('data').write_text('b')", True, True),
    a_new_file=("__import__('pathlib').Path('more').touch()", True, True),
    a_secret=("__import__('os').environ['KEPT_SECRET'] = 'second'", True, True),
    a_global=("TABLE[-1] = 1", True, True),
)
def test_a_call_with_files_and_secrets_after(script, cell, is_pickled, is_new):
    assert script(cell) == (is_pickled, is_new)


def test_settings_are_checked_only_for_new_code(script, monkeypatch):
    checks, check = [], run_options.check_settings
    monkeypatch.setattr(run_options, "check_settings", lambda *given: checks.append(1) or check(*given))
    script("pass")
    assert not checks


@pytest.mark.parametrize("settings", [{"env": {"RATE": "1"}}])
def test_a_setting_that_is_changed_in_place_gives_a_new_fingerprint(script, settings):
    settings["env"]["RATE"] = "2"
    assert script("pass") == (True, True)
