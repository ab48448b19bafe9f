"""The certificates that the servers derive for the members of a gang."""

from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from orch.model.errors import BadRequest, NotFound
from orch.server.api.routes import runs


def issued(world, token="secret", address="10.0.0.1"):
    data = world.client.put("/v1/runs/certificate", {"Token": token, "Address": address}, job="train").data
    return [x509.load_pem_x509_certificate(data[name].encode()) for name in ("CA", "Certificate")]


def test_members_trust_each_other_only_with_the_same_token(single):
    ca, _ = issued(single)
    _, member = issued(single, address="10.0.0.2")
    member.verify_directly_issued_by(ca)
    names = member.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert ip_address("10.0.0.2") in names.get_values_for_type(x509.IPAddress)
    with pytest.raises(InvalidSignature):
        issued(single, token="other")[1].verify_directly_issued_by(ca)


@pytest.mark.parametrize("wrong", [{"token": ""}, {"address": "a host"}])
def test_a_member_needs_a_token_and_an_address(single, wrong):
    with pytest.raises(BadRequest, match="needs a Token"):
        issued(single, **wrong)


def test_below_the_level_the_route_is_absent(single, monkeypatch):
    monkeypatch.setattr(runs, "TLS_LEVEL", single.parts.server.state().level + 1)
    with pytest.raises(NotFound):
        issued(single)
