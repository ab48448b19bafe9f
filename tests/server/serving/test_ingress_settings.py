"""Which certificate an ingress shows, and what a caller needs to be let in."""

from orch.server.serving.ingress_settings import config_of
from tests.support.cases import cases

TLS = {"tls.http": "1", "tls.cert_file": "api.pem", "tls.key_file": "api.key", "tls.ca_file": "ca.pem"}
VERIFIED = {**TLS, "tls.verify_https_client": "1"}
OWN = {"ingress.cert_file": "own.pem", "ingress.key_file": "own.key"}


@cases(
    "options, files",
    no_tls=({}, ("", "", "")),
    the_apis_certificate=(TLS, ("api.pem", "api.key", "")),
    an_own_certificate_comes_first=({**TLS, **OWN}, ("own.pem", "own.key", "")),
    without_acls_a_caller_needs_what_the_api_needs=(VERIFIED, ("api.pem", "api.key", "ca.pem")),
    with_acls_the_token_is_enough=({**VERIFIED, "acl_enabled": "1"}, ("api.pem", "api.key", "")),
)
def test_the_tls_files_of_an_ingress(options, files):
    config = config_of({"data_dir": "data", "http_host": "127.0.0.1", "http_port": 4646, **options}, "1.2.3")
    assert (config.cert_file, config.key_file, config.client_ca_file) == files
    assert config.version == "1.2.3", "an upgrade replaces the process"
