"""After any damage to a file of frames, every frame read back is as written, and only the tail may be missing."""

from __future__ import annotations

from itertools import accumulate

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.common.storage.frames import SECTOR, VECTOR_BYTES, Damage, frame, read_frames

START = 16
PAYLOADS = st.lists(
    st.builds(lambda text, times: text * times, st.binary(max_size=30), st.integers(0, 60)), min_size=1, max_size=5
)


def written(payloads: list[bytes]) -> tuple[bytearray, list[int]]:
    """Return the file's bytes and the end offset of each frame."""
    frames = [frame(payload) for payload in payloads]
    ends = list(accumulate(map(len, frames), initial=START))[1:]
    return bytearray(b"".join([b"x" * START, *frames])), ends


@given(PAYLOADS, st.booleans())
def test_truncation_at_any_offset_keeps_the_complete_frames(payloads: list[bytes], zeroed: bool) -> None:
    data, ends = written(payloads)
    for cut in range(max(START, len(data) - 200), len(data)):
        whole = [payload for payload, end in zip(payloads, ends, strict=True) if end <= cut]
        found = read_frames(bytes(data[:cut]).ljust(len(data) + SECTOR if zeroed else 0, b"\0"), START)
        assert found.payloads == whole
        assert found.end == max([START, *(end for end in ends if end <= cut)])
        assert found.is_torn == any(data[found.end : cut])


@given(PAYLOADS, st.data(), st.integers(0, 2 * SECTOR))
def test_any_flipped_bit_is_detected(payloads: list[bytes], draw: st.DataObject, room: int) -> None:
    data, _ = written(payloads)
    data += bytes(room)
    data[draw.draw(st.integers(START, len(data) - room - 1), label="byte")] ^= 1 << draw.draw(
        st.integers(0, 7), label="bit"
    )
    with pytest.raises(Damage):
        read_frames(bytes(data), START)


@given(PAYLOADS, st.data())
def test_overwritten_bytes_never_read_back_as_different_payloads(payloads: list[bytes], draw: st.DataObject) -> None:
    data, _ = written(payloads)
    place = draw.draw(st.integers(START, len(data) - 1), label="place")
    wrong = draw.draw(st.binary(min_size=1, max_size=SECTOR), label="wrong")[: len(data) - place]
    data[place : place + len(wrong)] = wrong
    try:
        found = read_frames(bytes(data), START)
    except Damage:
        return
    assert found.payloads == payloads[: len(found.payloads)]


@pytest.mark.parametrize("size", [VECTOR_BYTES - 1, VECTOR_BYTES, 3 * VECTOR_BYTES + 5])
def test_small_and_large_payloads_have_the_same_mask(size):
    payload = bytes(position % 256 for position in range(size))
    assert bytes(byte ^ 0xA5 for byte in payload) in frame(payload)
