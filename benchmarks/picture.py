"""Plots time series as an SVG file."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

WIDTH: Final = 860
HEIGHT: Final = 190
MARGIN: Final = 64


class Curve(NamedTuple):
    """One panel: a title with its unit, and points of (seconds, value)."""

    title: str
    points: Sequence[tuple[float, float]]


def draw(path: Path, heading: str, curves: Sequence[Curve]) -> None:
    """Draw the curves as stacked panels with a shared time axis."""
    end = max((x for curve in curves for x, _ in curve.points), default=1.0) or 1.0
    height = 40 + len(curves) * HEIGHT
    panels = "".join(_panel(curve, 40 + number * HEIGHT, end) for number, curve in enumerate(curves))
    path.write_text(
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" '
        'font-size="12">'
        f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>'
        f'<text x="{MARGIN}" y="24" font-size="15">{escape(heading)}</text>{panels}</svg>\n'
    )


def _panel(curve: Curve, top: int, end: float) -> str:
    highest = max((y for _, y in curve.points), default=1.0) or 1.0
    right, bottom, above = WIDTH - 20, top + HEIGHT - 34, top + 24

    def place(x: float, y: float) -> str:
        return f"{MARGIN + x / end * (right - MARGIN):.1f},{bottom - y / highest * (bottom - above):.1f}"

    marks = "".join(
        f'<line x1="{MARGIN}" x2="{right}" y1="{y}" y2="{y}" stroke="#ddd"/>'
        f'<text x="{MARGIN - 6}" y="{y + 4}" text-anchor="end" fill="#555">{highest * share:,.0f}</text>'
        for share in (0.0, 0.5, 1.0)
        for y in (round(bottom - share * (bottom - above)),)
    )
    times = "".join(
        f'<text x="{MARGIN + share * (right - MARGIN):.0f}" y="{bottom + 16}" text-anchor="middle" fill="#555">'
        f"{end * share:.1f} s</text>"
        for share in (0.0, 0.25, 0.5, 0.75, 1.0)
    )
    line = " ".join(place(x, y) for x, y in curve.points)
    return (
        f'<text x="{MARGIN}" y="{top + 12}">{escape(curve.title)}</text>{marks}{times}'
        f'<polyline points="{line}" fill="none" stroke="#0b62a4" stroke-width="1.6"/>'
    )
