"""Modules and their state: where a value comes from, what holds the value, and how the caller changes it."""

from tests.sdk.launch.oracle.case import CALLS, Feature
from tests.sdk.launch.oracle.features.files import VOLUME

HOLDERS = {  # the definition, the reading expression, and the object that has the attribute
    "global": ("{name} = {value}", "{name}", "{module}"),
    "class attribute": ("class Config:\n    {name} = {value}", "Config.{name}", "{module}.Config"),
    "instance": ("{name} = types.SimpleNamespace({name}={value})", "{name}.{name}", "{module}.{name}"),
    "dictionary": ("{name} = {{'key': {value}}}", "{name}['key']", None),
    "helper's result": ("def load():\n    return {value}\n{name} = load()", "{name}", "{module}"),
    "derived global": ("BASE = {value}\n{name} = [BASE, 1]", "{name}", "{module}"),
}
CHANGES = {
    "assignment": "{owner}.{name} = 777",
    "alias": "alias = {owner}\nalias.{name} = 777",
    "setattr": "setattr({owner}, {name!r}, 777)",
    "helper": "def tune(target):\n    target.{name} = 777\ntune({owner})",
}
MACHINE = ("os.cpu_count()", "os.path.abspath('/data/small')", "os.getuid()", "os.path.expanduser('~')", "sys.platform")


def _source(random, form, number):
    """An expression, and a feature with what the expression reads."""
    key = f"APP_MODE{number}"
    variable = random.choice([
        f"os.environ.get({key!r}, 'debug')",
        f"os.getenv('APP_' + 'mode{number}'.upper(), 'debug')",
        f"dict(os.environ).get({key!r})",
        f"os.path.expandvars('${key}')",
        f"{key!r} in os.environ",
    ])  # fmt: skip
    shards = f"@VOLUME@/shards{number}"
    listing = random.choice([
        f"sorted(glob.glob('{shards}/*.csv'))",
        f"sorted(path.name for path in pathlib.Path('{shards}').glob('*'))",
        f"os.path.exists('{shards}/a.csv')",
        f"[sorted(names) for _, _, names in os.walk('{shards}')]",
        f"open('{shards}/a.csv').read() if os.path.isdir('{shards}') else ''",
    ])  # fmt: skip
    constant = random.choice(["0.5", "'text'", "[1, (2, None)]", "float('nan')", "{'b': 1, 'a': 2}", "range(3)"])
    shell_env = random.choice([{}, {key: "other"}])
    sources = [
        (constant, Feature("constant")),
        (variable, Feature("run's variable", False, settings={"env": {key: "full"}}, shell_env=shell_env)),
        (variable, Feature("secret", False, settings={"secrets": {key: "hidden"}})),
        (listing, Feature("volume", False, settings=VOLUME, volume={f"shards{number}/a.csv": "1"})),
        (f"json.load(open('c{number}.json'))", Feature("caller's file", False, files={f"c{number}.json": "[3]"})),
    ]
    if form in CALLS:
        sources += [
            (variable, Feature("caller's variable", False, shell_env={key: "mine"})),
            ("sys.argv[1:]", Feature("caller's arguments", False, arguments=["--fast"])),
            *[(random.choice(MACHINE), Feature("machine", False))] * 2,
        ]
    return random.choice(sources)


def _variable(random, form, number):
    value, feature = _source(random, form, number)
    name = f"VALUE{number}"
    module = random.choice([f"config{number}", f"package{number}.config", f"spaces{number}.config"])
    holder = random.choice(list(HOLDERS))
    definition, reading, owner = (
        text and text.format(name=name, value=value, module=module) for text in HOLDERS[holder]
    )
    libraries = [one for one in ("glob", "json", "os", "pathlib", "sys", "types") if f"{one}." in definition]
    lines = [*(f"import {library}" for library in libraries), definition, f"def get():\n    return {reading}\n"]
    feature.files[module.replace(".", "/") + ".py"] = "\n".join(lines)
    if module.startswith("package"):
        feature.files[f"package{number}/__init__.py"] = random.choice(["", "from . import config\n"])
    feature.imports += [f"import {module}", f"from {module} import get as get{number}"]
    access = random.choice([f"{module}.get()", f"get{number}()", f"{module}.{reading}"])
    change = random.choice([*CHANGES, *["no change"] * 5])
    if change != "no change":
        statement = CHANGES[change].format(owner=owner, name=name) if owner else f"{module}.{name}.update(key=777)"
        feature.changes.append(statement)
        feature.is_plain = False
    key = f"global {name} ({feature.label}, {change})"
    feature.probes[key] = f"repr({access})"
    # In the other cases the manual promises a side, so a message is not enough.
    if feature.label == "machine" or (feature.changes and feature.settings):
        feature.excuses[key] = (node_side(name),)
    feature.label = f"{holder} from {feature.label}, {change}"
    feature.is_plain |= form not in CALLS
    return feature


