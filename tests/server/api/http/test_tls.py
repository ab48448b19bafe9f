"""Which TLS files a server accepts, and the errors for invalid files."""

from __future__ import annotations

import re
import ssl
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from orch.actors.hosts.host_checks import _check_server
from orch.config.settings.records import ClusterSettings
from orch.model.errors import UserError
from orch.server.api.connections.tls import Certificates, Files, check_files, files_of, open_context
from tests.support.certificates import CLIENT, SERVER, make, server_options


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a valid file of each kind and an example of each fault."""
    directory = tmp_path_factory.mktemp("certificates")
    make(directory, "-cli")
    make(directory, "-server", "-days", "0")
    (directory / f"{SERVER}.pem").rename(directory / "expired.pem")
    (directory / f"{SERVER}-key.pem").rename(directory / "expired-key.pem")
    make(directory, "-server")
    key = load_pem_private_key((directory / f"{SERVER}-key.pem").read_bytes(), None)
    encrypted = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    (directory / "sealed-key.pem").write_bytes(encrypted)
    (directory / "empty.pem").write_text("")
    return directory


@pytest.mark.parametrize(
    ("cert", "key", "ca", "complaint"),
    [
        ("nothing", "", "", "tls.cert_file: DIRECTORY/nothing.pem cannot be read: no such file or directory"),
        ("empty", "", "", "tls.cert_file: DIRECTORY/empty.pem holds no certificate in PEM form"),
        (
            "expired",
            "expired-key",
            "",
            r"tls.cert_file: DIRECTORY/expired.pem expired on \d{4}-\d\d-\d\d \d\d:\d\d UTC",
        ),
        (CLIENT, f"{CLIENT}-key", "", f"tls.cert_file: DIRECTORY/{CLIENT}.pem is a client-only certificate"),
        ("", "nothing", "", "tls.key_file: DIRECTORY/nothing.pem cannot be read"),
        ("", "sealed-key", "", "tls.key_file: DIRECTORY/sealed-key.pem holds no key in PEM form without a passphrase"),
        (
            "",
            f"{CLIENT}-key",
            "",
            f"DIRECTORY/{CLIENT}-key.pem is not the key of the certificate in DIRECTORY/{SERVER}.pem",
        ),
        ("", "", "empty", "tls.ca_file: DIRECTORY/empty.pem holds no certificate in PEM form"),
        ("", "", "expired", "tls.ca_file: DIRECTORY/expired.pem expired"),
    ],
)
def test_invalid_certificate_files_are_named_in_the_error(
    directory: Path, cert: str, key: str, ca: str, complaint: str
) -> None:
    options = server_options(directory)
    check_files(options)
    for option, name in (("cert", cert), ("key", key), ("ca", ca)):
        if name:
            options[f"tls.{option}_file"] = str(directory / f"{name}.pem")
    with pytest.raises(UserError, match=complaint.replace("DIRECTORY", re.escape(str(directory)))):
        check_files(options)
    if not ca:  # the ingress's certificate, beside an API without TLS
        of_ingress = {f"ingress.{name}_file": options[f"tls.{name}_file"] for name in ("cert", "key")}
        expected = complaint.replace("tls.", "ingress.").replace("DIRECTORY", re.escape(str(directory)))
        with pytest.raises(UserError, match=expected):
            _check_server(ClusterSettings(server_options=of_ingress), needs_port=False)


def test_the_log_warns_before_a_certificate_expires(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    make(tmp_path, "-server", "-days", "5")
    files = files_of(server_options(tmp_path))
    assert files is not None
    certificates = Certificates(files)
    for _ in range(3):
        certificates.look()
    assert caplog.text.count("replace it before then") in (1, 2)  # two if the date changed during the test


def test_changed_certificates_are_reloaded_once_stable_and_only_if_valid(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    make(tmp_path, "-server")
    files = files_of(server_options(tmp_path))
    assert files is not None
    certificates = Certificates(files)
    first = certificates.context
    old_key = (tmp_path / f"{SERVER}-key.pem").read_bytes()

    make(tmp_path, "-server")
    new_key = (tmp_path / f"{SERVER}-key.pem").read_bytes()
    (tmp_path / f"{SERVER}-key.pem").write_bytes(old_key)  # a half-replaced pair: new certificate, old key
    certificates.look()
    assert not caplog.records
    certificates.look()
    certificates.look()
    assert certificates.context is first
    assert [record.levelname for record in caplog.records] == ["ERROR"]
    assert "keeps its old certificate" in caplog.text
    assert "is not the key of the certificate" in caplog.text

    (tmp_path / f"{SERVER}-key.pem").write_bytes(new_key)
    certificates.look()
    certificates.look()
    assert certificates.context is not first
    assert "has a new certificate" in caplog.text


def test_nothing_older_than_tls_1_2_is_offered(directory: Path) -> None:
    files = Files(cert=str(directory / "global-server-nomad.pem"), key=str(directory / "global-server-nomad-key.pem"))
    context = open_context(files)
    assert context.minimum_version == ssl.TLSVersion.TLSv1_2
    assert all(cipher["strength_bits"] >= 128 for cipher in context.get_ciphers())


def test_the_files_of_the_ingress_are_checked_without_tls_for_the_api(tmp_path: Path) -> None:
    make(tmp_path, "-server")
    files = server_options(tmp_path)
    check_files({"ingress.cert_file": files["tls.cert_file"], "ingress.key_file": files["tls.key_file"]})
    with pytest.raises(UserError, match=r"ingress\.key_file: .* holds no key"):
        check_files({"ingress.cert_file": files["tls.cert_file"], "ingress.key_file": files["tls.cert_file"]})
