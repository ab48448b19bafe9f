"""The public names of earlier releases, and the changes that break those names."""

from __future__ import annotations

from pathlib import Path

HERE = Path(__file__).parent
RELEASES = sorted(path.parent for path in HERE.glob("*/surface.json"))


def breaks(old, new):
    """Whether a call that fitted the old parameters may not fit the new ones."""

    def positional(parameters):
        return [one.rstrip("=") for one in parameters if not one.endswith(":") and not one.startswith("**")]

    before, after = ({one.rstrip("=:"): one for one in parameters} for parameters in (old, new))
    newly_required = [
        name for name, one in after.items() if "=" not in one and "*" not in one and "=" in before.get(name, "=")
    ]
    return bool(
        before.keys() - after.keys() or newly_required or positional(new)[: len(positional(old))] != positional(old)
    )
