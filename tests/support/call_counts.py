"""Counts calls, as a measure of work that does not depend on the machine."""

from __future__ import annotations

import threading


def count_calls(monkeypatch, owner, name):
    """The calls on this thread: another test's cluster may still run on its own thread."""
    calls, original = [], getattr(owner, name)
    thread = threading.get_ident()

    def counted(*args, **kwargs):
        if threading.get_ident() == thread:
            calls.append(args)
        return original(*args, **kwargs)

    monkeypatch.setattr(owner, name, counted)
    return calls
