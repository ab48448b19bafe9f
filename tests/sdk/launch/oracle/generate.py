"""Makes a case from a seed, and shrinks a case that fails."""

from dataclasses import replace
from random import Random
from typing import NamedTuple

from tests.sdk.launch.oracle.case import Case
from tests.sdk.launch.oracle.features import files, git, modules, neighbours, pins, process, worker_ends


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
}
WORKER_END_SEEDS = range(10_031, 1 << 64, 200)
NEIGHBOUR_SEEDS = range(10_011, 1 << 64, 40)
KEPT_SEEDS = range(10_000, 1 << 64, 20)
"""A weight would change the kinds of the regression seeds, which are all lower."""


def generate(seed):
    random = Random(seed)
    (name,) = random.choices(list(KINDS), [kind.weight for kind in KINDS.values()])
    name = "kept" if seed in KEPT_SEEDS else name
    name = "neighbours" if seed in NEIGHBOUR_SEEDS else name
    name = "worker ends" if seed in WORKER_END_SEEDS else name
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
