"""Makes a case from a seed, and shrinks a case that fails."""

from dataclasses import replace
from random import Random
from typing import NamedTuple

from tests.sdk.launch.oracle.case import Case
from tests.sdk.launch.oracle.features import callers, files, git, modules, neighbours, pins, process, worker_ends


class Kind(NamedTuple):
    weight: int
    """Expensive kinds are rare."""
    forms: tuple
    generators: tuple
    is_mixed: bool = True


ANY_FORM = ("script", "script", "script", "function", "array", "map")
MIXED_IN = (
    modules.state, modules.code, process.environment, process.standard_input, process.leftovers, files.uploads,
    files.outputs, files.edits, files.volumes, git.repository,
)  # fmt: skip
"""Any case may have features of these generators besides those of its kind."""
KINDS = {
    "plain": Kind(8, ANY_FORM, (modules.state, modules.code, files.uploads, files.outputs, pins.installs)),
    "modules": Kind(26, ("function", "function", "function", "map"), (modules.state, modules.sharing)),
    "files": Kind(20, ("script", "script", "script", "function"), (files.uploads, files.outputs)),
    "edits": Kind(5, ("script",), (files.edits,)),
    "input": Kind(9, ("script",), (process.standard_input,)),
    "git": Kind(9, ("script",), (git.repository,)),
    "array": Kind(11, ("array",), (files.uploads, files.outputs, process.leftovers)),
    "map": Kind(4, ("map",), (files.uploads, process.leftovers)),
    "reuse": Kind(1, ("map",), (modules.state, process.environment, process.reuse), is_mixed=False),
    "pins": Kind(5, ANY_FORM, (pins.packages,)),
    "poetry": Kind(2, ("script",), (pins.poetry,)),
    "kept": Kind(0, ("function",), (modules.state, modules.sharing, modules.code, process.kept), is_mixed=False),
    "worker ends": Kind(0, ("map", "array"), (worker_ends.ending_worker,), is_mixed=False),
    "neighbours": Kind(0, ("function",), (neighbours.shared_worker,), is_mixed=False),
    "edited code": Kind(0, ("function", "function", "map"), (callers.edited_code,), is_mixed=False),
    "kept state": Kind(0, ("function",), (callers.kept_state,), is_mixed=False),
    "executor": Kind(
        0,
        ("function",),
        (modules.state, modules.sharing, modules.code, callers.executor_after_another_function),
        is_mixed=False,
    ),
    "executor's code": Kind(0, ("function",), (callers.edited_code, callers.executor), is_mixed=False),
    "executor's state": Kind(0, ("function",), (callers.executor_state,), is_mixed=False),
    "executor's neighbours": Kind(0, ("function",), (neighbours.shared_executor,), is_mixed=False),
}
WORKER_END_SEEDS = range(10_031, 1 << 64, 200)
NEIGHBOUR_SEEDS = range(10_011, 1 << 64, 40)
KEPT_SEEDS = range(10_000, 1 << 64, 20)
EDITED_CODE_SEEDS = range(10_003, 1 << 64, 20)
KEPT_STATE_SEEDS = range(10_007, 1 << 64, 20)
EXECUTOR_SEEDS = {
    range(10_013, 1 << 64, 20): "executor",
    range(10_015, 1 << 64, 40): "executor's code",
    range(10_017, 1 << 64, 40): "executor's state",
    range(10_019, 1 << 64, 80): "executor's neighbours",
}
_KINDS_BY_SEED = {
    **EXECUTOR_SEEDS,
    KEPT_SEEDS: "kept",
    EDITED_CODE_SEEDS: "edited code",
    KEPT_STATE_SEEDS: "kept state",
    WORKER_END_SEEDS: "worker ends",
    NEIGHBOUR_SEEDS: "neighbours",
}
"""A weight would change the kinds of the regression seeds, which are all lower."""


def generate(seed):
    random = Random(seed)
    (name,) = random.choices(list(KINDS), [kind.weight for kind in KINDS.values()])
    name = next((kind for seeds, kind in _KINDS_BY_SEED.items() if seed in seeds), name)
    form = random.choice(KINDS[name].forms)
    own = (process.start_and_exit, *KINDS[name].generators)
    features = []
    for generator in dict.fromkeys([process.start_and_exit, *MIXED_IN, *own]):
        stream = Random(f"{seed} {generator.__name__}")  # a change to one generator leaves the others' features alone
        if generator in own or (KINDS[name].is_mixed and stream.random() < 0.15):
            features += generator(stream, form)
    return Case(seed, name, form, [feature for feature in features if feature.is_plain or name != "plain"])


def shrink(case, fails):
    """Leave out ever smaller groups of features, as long as the case fails."""
    size = len(case.features)
    while size > 1:
        size = (size + 1) // 2
        for start in reversed(range(0, len(case.features), size)):
            smaller = replace(case, features=case.features[:start] + case.features[start + size :])
            if fails(smaller):
                case = smaller
    return case