def node_side(name):
    """The pattern of a message which says that calls use the node's value of this variable."""
    return rf"node's values? of (?:(?!caller's).)*\.{name}\b"


def state(random, form):
    for number in range(random.randint(1, 4)):
        yield _variable(random, form, number)


def sharing(random, form):
    """Two globals contain one dictionary, which the caller changes or replaces, and a call changes again."""
    holders = (
        ("{{'o': {}}}", "{}['o']"), ("[1, {}]", "{}[1]"), ("types.SimpleNamespace(o={})", "{}.o"), ("{}", "{}"),
        ("{{'a': [{}]}}", "{}['a'][0]"), ("(1, {})", "{}[1]"),
    )  # fmt: skip
    (make_one, one), (make_other, other) = random.choices(holders, k=2)
    first, second = random.sample(["ALPHA", "OMEGA"], 2)
    one, other = one.format(first), other.format(second)
    source = f"import types\n{first} = {make_one.format({'rate': 1})}\n{second} = {make_other.format(one)}\n"
    source += f"def get():\n    {one}['seen'] = True\n    return sorted({other}.items())\n"
    has_tuple = "(1," in make_one + make_other
    changes = [f"sharing.{one}['rate'] = 2"]
    if random.random() < 0.4:  # the caller gives one global an object of its own
        changes = ["import types", f"sharing.{second} = {make_other.format({'rate': random.choice([1, 2])})}"]
    yield Feature(
        f"{one} is {other}", is_plain=form not in CALLS, files={"sharing.py": source}, imports=["import sharing"],
        changes=changes, probes={"shared object": "repr(sharing.get())"},
        excuses={"shared object": ("separate copies", "ALPHA", "OMEGA")} if has_tuple else {},
    )  # fmt: skip


def code(random, form):
    choices = [
        Feature(
            "package data", imports=["import assets"], probes={"package data": "assets.words()"},
            files={
                "assets/words.txt": "words",
                "assets/__init__.py": "import os\nHERE = os.path.dirname(__file__)\n"
                "def words():\n    return open(HERE + '/words.txt').read()\n",
            },
        ),
        Feature(
            "late import", imports=["import early"], probes={"late import": "early.get()"},
            files={"early.py": "def get():\n    import late\n    return late.SIZE\n", "late.py": "SIZE = 4\n"},
        ),
        Feature(
            "computed import", imports=["import importlib"], files={"plugin_a.py": "SIZE = 5\n"},
            probes={"computed import": "importlib.import_module('plugin_' + chr(97)).SIZE"},
        ),
        Feature(
            "submodule that another module imported", imports=["import quoting"], changes=["import urllib.parse"],
            files={"quoting.py": "import urllib\ndef get():\n    return urllib.parse.quote('a b')\n"},
            probes={"submodule": "quoting.get()"},
        ),
        Feature(
            "state that a call changes", imports=["import counter"], probes={"counter": "counter.add(item)"},
            files={"counter.py": "CALLS = []\ndef add(item):\n    CALLS.append(item)\n    return CALLS\n"},
        ),
        Feature(
            "lock and logger", imports=["import guarded"], probes={"lock": "guarded.get()"},
            files={
                "guarded.py": "import logging, threading\nLOCK = threading.Lock()\nLOG = logging.getLogger('app')\n"
                "def get():\n    with LOCK:\n        return LOG.name\n"
            },
        ),
        Feature(
            "seed at import", imports=["import seeded"],
            probes={"seeded": "seeded.get() if not item else 'each later call of a map has its own numbers'"},
            files={"seeded.py": "import random\nrandom.seed(7)\ndef get():\n    return random.random()\n"},
        ),
        Feature(
            "registry", imports=["import registry"], probes={"registry": "registry.MODELS['small']()"},
            files={
                "registry.py": "MODELS = {}\ndef register(model):\n    MODELS[model.__name__] = model\n"
                "    return model\n@register\ndef small():\n    return 6\n"
            },
        ),
    ]  # fmt: skip
    yield from random.sample(choices, random.randint(1, 3))
