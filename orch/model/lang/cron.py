"""Cron expressions: parsing, and finding the next matching time in a time zone.

An expression has five to seven fields: minute, hour, day of month, month, day of week, then the year; with seven
fields, seconds come first. Besides lists, ranges and steps there are `L` (last day), `LW` (last working day), `15W`
(the working day nearest to the 15th), `5L` (last Friday) and `1#2` (second Monday). When both day fields are given,
either may match.

Wall-clock times that a daylight saving change skips never match, and times that it repeats match twice.
"""

from __future__ import annotations

import dataclasses
from bisect import bisect_left
from calendar import monthrange
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import date, datetime, tzinfo
from functools import lru_cache
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from orch.model.lang.text_cache import cache_short

DAY: Final = 86_400
"""In seconds, the unit of this module."""

FIRST_YEAR: Final = 1970
LAST_YEAR: Final = 2099
LEAP_YEAR: Final = 2000

MACROS: Final[Mapping[str, str]] = {
    "@yearly": "0 0 0 1 1 * *",
    "@annually": "0 0 0 1 1 * *",
    "@monthly": "0 0 0 1 * * *",
    "@weekly": "0 0 0 * * 0 *",
    "@daily": "0 0 0 * * * *",
    "@hourly": "0 0 * * * * *",
}

MONTHS: Final = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
]
WEEKDAYS: Final = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"]


class BadCron(ValueError):
    """An invalid cron expression. The message names the invalid part."""


@dataclass(frozen=True, slots=True)
class _Field:
    """The valid values of a field: numbers from `low` to `high`, and their names."""

    name: str
    low: int
    high: int
    names: Mapping[str, int]

    def number(self, text: str) -> int | None:
        """The value of a number or name in this field, if valid."""
        if text in self.names:
            return self.names[text]
        digits = (4,) if self.high > 99 else (1, 2)
        if not (text.isascii() and text.isdigit() and len(text) in digits):
            return None
        value = int(text)
        return value if self.low <= value <= self.high else None


def _names(words: Iterable[str], first: int) -> dict[str, int]:
    return {name: number for number, word in enumerate(words, first) for name in (word, word[:3])}


SECOND: Final = _Field("second", 0, 59, {})
MINUTE: Final = _Field("minute", 0, 59, {})
HOUR: Final = _Field("hour", 0, 23, {})
DAY_OF_MONTH: Final = _Field("day-of-month", 1, 31, {})
MONTH: Final = _Field("month", 1, 12, _names(MONTHS, 1))
DAY_OF_WEEK: Final = _Field("day-of-week", 0, 6, _names(WEEKDAYS, 0) | {"7": 0, "07": 0})
YEAR: Final = _Field("year", FIRST_YEAR, LAST_YEAR, {})


@dataclass(frozen=True, slots=True)
class _Entry:
    """One entry of a comma-separated field. `values` is None for the special syntax of the day fields."""

    text: str
    values: range | None
    is_all: bool = False


def _entries(text: str, field: _Field) -> list[_Entry]:
    entries = [_entry(part, field) for part in dict.fromkeys(text.split(",")) if part]
    if not entries:
        raise BadCron(f"the {field.name} field is empty")
    return entries


def _entry(text: str, field: _Field) -> _Entry:
    """Parse `*`, `5` or `5-20`, each with an optional `/step`. A range that ends before it starts is empty."""
    normal = text.lower()
    if normal in ("*", "?"):
        return _Entry(text, range(field.low, field.high + 1), is_all=True)
    span, slash, step_text = normal.partition("/")
    first_text, dash, last_text = span.partition("-")
    if span == "*" and slash:
        first, last = field.low, field.high
    else:
        low = field.number(first_text)
        high = field.number(last_text) if dash else low if not slash else field.high
        if low is None or high is None:
            return _Entry(text, None)
        first, last = low, high
        if field is DAY_OF_WEEK and dash and last == 0:
            last = field.high  # a range that ends on Sunday
    if not slash:
        return _Entry(text, range(first, last + 1))
    if not (step_text.isascii() and step_text.isdigit() and len(step_text) <= 100):
        return _Entry(text, None)
    if not 1 <= int(step_text) <= field.high:
        raise BadCron(f"the step in {normal} is out of range")
    return _Entry(text, range(first, last + 1, int(step_text)))


