"""The items of an array from a CSV or TSV file: one for each record below the header."""

from __future__ import annotations

import csv
import io
import re
import unicodedata
from collections.abc import Iterator
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.array_items import checked_lines
from orch.task.items.item_plan import Columns

DELIMITERS: Final = {".csv": ",", ".tsv": "\t"}
FIELD_PREFIX: Final = "ORCH_ARRAY_FIELD_"
_SPREADSHEET_DELIMITERS: Final = ",;\t"
"""A spreadsheet saves CSV with semicolons where the comma is the decimal mark."""


class Table(NamedTuple):
    """Each line is a record in the standard form of the file's format, however the file was saved."""

    columns: Columns
    lines: list[bytes]


def parse_table(text: str, delimiter: str, source: str) -> Table:
    """`delimiter` is the standard one of the file's format. Raises: BadRequest."""
    rows = _rows(re.sub(r"\r\n?", "\n", text), delimiter, source)
    number, header = next(rows, (1, []))
    header = [name.strip() for name in header]
    while header and not header[-1]:
        header.pop()
    variables = _variables(header, f"line {number} of {source}")

    def lines() -> Iterator[tuple[int, bytes]]:
        for number, cells in rows:
            if len(cells) < len(header) or any(map(str.strip, cells[len(header) :])):
                raise BadRequest(
                    f"line {number} of {source} has {len(cells)} cells, but the header has {len(header)}: "
                    f"{', '.join(header)!r:.80}. The first line names the columns, and a cell with a separator "
                    "needs quotes"
                )
            line = io.StringIO()
            csv.writer(line, delimiter=delimiter, lineterminator="\n").writerow(cells[: len(header)])
            yield number, line.getvalue().removesuffix("\n").encode()

    return Table({"variables": variables, "delimiter": delimiter}, checked_lines(lines(), source))


def _rows(text: str, standard: str, source: str) -> Iterator[tuple[int, list[str]]]:
    """The rows that are not blank, each with the number of its first line."""
    declared = re.match(r'"?sep=(.)"?\n', text)  # Excel's own line
    text = "\n" + text[declared.end() :] if declared else text
    first_line = re.sub(r'"[^"]*"', "", text.lstrip("\n").partition("\n")[0])
    candidates = standard + _SPREADSHEET_DELIMITERS if standard == "," else standard
    delimiter = declared[1] if declared else max(candidates, key=first_line.count)
    is_padded = f"{delimiter} " in first_line  # typed by hand; in a saved file, a leading space belongs to its cell
    number = 1
    try:
        reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=is_padded, strict=True)
        for cells in reader:
            if any(map(str.strip, cells)):
                yield number, cells
            number = reader.line_num + 1
    except (csv.Error, ValueError) as error:
        raise BadRequest(
            f'cannot read the record in line {number} of {source}: {error}. A cell with a quote is written "a ""b"""'
        ) from None


def _variables(header: list[str], place: str) -> list[str]:
    variables: list[str] = []
    for position, name in enumerate(header, 1):
        suffix = _suffix(name) or str(position)
        is_index = position == 1  # pandas leaves the name of its index empty
        if not (name or is_index) or re.fullmatch(r"[-+]?[0-9.,]+(e[-+]?[0-9]+)?", name):
            raise BadRequest(
                f"{place} is the header, but its column {position} is {name!r:.40}: name each column in the first "
                "line, or give the file another ending than .csv or .tsv for an item on each line"
            )
        if FIELD_PREFIX + suffix in variables:
            raise BadRequest(f"two columns in {place} would both be {FIELD_PREFIX}{suffix}: rename one")
        variables.append(FIELD_PREFIX + suffix)
    return variables


def _suffix(name: str) -> str:
    """A shell's variables have ASCII names. Empty if the name has no such form."""
    letters = (letter for letter in unicodedata.normalize("NFKD", name.upper()) if not unicodedata.combining(letter))
    suffix = re.sub(r"\W+", "_", "".join(letters)).strip("_")
    return suffix if suffix.isascii() else ""
