"""Snappy payload blocks: wrapped data round-trips, and blocks compressed by other encoders are decoded."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.encoding.snappy import unwrap, wrap


@given(st.binary(max_size=9), st.sampled_from([0, 1, 100, 65_530, 140_000]))
def test_wrapped_data_round_trips(data: bytes, more: int) -> None:
    assert unwrap(wrap(data + bytes(more))) == data + bytes(more)


def test_compressed_block_with_copies_is_read() -> None:
    # The literal "ab", then a copy of four bytes at offset 2, then a copy of six bytes at offset 1.
    assert unwrap(b"\x0c\x04ab\x01\x02\x16\x01\x00") == b"ababab" + b"b" * 6


@pytest.mark.parametrize("block", [b"", b"\x05\x10ab", b"\x04\x01\x09"], ids=["empty", "cut off", "copy of nothing"])
def test_corrupt_block_is_rejected(block: bytes) -> None:
    with pytest.raises(ValueError, match="the payload"):
        unwrap(block)


def test_a_block_cannot_make_the_library_allocate_gigabytes() -> None:
    with pytest.raises(ValueError, match="declares 4294967295 bytes, which its 7 bytes cannot hold"):
        unwrap(b"\xff\xff\xff\xff\x0f\x00a")


def test_the_stored_blocks_of_earlier_releases_are_read() -> None:
    assert unwrap(b"\x02\xf4\x01\x00ab") == b"ab"  # a literal with a needlessly wide length