def _values(text: str, field: _Field) -> tuple[int, ...]:
    values: set[int] = set()
    for entry in _entries(text, field):
        if entry.values is None:
            raise _syntax_error(entry, field)
        values.update(entry.values)
    return tuple(sorted(values))


def _syntax_error(entry: _Entry, field: _Field) -> BadCron:
    return BadCron(f"'{entry.text}' is not valid in the {field.name} field")


DayRule = Callable[[date, int], Iterable[int]]
"""The matching days of a month, given its first day and its length. Results may exceed the month's length."""


def _month_day_rule(entry: _Entry) -> DayRule:
    normal = entry.text.lower()
    if entry.values is not None:
        values = entry.values
        return lambda first, length: values
    if normal == "l":
        return lambda first, length: (length,)
    if normal == "lw":
        return lambda first, length: (_workday(first, length, length),)
    day = DAY_OF_MONTH.number(normal.removesuffix("w"))
    if not normal.endswith("w") or day is None:
        raise _syntax_error(entry, DAY_OF_MONTH)
    return lambda first, length: (_workday(first, day, length),) if day <= length else ()


def _workday(first: date, day: int, length: int) -> int:
    """The working day nearest to a day, within the same month."""
    weekday = (first.isoweekday() + day - 1) % 7
    if weekday == 6:
        return day - 1 if day > 1 else day + 2
    if weekday == 0:
        return day + 1 if day < length else day - 2
    return day


def _week_day_rule(entry: _Entry) -> DayRule:
    normal = entry.text.lower()
    if entry.values is not None:
        weekdays = entry.values
        return lambda first, length: (
            day for weekday in weekdays for day in range(_first_weekday(first, weekday), length + 1, 7)
        )
    last = DAY_OF_WEEK.number(normal.removesuffix("l"))
    if normal.endswith("l") and last is not None:
        return lambda first, length: (range(_first_weekday(first, last), length + 1, 7)[-1],)
    weekday_text, _, week = normal.partition("#")
    weekday = DAY_OF_WEEK.number(weekday_text)
    if weekday is None or week not in ("1", "2", "3", "4", "5"):
        raise _syntax_error(entry, DAY_OF_WEEK)
    return lambda first, length: (_first_weekday(first, weekday) + 7 * (int(week) - 1),)


def _first_weekday(first: date, weekday: int) -> int:
    return 1 + (weekday - first.isoweekday()) % 7


def _day_rules(text: str, field: _Field, rule: Callable[[_Entry], DayRule]) -> tuple[DayRule, ...] | None:
    """The rules of a day field; None if the field matches every day."""
    entries = _entries(text, field)
    rules = tuple(rule(entry) for entry in entries)
    return None if any(entry.is_all for entry in entries) else rules


