"""Invitations, stored contexts, and the precedence of client settings."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.cli.teams.invitation import read_invitation, write_invitation
from orch.model.errors import BadRequest, Forbidden
from orch.sdk.client.base import TLS
from orch.sdk.client.contexts import Context, Contexts, context_of
from orch.sdk.client.settings import Settings, resolve
from orch.sdk.launch.uploads.project_files import survey
from tests.support.cli import Run
from tests.support.ports import refusing_address

CONTEXT = Context(address="https://a:4646", namespace="vision", token="secret", ca="CA\n", cert="CERT\n", key="KEY\n")
TEXT = write_invitation(CONTEXT)
FORMS: dict[str, Callable[[str], bytes]] = {
    "windows": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "powershell": lambda text: text.encode("utf-16"),
    "mail": lambda text: ("Grüße\n" + textwrap.indent(text, "> ") + "--\n").encode(),
    "chat": lambda text: f"```{text}```".replace("\n", "\u00a0").encode(),
}


@pytest.mark.parametrize("form", FORMS)
def test_an_invitation_survives_its_delivery(form: str) -> None:
    assert read_invitation(FORMS[form](TEXT), "f", now=0) == CONTEXT


def test_an_invitation_never_has_the_key_of_the_ca() -> None:
    assert write_invitation(replace(CONTEXT, ca_key="CA KEY")) == TEXT


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "f is not an invitation"),
        (TEXT[:-40], "f is damaged: its end is missing"),
        (TEXT[:-60] + TEXT[-56:], "f is damaged: characters are changed"),
        (TEXT * 2, "f has 2 invitations"),
        (write_invitation(replace(CONTEXT, token="a\r\nb")), 'f is damaged: the field "token"'),
        (write_invitation(replace(CONTEXT, expires=60)), "f expired on 1970-01-01 00:01 UTC"),
    ],
    ids=["empty", "cut", "changed", "two", "field", "expired"],
)
def test_a_bad_invitation_gives_one_error(text: str, error: str) -> None:
    with pytest.raises(BadRequest, match=error):
        read_invitation(text.encode(), "f", now=100)


@given(st.integers(0, len(TEXT)), st.integers(0, 80), st.binary(max_size=20))
def test_a_changed_invitation_is_rejected_or_means_the_same(start: int, length: int, inserted: bytes) -> None:
    data = TEXT.encode()
    with suppress(BadRequest):
        assert read_invitation(data[:start] + inserted + data[start + length :], "f", now=0) == CONTEXT


@given(st.sampled_from(sorted(asdict(CONTEXT))), st.none() | st.integers() | st.floats() | st.text() | st.just([]))
def test_any_field_is_rejected_or_usable(name: str, value: object) -> None:
    try:
        context = context_of({**asdict(CONTEXT), name: value})
    except ValueError:
        return
    assert read_invitation(write_invitation(context).encode(), "f", now=0) == replace(context, ca_key="")


def test_a_run_does_not_upload_an_invitation(tmp_path: Path) -> None:
    (tmp_path / "invite.orch").write_text(TEXT)
    (tmp_path / "other.orch").write_text("data")
    tree = survey(tmp_path)
    assert list(tree.files) == ["other.orch"]
    assert "invite.orch" in tree.notes()[0]


def stored(directory: Path, context: Context = CONTEXT) -> dict[str, str]:
    environment = {"XDG_CONFIG_HOME": str(directory)}
    Contexts(environment).save("vision", context)
    Contexts(environment).use("vision")
    return environment


def test_arguments_override_variables_which_override_the_context(tmp_path: Path) -> None:
    environment = {**stored(tmp_path), "NOMAD_NAMESPACE": "variable", "ORCH_ADDR": "https://A/", "NOMAD_CAPATH": "/cas"}
    client = resolve(Settings(), environment).client()
    assert (client.token, client.namespace, client.tls.ca) == ("secret", "variable", "")
    assert Path(client.tls.key).read_text() == "KEY\n"
    client = resolve(Settings(namespace="flag", token="own"), environment).client()
    assert (client.token, client.namespace) == ("own", "flag")


@pytest.mark.parametrize("address", ["https://b:4646", "http://a:4646", "a:4646", "https://a:1", "https://a:4646@b"])
def test_another_address_gets_nothing_of_the_context(tmp_path: Path, address: str) -> None:
    environment = stored(tmp_path)
    bare = Settings(address=address, tls=TLS(), bypassed_context="vision")
    assert resolve(Settings(address=address), environment) == bare
    assert resolve(Settings(), {**environment, "NOMAD_ADDR": address}) == bare


def test_missing_expired_and_damaged_contexts(tmp_path: Path) -> None:
    assert resolve(Settings(), {"XDG_CONFIG_HOME": str(tmp_path)}) == Settings(tls=TLS())
    environment = stored(tmp_path, replace(CONTEXT, expires=1))
    with pytest.raises(Forbidden, match='"vision" expired on 1970'):
        resolve(Settings(), environment)
    (tmp_path / "orch/contexts/vision/context.json").write_text("[]")
    with pytest.raises(BadRequest, match="orch context remove vision"):
        resolve(Settings(), environment)


def test_contexts_are_added_chosen_and_removed(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ORCH_CONTEXT")
    contexts = Contexts(os.environ)
    contexts.save("vision", replace(CONTEXT, ca_key="CA KEY"))
    file = tmp_path / "invite.orch"
    file.write_text(write_invitation(Context(address=refusing_address(), namespace="vision", token="secret")))
    assert "choose another name with -name" in run("context", "add", str(file)).err
    assert "cannot be named" in run("context", "add", "-name", "../x", str(file)).err
    assert run("context", "add", "-dry-run", "-name", "second", str(file)).code == 0
    assert contexts.names() == ["vision"]
    for _ in range(2):
        added = run("context", "add", "-name", "second", str(file))
        assert added.code == 0
        assert "cannot check the invitation" in added.err and "unset ORCH_ADDR" in added.err
    assert not [path for path in contexts.directory.rglob("*") if path.stat().st_mode & 0o077]

    run("context", "use", "-dry-run", "vision")
    run("context", "remove", "-dry-run", "second")
    assert "second *" in run("context", "list").out
    run("context", "use", "vision")
    assert "add -force" in run("context", "remove", "vision").err
    assert contexts.current() == "vision"
    run("context", "remove", "-force", "vision")
    assert (contexts.names(), contexts.current()) == (["second"], "")
