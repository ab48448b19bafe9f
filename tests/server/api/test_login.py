"""Login with a JWT from another issuer, and OIDC login in a browser with Vault as the identity provider."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

import pytest

from orch.model.errors import BadRequest, OrchError
from orch.sdk.client.sync_client import Client
from tests.support import browser
from tests.support.issuer import Issuer, new_key, signed
from tests.support.plain_cluster import plain_cluster
from tests.support.ports import free_port
from tests.support.vault import RealVault

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]
POLICY: Final = 'namespace "default" { policy = "read" }'
BACK: Final = "http://localhost:4649/oidc/callback"


@pytest.fixture(scope="module")
def owner() -> Iterator[Client]:
    with plain_cluster("acl") as address:
        yield Client(address, Client(address).post("/v1/acl/bootstrap").data["SecretID"])


def _method(owner: Client, name: str, config: dict[str, Any], **more: Any) -> None:
    method = {"Name": name, "Type": "JWT", "TokenLocality": "global", "MaxTokenTTL": "10m", **more}
    owner.put("/v1/acl/auth-method", {**method, "Config": config})


def _bind(owner: Client, method: str, selector: str, kind: str, name: str = "") -> None:
    rule = {"AuthMethod": method, "Selector": selector, "BindType": kind, "BindName": name}
    owner.put("/v1/acl/binding-rule", rule)


def _login(owner: Client, method: str, token: str) -> Any:
    return Client(owner.address).post("/v1/acl/login", {"AuthMethodName": method, "LoginToken": token}).data


def test_a_jwt_login_gets_privileges_from_binding_rules(owner: Client) -> None:
    issuer = Issuer(new_key("a"))
    config = {
        "OIDCDiscoveryURL": issuer.address, "BoundAudiences": ["orch"],
        "ClaimMappings": {"team": "team"}, "ListClaimMappings": {"groups": "groups"},
    }  # fmt: skip
    try:
        _method(owner, "corp", config, TokenNameFormat="${value.team}")
        owner.put("/v1/acl/policy/web", {"Name": "web", "Rules": POLICY})
        owner.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "web"}]})
        _bind(owner, "corp", "", "policy", "${value.team}")
        _bind(owner, "corp", "ops in list.groups", "role", "ops")
        _bind(owner, "corp", "root in list.groups", "management")

        def token(**claims: Any) -> str:
            return signed(issuer.keys[0], **{"iss": issuer.address, "aud": "orch", **claims})

        found = _login(owner, "corp", token(team="web", groups=["ops"]))
        assert (found["Name"], found["Type"], found["Global"]) == ("web", "client", True)
        assert (found["Policies"], [role["Name"] for role in found["Roles"]]) == (["web"], ["ops"])
        assert found["ExpirationTTL"] == "10m0s"
        assert Client(owner.address, found["SecretID"]).get("/v1/jobs").data == []
        root = _login(owner, "corp", token(groups=["root"]))
        assert (root["Type"], root["Policies"], root["Roles"]) == ("management", None, None)
        with pytest.raises(BadRequest, match=r"does not exist \(db\)"):
            _login(owner, "corp", token(team="db"))
        with pytest.raises(OrchError, match="from the issuer 'http://other'"):
            _login(owner, "corp", token(team="web", iss="http://other"))
        assert "Logged in with the JWT auth method corp" in _command(
            owner, token(team="web"), "-method=corp", "-login-token=-"
        )
        assert "choose with -method (available: none)" in _command(owner, "", "-type=ldap")
    finally:
        issuer.close()


def _command(owner: Client, text: str, *flags: str, **environment: str) -> str:
    command = [Path(sys.executable).with_name("orch"), "login", *flags]
    environment = {**os.environ, "NOMAD_ADDR": owner.address, **environment}
    ended = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, timeout=60)
    return ended.stdout or ended.stderr


def test_a_cluster_accepts_identities_verified_by_a_clusters_jwks(owner: Client) -> None:
    """The cluster acts as its own issuer: its published keys verify the identities that it signs."""
    keys = f"{owner.address}/.well-known/jwks.json"
    _method(owner, "peers", {"JWKSURL": keys, "BoundAudiences": ["nomadproject.io"], "ClaimMappings": {"sub": "sub"}})
    _bind(owner, "peers", 'value.sub matches "^node-introduction:.*:n7:"', "management")
    introduce = "/v1/acl/identity/client-introduction-token"
    assert _login(owner, "peers", owner.post(introduce, {"NodeName": "n7"}).data["JWT"])["Name"] == "JWT-peers"
    with pytest.raises(BadRequest, match=r"no binding rule grants this login a role or policy$"):
        _login(owner, "peers", owner.post(introduce, {"NodeName": "n8"}).data["JWT"])


# --- in a browser ----------------------------------------------------------------------------------------------------


class OidcLogin(NamedTuple):
    """A cluster with OIDC login through Vault: `token` is ann's Vault token, `secret` the OIDC client secret."""

    owner: Client
    token: str
    secret: str


@pytest.fixture(scope="module")
def world(owner: Client, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OidcLogin]:
    vault = RealVault(tmp_path_factory.mktemp("vault"))
    vault.start()
    try:
        token, client = _provider(vault)
        _open_to(owner, f"{vault.address}/v1/identity/oidc/provider/default", client)
        yield OidcLogin(owner, token, client["client_secret"])
    finally:
        vault.kill()


