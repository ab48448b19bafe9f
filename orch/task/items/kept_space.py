"""Undoes the failed attempt of a call whose process also makes other calls. Only a worker with retries needs this.

The rules are those of an array with `reuse`: what earlier calls have written stays. The process may refer to the
undone files, so it exits first. If it has made earlier calls, it may still hold their data. So the uploaded files that
it has open, and the files that only its exit changes, count as theirs.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Container, Sequence
from contextlib import suppress

assert sys.platform != "win32"

from ..layout import CALLS, OWN_NAMES  # noqa: E402
from ..left_out import LeftOut  # noqa: E402
from . import item_rules  # noqa: E402
from .file_changes import Baseline, Changes  # noqa: E402
from .item_space import ItemSpace  # noqa: E402


def _open_files(pid: int) -> set[str]:
    """Empty on a system without `/proc`."""
    paths = set()
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                paths.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    return paths


class KeptSpace(ItemSpace):
    """Call `undo_attempt` between the attempts of a call, and `end_call` after the last. `pid` is 0 after an exit."""

    def __init__(self, local: str, *, scratch: Sequence[str] = ()) -> None:
        super().__init__(local, reuse=True, scratch=scratch, has_checkpoints=False, unwatched=[CALLS])
        excluded = [f"{self._local}/{name}" for name in (*OWN_NAMES, CALLS, "home/.cache")]
        self._recent = Baseline(self._own_directories(), excluded)
        """Follows the files, so that a call that writes nothing has nothing to compare."""
        self._recent.advance()
        self._by_products = LeftOut()
        self._earlier_pid = 0
        """The process that has made the last call."""

    def end_call(self, pid: int) -> None:
        self._earlier_pid = pid
        self._keep(self._recent.advance())

    def undo_attempt(self, position: int, pid: int, close: Callable[[], None], *, was_killed: bool) -> None:
        """`close` lets the process exit. A process whose attempt has left nothing to undo stays."""
        has_earlier_calls = pid != 0 and pid == self._earlier_pid
        attempt = self._recent.advance()
        held = set(filter(self._files.stamp_before, _open_files(pid))) if has_earlier_calls else set()
        own = attempt.paths - self._of_earlier_items - held
        if all(self._by_products.has(self.for_node(path)) for path in own):
            self._keep(attempt)
            return
        close()
        changes = self._end_attempt()
        at_exit = self._recent.advance()
        if has_earlier_calls:
            self._of_earlier_items |= held
            self._keep(at_exit, but=own)
        if changes:
            self._of_earlier_items &= changes.paths | set(attempt.lost)
            self._position = self._index = position
            self._start_over(changes, item_rules.checkpoint_ending(has_failed=True, was_killed=was_killed))
            self._of_earlier_items &= changes.paths
        self._enter_working_directory()
        self._recent.advance()

    def _keep(self, changes: Changes, but: Container[str] = ()) -> None:
        """Count these changes as those of earlier calls."""
        for path in changes.paths:
            if path in but:
                continue
            if path in changes.written or self._files.stamp_before(path):
                self._of_earlier_items.add(path)
            else:
                self._of_earlier_items.discard(path)
