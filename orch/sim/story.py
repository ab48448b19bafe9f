"""The trace of a run, as text and as an SVG timeline."""

from __future__ import annotations

from collections.abc import Iterator
from html import escape
from typing import Final, final

COLOURS: Final = {
    "up": "#9ecae1",
    "leads": "#31a354",
    "dead": "#de2d26",
    "stopped": "#fdae6b",
    "cut off": "#756bb1",
}
"""The color of each process state."""
WIDTH, ROW, LEFT, TOP = 1100, 16, 110, 40


@final
class Story:
    """Trace lines and process states with their times in seconds. All participants of a run write to it."""

    def __init__(self) -> None:
        self.lines: list[tuple[float, str]] = []
        self._states: dict[str, list[tuple[float, str]]] = {}

    def trace(self, when: float, text: str) -> None:
        """Add a line."""
        self.lines.append((when, text))

    def mark(self, when: float, process: str, state: str) -> None:
        """Record a process's new state; see `COLOURS`."""
        states = self._states.setdefault(process, [])
        if not states or states[-1][1] != state:
            states.append((when, state))

    def about(self, *words: str) -> Iterator[str]:
        """The lines that contain one of the words; all lines if no word is given."""
        for when, text in self.lines:
            if not words or any(word in text for word in words):
                yield f"{when:8.3f}  {text}"

    def picture(self, title: str, end: float) -> str:
        """An SVG timeline with a row for each process and a mark for each fault."""
        scale = (WIDTH - LEFT - 10) / max(end, 1e-9)
        rows = [row for at, name in enumerate(self._states) for row in self._row(name, TOP + at * ROW, end, scale)]
        bottom = TOP + len(self._states) * ROW
        marks = [
            f'<line x1="{LEFT + when * scale:.1f}" x2="{LEFT + when * scale:.1f}" y1="{TOP - 6}" y2="{bottom}" '
            f'stroke="#de2d26" stroke-width="0.5"><title>{escape(f"{when:.1f} s: {text}")}</title></line>'
            for when, text in self.lines
            if text.startswith("fault")
        ]
        step = max(round(end / 10), 1)
        ticks = [
            f'<text x="{LEFT + second * scale:.1f}" y="{bottom + 14}">{second} s</text>'
            for second in range(0, int(end) + 1, step)
        ]
        legend = [
            f'<rect x="{LEFT + at * 90}" y="{bottom + 22}" width="10" height="10" fill="{colour}"/>'
            f'<text x="{LEFT + at * 90 + 14}" y="{bottom + 31}">{state}</text>'
            for at, (state, colour) in enumerate(COLOURS.items())
        ]
        return "\n".join(
            (
                f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 40}" '
                'font-family="sans-serif" font-size="11">',
                '<rect width="100%" height="100%" fill="white"/>',
                f'<text x="8" y="18" font-size="14">{escape(title)}</text>',
                *rows,
                *marks,
                *ticks,
                *legend,
                "</svg>\n",
            )
        )

    def _row(self, name: str, top: int, end: float, scale: float) -> Iterator[str]:
        yield f'<text x="8" y="{top + 10}">{escape(name)}</text>'
        states = self._states[name]
        for (begin, state), (until, _) in zip(states, (*states[1:], (end, "")), strict=True):
            hint = escape(f"{state} from {begin:.1f} s")
            yield (
                f'<rect x="{LEFT + begin * scale:.1f}" y="{top}" width="{max((until - begin) * scale, 0.5):.1f}" '
                f'height="{ROW - 4}" fill="{COLOURS[state]}"><title>{hint}</title></rect>'
            )
