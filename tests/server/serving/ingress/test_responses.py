"""The parser of a program's response."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.server.serving.ingress.responses import InvalidResponse, Part, ResponseReader, bytes_of

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
VALID = [
    (OK + b"Content-Length: 2\r\n\r\nhi", b"hi", True),
    (OK + b"Content-Length: 2\r\nContent-Length: 2\r\nConnection: x\r\nConnection: Close\r\n\r\nhi", b"hi", False),
    (b"HTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.1 204\r\n\r\n", b"", True),
    (b"HTTP/1.0 200 OK\nA: folded\n  line\nContent-Length: 1\n\na", b"a", False),
    (CHUNKED + b"1;a=b\r\nh\r\n01 \r\ni\r\n0\r\n\r\n", b"hi", True),
    (OK + b"Content-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n\r\n\r\n0\r\nA: b\r\n\r\n", b"\r\n", True),
]


def read(data, size):
    reader, body = ResponseReader("GET"), b""
    for at in range(0, len(data), size):
        body += reader.take(data[at : at + size])
        while reader.has_more:
            body += reader.take(b"")
    return reader, body


@pytest.mark.parametrize("size", [1, 3, 1000])
@pytest.mark.parametrize(("data", "body", "keeps_connection"), VALID)
def test_a_response_is_complete_with_its_last_byte(data, body, keeps_connection, size):
    reader, found = read(data, size)
    assert (found, reader.part, reader.keeps_connection) == (body, Part.COMPLETE, keeps_connection)
    assert read(data[:-1], size)[0].part is not Part.COMPLETE
    assert not read(data + b"surplus", 1000)[0].keeps_connection


@pytest.mark.parametrize(
    "data",
    [
        b"hello\r\n\r\n",
        b"HTTP/1.1 101 Switching\r\n\r\n",
        OK + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
        OK + b"Content-Length: -1\r\n\r\n",
        OK + b"A: b\rContent-Length: 1\r\n\r\n",
        OK + b"A: " + b"a" * 300_000,
        CHUNKED + b"zz\r\n",
        CHUNKED + b"1\r\nab\r\n",
    ],
    ids=lambda data: repr(data[-24:]),
)
def test_an_invalid_response_is_rejected(data):
    with pytest.raises(InvalidResponse):
        read(data, 1 << 16)


@given(st.sampled_from(VALID), st.integers(0, 90), st.binary(max_size=3), st.integers(0, 3), st.integers(1, 50))
def test_a_damaged_response_raises_nothing_else_and_injects_no_line(case, at, new, cut, size):
    with suppress(InvalidResponse):
        reader, _ = read(case[0][:at] + new + case[0][at + cut :], size)
        head = bytes_of(reader.reason, reader.headers)
        assert head.count(b"\r") == head.count(b"\n") == len(reader.headers) + 2


@pytest.mark.parametrize(
    ("data", "part", "keeps_connection", "length"),
    [
        (b"HTTP/1.1 304 Same\r\nContent-Length: 5\r\n\r\n", Part.COMPLETE, True, "5"),
        (b"HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n", Part.COMPLETE, True, "0"),
        (OK + b"Content-Length: 2, 2\r\n\r\n", Part.COUNTED_BODY, True, "2"),
        (OK + b"Content-Length: 2\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", Part.CHUNK_SIZE, True, None),
        (OK + b"Content-Length: 2\r\nTransfer-Encoding: chunked, gzip\r\n\r\n", Part.BODY_UNTIL_CLOSE, True, None),
    ],
)
def test_what_a_head_says_of_its_body(data, part, keeps_connection, length):
    reader, _ = read(data, 1000)
    assert (reader.part, reader.keeps_connection) == (part, keeps_connection)
    assert reader.headers.get("Content-Length") == length


@given(st.lists(st.sampled_from([b"1", b"2", b"0", b"-1", b"a", b"\r\n", b"\n", b"\r"]), max_size=6).map(b"".join))
def test_a_read_of_one_chunk_gives_the_result_of_single_bytes(data):
    def outcome(pieces):
        reader, _ = read(CHUNKED, 1000)
        try:
            return b"".join(map(reader.take, [*pieces, b"1\r\nz\r\n"])), reader.part
        except InvalidResponse:
            return None

    for whole in (data, b"%x\r\n%b\r\n" % (len(data), data)):
        assert outcome([whole]) == outcome(whole[at : at + 1] for at in range(len(whole)))
