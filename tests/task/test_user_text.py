"""The one function that decodes users' files."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.task.user_text import NotText, decode_text

TEXT = "größe = 1\r\n→\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_each_encoding_gives_the_same_text(encoding, mark):
    assert decode_text((mark + TEXT).encode(encoding), "f") == TEXT


@pytest.mark.parametrize(
    "data",
    [b"a\nb\n\xe9\nd", b"\xef\xbb\xbfa\n\n\xe9", "\u010a\nb\n\ud800d".encode("utf-16", "surrogatepass")],
    ids=["latin-1", "after a byte order mark", "utf-16 with the byte of a newline in a letter"],
)
def test_the_error_names_the_file_the_line_and_the_fix(data):
    with pytest.raises(NotText, match=r"^cannot read f: line 3 is not valid text; save the file as UTF-8$"):
        decode_text(data, "f")


@given(st.sampled_from([b"", b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf", b"\xff\xfe\0\0", b"a\0"]), st.binary())
def test_any_bytes_are_valid_text_or_that_error(start, rest):
    try:
        text = decode_text(start + rest, "f")
    except NotText:
        return
    assert text.encode().decode() == text