@dataclass(frozen=True, slots=True)
class CronExpression:
    """A parsed cron expression. `month_days` or `week_days` is None if that field is unrestricted."""

    seconds: tuple[int, ...]
    minutes: tuple[int, ...]
    hours: tuple[int, ...]
    month_days: tuple[DayRule, ...] | None
    months: tuple[int, ...]
    week_days: tuple[DayRule, ...] | None
    years: tuple[int, ...]
    _known_days: dict[tuple[int, int], frozenset[int]] = dataclasses.field(default_factory=dict, compare=False)

    def next_after(self, after: int, zone: tzinfo) -> int | None:
        """The first matching time after `after`, both in seconds since the epoch; None if there is none.

        Between two UTC offset changes the wall clock is linear, so the search ignores offset changes. If a change
        precedes the match, the search restarts at the change.
        """
        start = after + 1
        while True:
            offset = _offset(start, zone)
            wall = self._next_wall(start + offset)
            if wall is None:
                return None
            due = wall - offset
            change = _next_change(start, min(due, start + 2 * DAY), zone)
            if change is not None:
                start = change
            elif due - start > 2 * DAY:
                start = due - 2 * DAY  # no offset change is this large, so nothing matches earlier
            else:
                return due

    def _next_wall(self, wall: int) -> int | None:
        """The first matching wall-clock time at or after `wall`, in seconds as if the zone were UTC."""
        day, second = divmod(wall, DAY)
        found = self._next_time(second) if self._matches(date.fromordinal(day + EPOCH)) else None
        if found is None:
            next_day = self._next_day(date.fromordinal(day + 1 + EPOCH))
            found = None if next_day is None else self._next_time(0)
            if next_day is None or found is None:
                return None
            day = next_day.toordinal() - EPOCH
        return day * DAY + found

    def _next_time(self, second: int) -> int | None:
        """The first matching second of a day at or after `second`."""
        hour_now, minute_now, second_now = second // 3600, second // 60 % 60, second % 60
        for hour in self.hours[bisect_left(self.hours, hour_now) :]:
            is_now = hour == hour_now
            for minute in self.minutes[bisect_left(self.minutes, minute_now if is_now else 0) :]:
                first = bisect_left(self.seconds, second_now if is_now and minute == minute_now else 0)
                if first < len(self.seconds):
                    return hour * 3600 + minute * 60 + self.seconds[first]
        return None

    def _matches(self, day: date) -> bool:
        return day.year in self.years and day.month in self.months and day.day in self._days(day.year, day.month)

    def _next_day(self, day: date) -> date | None:
        if not (self.hours and self.minutes and self.seconds and self._has_days()):
            return None
        for year in self.years[bisect_left(self.years, day.year) :]:
            for month in self.months:
                if (year, month) < (day.year, day.month) or not (days := self._days(year, month)):
                    continue
                first = day.day if (year, month) == (day.year, day.month) else 1
                found = min((number for number in days if number >= first), default=None)
                if found is not None:
                    return date(year, month, found)
        return None

    def _has_days(self) -> bool:
        """Whether any month can match, as February cannot for the 30th."""
        longest = {_month(LEAP_YEAR, month)[1] for month in self.months}
        return any(self._days_of(first, length) for first in _EACH_WEEKDAY for length in longest)

    def _days(self, year: int, month: int) -> frozenset[int]:
        return self._days_of(*_month(year, month))

    def _days_of(self, first: date, length: int) -> frozenset[int]:
        """The days of a month that match either day field. They depend only on its first weekday and its length."""
        shape = (first.weekday(), length)
        if shape not in self._known_days:
            rules = (*(self.month_days or ()), *(self.week_days or ()))
            days = (day for rule in rules for day in rule(first, length) if day <= length)
            self._known_days[shape] = frozenset(days if rules else range(1, length + 1))
        return self._known_days[shape]


EPOCH: Final = date(1970, 1, 1).toordinal()
_EACH_WEEKDAY: Final = tuple(date(LEAP_YEAR, 1, day) for day in range(1, 8))


@lru_cache(maxsize=2048)
def _month(year: int, month: int) -> tuple[date, int]:
    """A month's first day and its length."""
    return date(year, month, 1), monthrange(year, month)[1]


def _offset(instant: int, zone: tzinfo) -> int:
    offset = datetime.fromtimestamp(instant, zone).utcoffset()
    return 0 if offset is None else offset.days * DAY + offset.seconds


def _next_change(start: int, end: int, zone: tzinfo) -> int | None:
    """The first instant in (start, end] at which the zone's offset differs from that at `start`."""
    offset = _offset(start, zone)
    if _offset(end, zone) == offset:
        return None
    while end - start > 1:
        middle = (start + end) // 2
        if _offset(middle, zone) == offset:
            start = middle
        else:
            end = middle
    return end


@cache_short(1024)
def parse_cron(text: str) -> CronExpression:
    """Parse an expression.

    Raises: BadCron.
    """
    fields = MACROS.get(text.strip(), text).split()
    if len(fields) < 5:
        raise BadCron("write at least five fields: minute, hour, day of month, month and day of week")
    if len(fields) < 7:
        fields = ["0", *fields, *("*" for _ in range(6 - len(fields)))]
    second, minute, hour, month_day, month, week_day, year = fields[:7]
    return CronExpression(
        seconds=_values(second, SECOND),
        minutes=_values(minute, MINUTE),
        hours=_values(hour, HOUR),
        month_days=_day_rules(month_day, DAY_OF_MONTH, _month_day_rule),
        months=_values(month, MONTH),
        week_days=_day_rules(week_day, DAY_OF_WEEK, _week_day_rule),
        years=_values(year, YEAR),
    )


def time_zone(name: str) -> ZoneInfo:
    """A time zone by its name in the tz database; the empty name is UTC.

    Raises: BadCron for an unknown name.
    """
    try:
        return ZoneInfo(name or "UTC")
    except ValueError:  # a path outside the database
        raise BadCron("a time zone is a name such as Europe/Berlin") from None
    except OSError, ZoneInfoNotFoundError:
        raise BadCron(f"the time zone {name} does not exist") from None