def _provider(vault: RealVault) -> tuple[str, dict[str, Any]]:
    """Set up Vault as an OIDC provider with user ann in group eng; return her token and the client credentials."""
    vault.call("POST", "sys/auth/userpass", {"type": "userpass"})
    vault.call("POST", "auth/userpass/users/ann", {"password": "pw"})
    login = vault.call("POST", "auth/userpass/login/ann", {"password": "pw"})["auth"]
    vault.call("POST", "identity/group", {"name": "eng", "member_entity_ids": [login["entity_id"]]})
    vault.call("POST", "identity/oidc/scope/groups", {"template": '{"groups": {{identity.entity.groups.names}}}'})
    wanted = {"redirect_uris": [BACK], "assignments": ["allow_all"], "key": "default"}
    vault.call("POST", "identity/oidc/client/orch", wanted)
    provider = {"scopes_supported": ["groups"], "allowed_client_ids": ["*"], "issuer": vault.address}
    vault.call("POST", "identity/oidc/provider/default", provider)
    return login["client_token"], vault.call("GET", "identity/oidc/client/orch")["data"]


def _open_to(owner: Client, issuer: str, client: dict[str, Any]) -> None:
    config = {
        "OIDCDiscoveryURL": issuer, "OIDCClientID": client["client_id"], "OIDCClientSecret": client["client_secret"],
        "OIDCScopes": ["groups"], "AllowedRedirectURIs": [BACK], "ListClaimMappings": {"groups": "groups"},
    }  # fmt: skip
    owner.put("/v1/acl/policy/eng", {"Name": "eng", "Rules": POLICY})
    _method(owner, "sso", config, Type="OIDC", Default=True)
    _bind(owner, "sso", "eng in list.groups", "policy", "eng")


def test_login_opens_the_browser_and_gives_a_token(world: OidcLogin) -> None:
    """The complete login flow, as a user runs it."""
    player, back = f"{sys.executable} {browser.__file__} %s", f"-oidc-callback-addr=localhost:{free_port()}"
    token = json.loads(_command(world.owner, "", "-json", back, BROWSER=player, VAULT_TOKEN=world.token))
    assert (token["Name"], token["Policies"]) == ("OIDC-sso", ["eng"])
    assert Client(world.owner.address, token["SecretID"]).get("/v1/jobs").data == []


def _begin(world: OidcLogin, **changed: str) -> tuple[str, dict[str, str]]:
    """Start a login; return the auth URL and the request fields needed to complete the login."""
    request = {"AuthMethodName": "sso", "RedirectURI": BACK, "ClientNonce": "mine", **changed}
    return Client(world.owner.address).post("/v1/acl/oidc/auth-url", request).data["AuthURL"], request


def _end(world: OidcLogin, place: str, begun: dict[str, str], **changed: str) -> str:
    """Log in at Vault and complete the login; return the token's name or the error message."""
    back = {name: value[0] for name, value in parse_qs(urlsplit(browser.log_in(place, world.token)).query).items()}
    request = {**begun, "State": back["state"], "Code": back["code"], **changed}
    try:
        return str(Client(world.owner.address).post("/v1/acl/oidc/complete-auth", request).data["Name"])
    except OrchError as error:
        return str(error)


def test_an_oidc_login_completes_once_and_only_for_the_client_that_started_it(world: OidcLogin) -> None:
    place, begun = _begin(world)
    assert "code_challenge=" in place and "mine" not in place
    state = parse_qs(urlsplit(place).query)["state"][0]
    assert "started by another client" in _end(world, place, begun, ClientNonce="yours")
    assert "started by another client" in _end(world, place, begun, RedirectURI="http://localhost:1/")
    assert "belongs to no login" in _end(world, place, begun, State="made.up")
    assert "belongs to no login" in _end(world, place, begun, State=state[:50] + "AAAA" + state[54:])
    assert "has the issuer" in _end(world, place, begun, Iss="http://other")
    assert _end(world, place, begun) == "OIDC-sso"
    assert "finished already" in _end(world, place, begun)
    assert "finished already" in _end(world, place, begun, State=f"{state}=")
    place, begun = _begin(world)
    assert "responded with status 400: invalid_grant" in _end(world, place, begun, Code="guessed")


def test_only_allowed_redirect_uris_are_accepted(world: OidcLogin) -> None:
    for place in ("http://evil/oidc/callback", "http://localhost:1/other", "http://localhost@evil/oidc/callback", "["):
        with pytest.raises(OrchError, match="the redirect URI"):
            _begin(world, RedirectURI=place)


def test_the_oidc_client_secret_is_redacted_and_survives_a_write_back(world: OidcLogin) -> None:
    shown = world.owner.get("/v1/acl/auth-method/sso").data
    assert shown["Config"]["OIDCClientSecret"] == "redacted"
    place = f"{world.owner.address}/v1/event/stream?topic=ACLAuthMethod"
    stream = Request(place, headers={"X-Nomad-Token": world.owner.token})
    with urlopen(stream, timeout=10) as events:
        stored = world.owner.put("/v1/acl/auth-method/sso", shown).data
        told = next(line.decode() for line in events if b"OIDCClientSecret" in line)
    assert world.secret not in json.dumps(stored) + told
    assert _end(world, *_begin(world)) == "OIDC-sso"
