"""Go's times and durations. Layouts use the reference time `Mon Jan 2 15:04:05 MST 2006`."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta, timezone
from functools import partial
from typing import Final, NamedTuple

from orch.model.lang import durations
from orch.model.lang.gotemplate.errors import invalid
from orch.model.lang.gotemplate.nodes import TemplateError
from orch.model.lang.gotemplate.signature import Function, go
from orch.model.lang.gotemplate.values import Sized, Struct
from orch.model.lang.quoting import quoted

RFC_3339: Final = "2006-01-02T15:04:05Z07:00"
_PIECE: Final = re.compile(
    r"January|Jan(?![a-z])|Monday|Mon(?![a-z])|MST|002|0[1-6]|15|2006|_2(?!006)|__2|[12345]|PM|pm"
    r"|[-Z]07(?::00:00|0000|:00|00)?|[.,](?:0+|9+)(?![0-9])"
)
MONTHS: Final = (
    "January", "February", "March", "April", "May", "June",
    "July", "August", "September", "October", "November", "December",
)  # fmt: skip
DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


class Named(Sized):
    """A number with a name, such as a month or a duration."""

    text: str

    def __new__(cls, value: int, text: str, type: str) -> Named:
        made = super().__new__(cls, value)
        made.text = text
        made.type = type  # type: ignore[misc]  # of this one value
        return made


class Instant(NamedTuple):
    """A time with its zone and nanoseconds."""

    at: datetime
    fine: int


def moment_of(at: datetime, fine: int | None = None) -> Struct:
    """A `time.Time`."""
    instant = Instant(at, at.microsecond * 1000 if fine is None else fine)
    text = _formatted(instant, "2006-01-02 15:04:05.999999999 -0700 MST")
    written = partial(_formatted, instant, "2006-01-02T15:04:05.999999999Z07:00")
    return Struct("time.Time", {}, _METHODS, text, json=written, data=instant)


def _offset(at: datetime, form: str) -> str:
    """`-07`, `-0700`, `-07:00`, `-07:00:00`; with `Z` at the start UTC is `Z`."""
    seconds = int((at.utcoffset() or timedelta()).total_seconds())
    if form[0] == "Z" and not seconds:
        return "Z"
    colon = ":" if ":" in form else ""
    parts = (abs(seconds) // 3600, abs(seconds) // 60 % 60, abs(seconds) % 60)
    count = len(form.replace(":", "")) // 2
    return ("-" if seconds < 0 else "+") + colon.join(f"{part:02}" for part in parts[:count])


def _zone(at: datetime) -> str:
    name = at.tzname() or "UTC"
    return _offset(at, "-0700") if name.startswith("UTC") and at.utcoffset() else name


_SHOWN: Final[Mapping[str, Callable[[datetime], str]]] = {
    "January": lambda at: MONTHS[at.month - 1],
    "Jan": lambda at: MONTHS[at.month - 1][:3],
    "Monday": lambda at: DAYS[at.weekday()],
    "Mon": lambda at: DAYS[at.weekday()][:3],
    "MST": _zone,
    "2006": lambda at: f"{at.year:04}",
    "06": lambda at: f"{at.year % 100:02}",
    "01": lambda at: f"{at.month:02}",
    "1": lambda at: str(at.month),
    "02": lambda at: f"{at.day:02}",
    "_2": lambda at: f"{at.day:2}",
    "2": lambda at: str(at.day),
    "002": lambda at: f"{at.timetuple().tm_yday:03}",
    "__2": lambda at: f"{at.timetuple().tm_yday:3}",
    "15": lambda at: f"{at.hour:02}",
    "03": lambda at: f"{at.hour % 12 or 12:02}",
    "3": lambda at: str(at.hour % 12 or 12),
    "04": lambda at: f"{at.minute:02}",
    "4": lambda at: str(at.minute),
    "05": lambda at: f"{at.second:02}",
    "5": lambda at: str(at.second),
    "PM": lambda at: "PM" if at.hour >= 12 else "AM",
    "pm": lambda at: "pm" if at.hour >= 12 else "am",
}


def format_moment(moment: Struct, layout: str) -> str:
    """Format a time with a layout."""
    return _formatted(moment.data, layout)


def _formatted(instant: Instant, layout: str) -> str:
    at = instant.at

    def shown(match: re.Match[str]) -> str:
        piece = match[0]
        if piece in _SHOWN:
            return _SHOWN[piece](at)
        if piece[0] in ".,":
            digits = f"{instant.fine:09}"[: len(piece) - 1].ljust(len(piece) - 1, "0")
            digits = digits.rstrip("0") if piece[1] == "9" else digits
            return f"{piece[0]}{digits}" if digits else ""
        return _offset(at, piece)

    return _PIECE.sub(shown, layout)


# --- reading -----------------------------------------------------------------------------------------------

_READ: Final[Mapping[str, tuple[str, str]]] = {
    "2006": ("year", r"\d{4}"), "06": ("short year", r"\d\d"), "01": ("month", r"\d\d"), "1": ("month", r"\d\d?"),
    "02": ("day", r"\d\d"), "_2": ("day", r" ?\d\d?"), "2": ("day", r"\d\d?"), "15": ("hour", r"\d\d?"),
    "03": ("half hour", r"\d\d"), "3": ("half hour", r"\d\d?"), "04": ("minute", r"\d\d"), "4": ("minute", r"\d\d?"),
    "05": ("second", r"\d\d"), "5": ("second", r"\d\d?"), "002": ("day of year", r"\d{3}"),
    "__2": ("day of year", r"[ \d]{3}"), "PM": ("half", "AM|PM"), "pm": ("half", "am|pm"),
    "MST": ("zone", r"[A-Z]{3,4}"),
    "January": ("month name", "|".join(MONTHS)), "Jan": ("month name", "|".join(name[:3] for name in MONTHS)),
    "Monday": ("", "|".join(DAYS)), "Mon": ("", "|".join(name[:3] for name in DAYS)),
}  # fmt: skip
_RANGES: Final = {"month": (1, 12), "hour": (0, 23), "half hour": (0, 12), "minute": (0, 59), "second": (0, 59)}


def parse_moment(layout: str, text: str) -> Struct:
    """Parse a time, in UTC unless the string names a zone. Raises: TemplateError."""
    found: dict[str, str] = {}
    at = place = 0

    def reject(problem: str) -> TemplateError:
        return TemplateError(f"{quoted(text)} is not a time in the layout {quoted(layout)}: {problem}")

    def expected(piece: str) -> TemplateError:
        return reject(f"expected {quoted(piece)}, but found {quoted(text[at:]) if text[at:] else 'the end'}")

    for match in _PIECE.finditer(layout):
        between, piece = layout[place : match.start()], match[0]
        if not text.startswith(between, at):
            raise expected(between)
        at, place = at + len(between), match.end()
        name, pattern = _reading(piece)
        value = re.compile(pattern, re.ASCII).match(text, at)
        if value is None:
            raise expected(piece)
        low, high = _RANGES.get(name, (0, 10**9))
        if name in _RANGES and not low <= int(value[0]) <= high:
            raise reject(f"the {name.removeprefix('half ')} must be from {low} to {high}")
        found[name] = value[0].strip()
        at = value.end()
        if name == "second" and not layout.startswith((".", ","), place) and (part := re.match(r"[.,]\d+", text[at:])):
            found["fraction"], at = part[0], at + part.end()
    if text[at:] != layout[place:]:
        if text.startswith(layout[place:], at):
            at += len(layout[place:])
            raise reject(f"{quoted(text[at:])} is left over")
        raise expected(layout[place:])
    try:
        return _made(found)
    except ValueError, OverflowError:
        raise reject("there is no such date") from None


def _reading(piece: str) -> tuple[str, str]:
    if piece in _READ:
        return _READ[piece]
    if piece[0] in ".,":
        return "fraction", rf"[.,]\d{{{len(piece) - 1}}}" if piece[1] == "0" else r"(?:[.,]\d+)?"
    digits = r"[-+]\d\d" + "".join(
        r":\d\d" if ":" in piece else r"\d\d" for _ in range(len(piece.replace(":", "")) // 2 - 1)
    )
    return "offset", f"Z|{digits}" if piece[0] == "Z" else digits


def _made(found: Mapping[str, str]) -> Struct:
    """Build a time from its parts. Raises: ValueError for a day that does not exist."""
    number = {name: int(value) for name, value in found.items() if value.isdecimal()}
    short = number.get("short year", 0)
    year = number.get("year", (1900 if short >= 69 else 2000) + short if "short year" in number else 0)
    month = number.get("month", 1)
    if name := found.get("month name"):
        month = next(at for at, full in enumerate(MONTHS, 1) if full.startswith(name))
    hour = number.get("hour", number.get("half hour", 0))
    if half := found.get("half", "").lower():
        hour = hour % 12 + (12 if half == "pm" else 0)
    nanoseconds = int(found.get("fraction", "")[1:10].ljust(9, "0") or 0)
    made = datetime(
        year or 1, month, number.get("day", 1), hour, number.get("minute", 0), number.get("second", 0),
        nanoseconds // 1000, _found_zone(found),
    )  # fmt: skip
    if "day of year" in number:
        made = made.replace(month=1, day=1) + timedelta(days=number["day of year"] - 1)
    return moment_of(made, nanoseconds)


def _found_zone(found: Mapping[str, str]) -> timezone:
    digits = found.get("offset", "").replace(":", "")
    if len(digits) < 3:
        name = found.get("zone", "UTC")
        return UTC if name == "UTC" else timezone(timedelta(), name)
    parts = [int(digits[at : at + 2]) for at in range(1, len(digits), 2)]
    offset = timedelta(**dict(zip(("hours", "minutes", "seconds"), parts, strict=False)))
    return timezone(-offset if digits[0] == "-" else offset) if offset else UTC


# --- durations ---------------------------------------------------------------------------------------------


def parse_duration(text: str) -> int:
    """Parse a duration such as `1h30m` into nanoseconds. Raises: TemplateError."""
    try:
        return durations.parse_duration(text)
    except durations.UnitError:
        raise invalid(text, "is not a duration: each number needs one of the units ns, us, ms, s, m and h") from None
    except ValueError:
        raise invalid(text, 'is not a duration such as "90s" or "1h30m"') from None


def duration_of(nanoseconds: int) -> Named:
    """A `time.Duration`."""
    return Named(nanoseconds, durations.format_duration(nanoseconds), "time.Duration")


# --- methods -----------------------------------------------------------------------------------------------


def epoch(moment: Struct) -> int:
    """Whole seconds since 1970."""
    return int((moment.data.at - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(seconds=1))


def later(moment: Struct, nanoseconds: int) -> Struct:
    """Raises: TemplateError beyond the year 9999."""
    seconds, fine = divmod(moment.data.fine + nanoseconds, 10**9)
    try:
        moved = moment.data.at.replace(microsecond=fine // 1000) + timedelta(seconds=seconds)
    except OverflowError:
        raise TemplateError("the result is outside the years 1 to 9999") from None
    return moment_of(moved, fine)


_METHODS: Final[Mapping[str, Function]] = {
    "Format": go("time.Time, string -> string", format_moment),
    "String": go("time.Time -> string", lambda moment: moment.text),
    "Unix": go("time.Time -> int64", epoch),
    "UnixMilli": go("time.Time -> int64", lambda one: epoch(one) * 1000 + one.data.fine // 10**6),
    "UnixNano": go("time.Time -> int64", lambda one: epoch(one) * 10**9 + one.data.fine),
    "UTC": go("time.Time -> any", lambda one: moment_of(one.data.at.astimezone(UTC), one.data.fine)),
    "Year": go("time.Time -> int", lambda one: one.data.at.year),
    "Month": go("time.Time -> any", lambda one: Named(one.data.at.month, MONTHS[one.data.at.month - 1], "time.Month")),
    "Day": go("time.Time -> int", lambda one: one.data.at.day),
    "Hour": go("time.Time -> int", lambda one: one.data.at.hour),
    "Minute": go("time.Time -> int", lambda one: one.data.at.minute),
    "Second": go("time.Time -> int", lambda one: one.data.at.second),
    "Nanosecond": go("time.Time -> int", lambda one: one.data.fine),
    "Weekday": go(
        "time.Time -> any",
        lambda one: Named(one.data.at.isoweekday() % 7, DAYS[one.data.at.weekday()], "time.Weekday"),
    ),
    "YearDay": go("time.Time -> int", lambda one: one.data.at.timetuple().tm_yday),
    "IsZero": go("time.Time -> bool", lambda one: one.data.at == datetime(1, 1, 1, tzinfo=UTC)),
    "Before": go("time.Time, time.Time -> bool", lambda one, other: one.data.at < other.data.at),
    "After": go("time.Time, time.Time -> bool", lambda one, other: one.data.at > other.data.at),
    "Equal": go("time.Time, time.Time -> bool", lambda one, other: one.data.at == other.data.at),
    "Sub": go(
        "time.Time, time.Time -> any",
        lambda one, other: duration_of(int((one.data.at - other.data.at) / timedelta(microseconds=1)) * 1000),
    ),
}
