"""What a program does between two calls: it edits or reloads its modules, and sets its globals again."""

from dataclasses import replace

from tests.sdk.launch.oracle.case import Feature

SOURCE = """WEIGHT = {weight}
class Model:
    def run(self, x, shift={weight}):
        return WEIGHT * {formula} + shift
def get():
    return Model().run(3)
"""
FIRST = SOURCE.format(weight=1, formula="abs(x)")
SECOND = SOURCE.format(weight=100, formula="x * x")
EDITS = {
    "edit": ["probe.write({path!r}, {second!r})"],
    "replacement": ["probe.replace({path!r}, {second!r})"],
    "syntax error": ["probe.write({path!r}, 'def def')"],
    "deletion": ["os.remove({path!r})"],
    "rename": ["os.rename({path!r}, {path!r} + '.old')"],
    "reload": ["probe.write({path!r}, {second!r})", "import importlib, {module}", "importlib.reload({module})"],
}


def _edited_module(random, number):
    module = random.choice([f"edited{number}", f"bundle{number}.edited", f"loose{number}.edited"])
    path = module.replace(".", "/") + ".py"
    files = {path: FIRST}
    if module.startswith("bundle"):
        files[f"bundle{number}/__init__.py"] = ""
    access = random.choice(["attribute", "name", "late import"])
    if access == "attribute":
        imports, reading = [f"import {module}"], f"{module}.get()"
    elif access == "name":
        imports, reading = [f"from {module} import get as get{number}"], f"get{number}()"
    else:
        files[f"outer{number}.py"] = f"def get():\n    import {module}\n    return {module}.get()\n"
        imports, reading = [f"import outer{number}"], f"outer{number}.get()"
    edit = random.choice(list(EDITS))
    statements = [line.format(path=path, second=SECOND, module=module) for line in EDITS[edit]]
    # Before a first call, a late import would find the edit locally too.
    is_early = access != "late import" and random.random() < 0.4
    return Feature(
        f"{edit} of a module, used by {access}", is_plain=edit != "reload" and access != "late import", files=files,
        imports=imports, probes={f"module {number}": reading}, edited_by_caller=[path, f"{path}.old"],
        **{"changes" if is_early else "after_first_call": statements},
    )  # fmt: skip


def edited_code(random, form):
    for number in range(random.randint(1, 3)):
        yield _edited_module(random, number)
    if random.random() < 0.5:
        yield Feature("uploaded directory", False, settings={"working_dir": "."})
    if form == "function" and random.random() < 0.5:
        yield Feature("kept worker", settings={"keep_warm": "10m"})


def executor(random, form):
    yield Feature("executor", options={"executor": True})


def executor_after_another_function(random, form):
    """The workers run before the executor has seen the function, or before the program's changes."""
    first = random.choice(["abs", "(lambda item: item)", "prepare", "work"])
    yield Feature(
        f"executor whose first call is of {first}", is_plain=False, imports=["def prepare(item): return item"],
        settings={"keep_warm": "10m"}, options={"executor": True, "first_function": first},
    )  # fmt: skip


def executor_state(random, form):
    """As `kept_state`. The executor stays, whatever the program sets again."""
    for feature in kept_state(random, form):
        yield replace(feature, notices=[], options={"executor": True})


def kept_state(random, form):
    """Each call adds to two lists. The program sets one of them again, or both and the function, as a cell does."""
    prefix = random.choice(["", "notes."])
    lists = "HISTORY = []\nCACHE = []\n"
    probes = {name: f"{prefix}{name}.append(item) or len({prefix}{name})" for name in ("HISTORY", "CACHE")}
    action = random.choice(["nothing", "one global", "one global", "the whole cell"])
    names = {"nothing": [], "one global": ["HISTORY"], "the whole cell": ["HISTORY", "CACHE"]}[action]
    yield Feature(
        f"kept worker with {action} set again in {prefix or 'the script'}", is_plain=action != "the whole cell",
        files={"notes.py": lists} if prefix else {}, imports=["import notes"] if prefix else lists.splitlines(),
        probes=probes, after_first_call=["pass", *(f"{prefix}{name} = []" for name in names)],
        settings={"keep_warm": "10m"}, options={"defines_again": action == "the whole cell"},
        notices=[("starts a new worker",)] if action == "the whole cell" else [],
    )  # fmt: skip
