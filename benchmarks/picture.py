"""Plots curves or ratios as an SVG file."""

from __future__ import annotations

import math
from collections.abc import Sequence
from html import escape
from itertools import cycle
from pathlib import Path
from typing import Final, NamedTuple

WIDTH: Final = 860
HEIGHT: Final = 190
MARGIN: Final = 64
COLOURS: Final = (
    *("#0b62a4", "#c2570c", "#2f7d32", "#7b3fa0", "#c2185b", "#00838f", "#3aa655"),
    *("#795548", "#000", "#9e8a00", "#e5484d", "#6e7bd9", "#777", "#d16ba5"),
)
LEGEND_COLUMNS: Final = 3
LEGEND_PITCH: Final = 16
BAR_PITCH: Final = 28
TITLE_WIDTH: Final = 310
LABEL_WIDTH: Final = 280


class Curve(NamedTuple):
    """Points of (x, value). Curves with one title, which names the unit, share a panel and need a label each."""

    title: str
    points: Sequence[tuple[float, float]]
    label: str = ""


class Bar(NamedTuple):
    """A positive ratio. The title is in the margin, and the label beside the bar."""

    title: str
    ratio: float
    label: str


def draw(path: Path, heading: str, curves: Sequence[Curve], x_format: str = "{:.1f} s") -> None:
    """Draw the curves as stacked panels with a shared x axis."""
    end = max((x for curve in curves for x, _ in curve.points), default=1.0) or 1.0
    by_title: dict[str, list[Curve]] = {}
    for curve in curves:
        by_title.setdefault(curve.title, []).append(curve)
    top, panels = 40, []
    for own in by_title.values():
        panels.append(_panel(own, top, end, x_format))
        labels = sum(bool(curve.label) for curve in own)
        top += HEIGHT + math.ceil(labels / LEGEND_COLUMNS) * LEGEND_PITCH
    _write(path, heading, top, "".join(panels))


def draw_ratios(path: Path, heading: str, bars: Sequence[Bar]) -> None:
    """Draw bars that start at 1 on a logarithmic axis, so a ratio and its inverse have the same length."""
    powers = [math.log10(bar.ratio) for bar in bars]
    lowest, highest = min(-1.0, *powers), max(1.0, *powers)
    top, bottom = 44, 44 + len(bars) * BAR_PITCH

    def place(power: float) -> int:
        return round(TITLE_WIDTH + (power - lowest) / (highest - lowest) * (WIDTH - TITLE_WIDTH - LABEL_WIDTH))

    parts = [
        f'<path d="M{place(power)},{top}V{bottom}" stroke="{"#ddd" if power else "#555"}"/>'
        f'<text x="{place(power)}" y="{bottom + 16}" text-anchor="middle" fill="#555">{10**power:g}x</text>'
        for power in range(math.ceil(lowest), math.floor(highest) + 1)
    ]
    for bar, power, y in zip(bars, powers, range(top, bottom, BAR_PITCH), strict=True):
        left, right = sorted((place(0), place(power)))
        parts.append(
            f'<g font-size="14"><text x="{TITLE_WIDTH - 10}" y="{y + 19}" text-anchor="end">{escape(bar.title)}</text>'
            f'<rect x="{left}" y="{y + 5}" width="{right - left}" height="18" fill="{COLOURS[power < 0]}"/>'
            f'<text x="{right + 6}" y="{y + 19}">{escape(bar.label)}</text></g>'
        )
    _write(path, heading, bottom + 28, "".join(parts))


def _write(path: Path, heading: str, height: int, content: str) -> None:
    path.write_text(
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" '
        'font-size="12">'
        f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>'
        f'<text x="{MARGIN}" y="24" font-size="15">{escape(heading)}</text>{content}</svg>\n',
        encoding="utf-8",
    )


def _panel(curves: Sequence[Curve], top: int, end: float, x_format: str) -> str:
    highest = max((y for curve in curves for _, y in curve.points), default=1.0) or 1.0
    right, bottom, above = WIDTH - 44, top + HEIGHT - 34, top + 24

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
        f"{x_format.format(end * share)}</text>"
        for share in (0.0, 0.25, 0.5, 0.75, 1.0)
    )
    parts = [f'<text x="{MARGIN}" y="{top + 12}">{escape(curves[0].title)}</text>', marks, times]
    for number, (curve, colour) in enumerate(zip(curves, cycle(COLOURS))):
        places = [place(x, y) for x, y in curve.points]
        parts.append(f'<polyline points="{" ".join(places)}" fill="none" stroke="{colour}" stroke-width="1.6"/>')
        if curve.label:
            row, column = divmod(number, LEGEND_COLUMNS)
            left = MARGIN + column * (right - MARGIN) // LEGEND_COLUMNS
            parts.append(
                f'<text x="{left}" y="{bottom + 36 + row * LEGEND_PITCH}" fill="{colour}">{escape(curve.label)}</text>'
            )
            dots = "".join(f"M{point}h0" for point in places)
            parts.append(f'<path d="{dots}" stroke="{colour}" stroke-width="6" stroke-linecap="round"/>')
    return "".join(parts)
