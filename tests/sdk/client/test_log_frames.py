"""The frames of a log, from the node's encoding to the client's reading."""

from contextlib import suppress
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import SystemFailure
from orch.node.fs.frames import Frame
from orch.sdk.client.log_frames import MAX_FRAME_BYTES, frames_in

TEXTS = st.text('{}"\\ü a', max_size=6)
FRAMES = st.builds(Frame, data=st.binary(max_size=20) | TEXTS.map(str.encode), file=TEXTS, event=TEXTS)
FORMS = st.sampled_from([Frame.binary, Frame.encoded])
WORDS = [b"{", b"}", b'"Size":', b'"Data":', b'"File":', b'"FileEvent":', b'"a"', b"1", b"-", b"[", b"]", b",", b"\xff"]


def cut(body, places):
    return [body[start:end] for start, end in pairwise([0, *sorted(places), None])]


@given(st.lists(st.tuples(FRAMES, FORMS), max_size=5), st.sets(st.integers(0, 200)))
def test_both_forms_are_read_wherever_the_parts_end(frames, places):
    body = b"".join(encode(frame) for frame, encode in frames)
    wanted = [{"File": frame.file, "FileEvent": frame.event, "Data": frame.data} for frame, _ in frames]
    assert list(frames_in(cut(body, places))) == wanted


def test_a_frame_does_not_wait_for_the_next_part():
    parts = iter([Frame(data=b"a").binary(), b"{}"])
    assert next(frames_in(parts))["Data"] == b"a"
    assert list(parts) == [b"{}"]


@pytest.mark.parametrize(
    "body",
    [b'{"Size":2}a', b'{"File":"}', b'{"Size":-1}', b'{"Size":"1"}a', b'{"Data":1}', b'{"Data":"a"}', b'{"File":1}'],
)
def test_a_cut_or_malformed_frame_is_an_error(body):
    with pytest.raises(SystemFailure):
        list(frames_in([body]))


@pytest.mark.parametrize("start", [b'{"Size":%d}' % (MAX_FRAME_BYTES + 1), b'{"Data":"'])
def test_a_frame_takes_bounded_memory(start):
    with pytest.raises(SystemFailure, match="malformed"):
        list(frames_in([start, b"a" * (MAX_FRAME_BYTES + 1)]))


@given(st.lists(st.sampled_from(WORDS) | st.binary(max_size=3)))
def test_no_body_raises_another_error(parts):
    with suppress(SystemFailure):
        list(frames_in(parts))
