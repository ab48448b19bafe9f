"""A plain model of named data and of what a run keeps: which files, results and logs each has, and until when.

Files are dictionaries of contents by name. The model uses nothing of orch.
"""

from collections import Counter
from dataclasses import dataclass, field

DELETED = "deleted"
KINDS = ("script", "shell", "gang", "function", "array", "map")
PARTS = frozenset({"files", "checkpoint", "results", "logs", "whole logs"})


def below(files, *directories):
    return {name: content for name, content in files.items() if name.startswith(directories)}


@dataclass
class Version:
    files: dict
    inputs: set = field(default_factory=set)


@dataclass
class Run:
    kind: str
    reference: str
    publishes: str
    after: str
    saves: bool
    declares_outputs: bool
    has_scratch: bool
    has_upload: bool
    """Whether `-include` names a file of `out/`."""
    key: tuple = ()
    pin: str = ""
    resumed: str = ""
    """The run whose pins this run keeps."""
    resumes: str = ""
    """The run whose files this run has yet to get."""
    earlier_inputs: tuple = ()
    """Latest run first."""
    status: str = "new"
    published: str = ""

    start: dict = field(default_factory=dict, repr=False)
    """The files from which the next attempt starts, besides the upload."""
    has_clean_save: bool = False
    files: dict = field(default_factory=dict, repr=False)
    """Those of the last attempt, or of all items."""
    not_stored: set = field(default_factory=set)
    failures: dict = field(default_factory=dict, repr=False)
    """The files in `out/` of each failed attempt, until a limit leaves no room for them."""
    results: dict = field(default_factory=dict)
    logs: dict = field(default_factory=dict, repr=False)

    until: int = 0
    """The latest date that the run's status has shown."""
    kept: frozenset = frozenset()
    """The parts that `keep` has promised."""
    is_collected: bool = False
    is_purged: bool = False

    @property
    def is_finished(self):
        return self.status in ("complete", "failed", "stopped")

    @property
    def has_items(self):
        return self.kind in ("array", "map")

    @property
    def is_single(self):
        return self.kind in ("script", "shell", "function")

    @property
    def names_out(self):
        """Whether a flag names `out/`, which a resume then restores."""
        return self.declares_outputs or bool(self.publishes)

    def promised(self, now):
        """The parts that must be readable. Past its date, a collected run may lose any other part."""
        return PARTS if not self.is_collected or now < self.until else self.kept

    def results_among(self, written):
        left_out = below(written, "__pycache__/", "home/.", *["tmp/", "parent/tmp/"] * self.has_scratch)
        return {name: content for name, content in written.items() if name not in left_out}

    def end_attempt(self, written, *, has_failed):
        self.files = self.start | self.results_among(written)
        # A failure may catch the ranks of a gang at different steps.
        is_passed_over = self.kind == "gang" and has_failed and self.has_clean_save
        if below(self.files, "ckpt/") and not is_passed_over:
            self.start = below(self.files, "ckpt/", *["out/"] * self.names_out)
            self.has_clean_save |= not has_failed

    def continue_from(self, earlier):
        self.resumes, self.start = "", below(earlier.files, "out/", "ckpt/")
        self.earlier_inputs = (earlier.pin, *earlier.earlier_inputs)


@dataclass
class Model:
    """A purge only hides a run from the users."""

    versions: dict = field(default_factory=dict)
    numbers: Counter = field(default_factory=Counter)
    tags: dict = field(default_factory=dict)
    runs: dict = field(default_factory=dict)

    def add(self, name, version):
        self.numbers[name] += 1
        self.versions[ref := f"{name}@{self.numbers[name]}"] = version
        return ref

    def resolve(self, run):
        """The version that the run reads; empty while a dependency has yet to publish."""
        name, _, tag = run.reference.partition("@")
        earlier = self.runs.get(run.resumed)
        while earlier is not None:
            if earlier.reference.startswith(name):
                return earlier.pin if not earlier.pin or earlier.pin in self.versions else DELETED
            earlier = self.runs.get(earlier.resumed)
        found = self.tags.get(name, DELETED) if tag else None
        ancestor = self.runs.get(run.after)
        while found is None and ancestor is not None:
            found = ancestor.published if ancestor.publishes == name else None
            ancestor = self.runs.get(ancestor.after)
        if found is None:
            found = next((ref for ref in reversed(self.versions) if ref.startswith(name)), DELETED)
        return found if not found or found in self.versions else DELETED
