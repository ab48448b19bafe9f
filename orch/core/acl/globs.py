"""Glob matching of names, and the choice among several matching globs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from orch.model.util.glob import fits


def closest[T](rules: Mapping[str, T], name: str) -> T | None:
    """The rule for this exact name, or else for the matching glob with the most literal characters."""
    if name in rules:
        return rules[name]
    glob = nearest(rules, name)
    return None if glob is None else rules[glob]


def nearest(globs: Iterable[str], name: str) -> str | None:
    """The matching glob with the most literal characters. Ties go to the last in sort order."""
    fitting = [glob for glob in globs if "*" in glob and fits(glob, name)]
    return max(fitting, key=lambda glob: (len(glob) - glob.count("*"), glob)) if fitting else None
