"""The messages of an exec session, as the CLI reads and writes them."""

import base64
import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.cli.exec_messages import Output, input_message, output_in
from orch.model.errors import SystemFailure

KEYS = st.sampled_from(["stdout", "stderr", "data", "close", "exited", "result", "exit_code"])
LEAVES = st.none() | st.booleans() | st.integers() | st.text(max_size=4)


@pytest.mark.parametrize(
    ("text", "output"),
    [
        ("", Output()),
        ('{"stdout":{"data":"YQ=="},"stderr":{"data":"Yg=="}}', Output(b"a", b"b")),
        ('{"stdout":{"close":true},"stderr":null}', Output()),
        ('{"exited":true,"result":{}}', Output(exit_code=0)),
        ('{"exited":true,"result":{"exit_code":3}}', Output(exit_code=3)),
    ],
)
def test_a_message_has_output_or_an_exit_code(text, output):
    assert output_in(text) == output


@given(st.binary())
def test_input_is_in_base64(data):
    assert json.loads(input_message(bytearray(data))) == {"stdin": {"data": base64.b64encode(data).decode()}}


@given(st.binary() | st.recursive(LEAVES, lambda inner: st.dictionaries(KEYS, inner)).map(json.dumps))
def test_no_message_raises_another_error(text):
    with suppress(SystemFailure):
        output_in(text)
