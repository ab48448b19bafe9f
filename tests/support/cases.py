"""Tables of named cases."""

import pytest


def cases(columns, /, **rows):
    """Parametrize a test with one row for each keyword, which says what the row shows and becomes its ID."""
    return pytest.mark.parametrize(columns, list(rows.values()), ids=list(rows))
