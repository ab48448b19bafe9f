"""Tasks against a real Vault: they log in with orch's workload identities, and templates read secrets."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import threading
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path
from typing import Any, ClassVar
from urllib.error import HTTPError
from uuid import uuid4

import pytest

from orch.client.sync_client import Client
from orch.integrations.vault import VaultServer, open_vaults
from orch.runtime.vault.host import VaultHost
from tests.support.cluster import LocalCluster, local_cluster
from tests.support.vault import RealVault
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
ROLE = {
    "role_type": "jwt", "bound_audiences": ["vault.io"], "user_claim": "/nomad_job_id",
    "user_claim_json_pointer": True, "claim_mappings": {"nomad_namespace": "nomad_namespace"},
    "token_type": "service", "token_policies": ["apps"], "token_period": 1800,
}  # fmt: skip
POLICY = """
path "secret/*" { capabilities = ["read", "list"] }
path "pki/issue/web" { capabilities = ["update"] }
path "other/creds/reader" { capabilities = ["read"] }
"""

SHOW = "cat local/out >> local/seen; echo >> local/seen; exec sleep 600"
SHOW_TOKEN = "cat secrets/vault_token >> local/tokens; echo >> local/tokens; exec sleep 600"


@dataclass
class Place:
    """A cluster and a Vault; the cluster runs on its own thread."""

    vault: RealVault
    cluster: LocalCluster
    loop: asyncio.AbstractEventLoop
    options: dict[str, str]

    @property
    def attributes(self) -> dict[str, str]:
        (node,) = self.cluster.server.state().nodes()
        return dict(node.attributes)

    @property
    def client(self) -> Client:
        return Client(self.cluster.address)

    def do(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(60)

    def put(self, path: str, **data: Any) -> None:
        self.vault.call("PUT", f"secret/data/{path}", {"data": data})

    def run(self, name: str, script: str, *, template: str = "", **task: Any) -> str:
        """Run a job that has a `vault` block, and return the id of its allocation."""
        templates = [{"EmbeddedTmpl": template, "DestPath": "local/out", "Splay": 1}] if template else []
        whole = {
            "Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
            "Templates": templates, "Resources": {"CPU": 20, "MemoryMB": 16}, "KillTimeout": 1_000_000_000,
            "RestartPolicy": {"Attempts": 0, "Mode": "fail", "Interval": 60_000_000_000, "Delay": 1_000_000},
            **task, "Vault": task.get("Vault", {}),
        }  # fmt: skip
        self.client.put("/v1/jobs", {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Tasks": [whole]}]}})
        return wait_until(lambda: [one["ID"] for one in self.client.get(f"/v1/job/{name}/allocations").data])[0]

    def stop(self, name: str) -> None:
        self.client.delete(f"/v1/job/{name}")

    def state(self, alloc: str) -> Any:
        return (self.client.get(f"/v1/allocation/{alloc}").data["TaskStates"] or {}).get("main") or {}

    def events(self, alloc: str) -> str:
        return "\n".join(event["DisplayMessage"] for event in self.state(alloc).get("Events") or ())

    def file(self, alloc: str, path: str) -> str:
        """The contents of a task's file, or "" if the file does not exist."""
        place = self.cluster.folder / "n1" / "alloc" / alloc / "main" / path
        return place.read_text() if place.exists() else ""

    def wait(self, alloc: str, path: str, wanted: Callable[[str], Any]) -> str:
        """Wait until the contents of a task's file satisfy `wanted`, and return them."""
        try:
            return wait_until(lambda: wanted(text := self.file(alloc, path)) and [text], path)[0]
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.file(alloc, path)!r}; events: {self.events(alloc)}") from None

    def token(self, text: str) -> Any:
        """Look up a token in Vault; None if Vault does not know it."""
        try:
            return self.vault.call("GET", "auth/token/lookup-self", token=text)["data"]
        except HTTPError:
            return None

    def leases(self, path: str) -> list[str]:
        try:
            return [f"{path}/{key}" for key in self.vault.call("LIST", f"sys/leases/lookup/{path}")["data"]["keys"]]
        except HTTPError:
            return []

    def last_renewal(self, lease: str) -> str | None:
        """When Vault last renewed a lease. Raises: HTTPError if the lease has expired."""
        return self.vault.call("PUT", "sys/leases/lookup", {"lease_id": lease})["data"]["last_renewal"]


@pytest.fixture(scope="module")
def vault(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealVault]:
    server = RealVault(tmp_path_factory.mktemp("vault"))
    try:
        server.start()
        yield server
    finally:
        server.kill()


@pytest.fixture(scope="module")
def place(vault: RealVault, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    loop, stop, ready = asyncio.new_event_loop(), asyncio.Event(), threading.Event()
    found: list[LocalCluster] = []
    options = {f"vault.{name}address": vault.address for name in ("", "east.")}
    options |= {"vault.refresh": "1s", "vault.east.refresh": "1s"}

    async def run(directory: Path) -> None:
        async with local_cluster(directory, http=True, options=options) as cluster:
            found.append(cluster)
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=lambda: loop.run_until_complete(run(tmp_path_factory.mktemp("cluster"))))
    thread.start()
    assert ready.wait(60), "the cluster did not start"
    prepare(vault, found[0].address)
    yield Place(vault, found[0], loop, options)
    loop.call_soon_threadsafe(stop.set)
    thread.join(60)
    loop.close()


def prepare(vault: RealVault, orch: str) -> None:
    """Configure Vault as `docs/vault.md` tells operators to."""
    vault.call("POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
    vault.call("POST", "sys/auth/jwt-nomad", {"type": "jwt"})
    config = {"jwks_url": f"{orch}/.well-known/jwks.json", "default_role": "apps"}
    wait_until(lambda: _took(vault, "auth/jwt-nomad/config", config), "Vault to take orch's keys")
    wait_until(lambda: _took(vault, "secret/config", {}), "the KV engine to be ready")
    vault.call("PUT", "sys/policies/acl/apps", {"policy": POLICY})
    vault.call("PUT", "auth/jwt-nomad/role/apps", ROLE)


def _took(vault: RealVault, path: str, body: Any) -> bool:
    try:
        vault.call("PUT", path, body)
    except HTTPError:
        return False
    return True


def test_a_task_logs_in_and_reads_a_secret_and_its_token_is_revoked_at_exit(place: Place) -> None:
    place.put("app", password="sesame", port=5432)
    script = 'echo "$VAULT_TOKEN $VAULT_ADDR" > local/env; exec sleep 600'
    data = '{{ with secret "secret/data/app" }}{{ .Data.data.password }}:{{ .Data.data.port }}{{ end }}'
    alloc = place.run("reads", script, template=data)
    token, address = place.wait(alloc, "local/env", str.strip).split()
    assert (place.file(alloc, "local/out"), address) == ("sesame:5432", place.vault.address)
    assert place.file(alloc, "secrets/vault_token") == token
    about = place.token(token)
    assert about["policies"] == ["apps", "default"] and about["meta"]["nomad_namespace"] == "default"
    job = place.client.get("/v1/job/reads").data
    (identity,) = job["TaskGroups"][0]["Tasks"][0]["Identities"]
    assert (identity["Name"], identity["Audience"], identity["TTL"]) == ("vault_default", ["vault.io"], 3600 * 10**9)
    place.stop("reads")
    wait_until(lambda: place.token(token) is None, "the token to be revoked")


@pytest.mark.skipif(os.getuid() != 0 or shutil.which("runc") is None, reason="needs root and runc")
def test_a_task_with_filesystem_isolation_can_read_its_tokens(place: Place) -> None:
    identities = [{"Name": "bank", "Audience": ["bank.example.org"], "File": True}]
    script = "id -u > /local/seen; cat /secrets/vault_token >> /local/seen; cat /secrets/nomad_bank.jwt > /local/jwt"
    alloc = place.run("isolated", f"{script}; exec sleep 600", Driver="exec", Identities=identities)
    place.wait(alloc, "local/jwt", lambda text: text.count(".") == 2)
    assert place.file(alloc, "local/seen") == f"65534\n{place.file(alloc, 'secrets/vault_token')}"
    assert oct((place.cluster.folder / "n1" / "alloc" / alloc).stat().st_mode & 0o777) == "0o700"


def test_a_changed_secret_restarts_the_task_once(place: Place) -> None:
    place.put("changes/one", word="old")
    data = '{{ range secrets "secret/changes" }}{{ . }} {{ with secret (print "secret/changes/" .) }}'
    data += '{{ .Data.data.word }}{{ end }}{{ end }}{{ range secrets "secret/empty" }}{{ . }}{{ end }}'
    alloc = place.run("changes", SHOW, template=data)
    place.wait(alloc, "local/seen", lambda text: text == "one old\n")
    place.put("changes/one", word="new")
    place.wait(alloc, "local/seen", lambda text: text == "one old\none new\n")
    wait_until(lambda: "A template changed, so the task restarts" in place.events(alloc))
    wait_until(lambda: place.state(alloc).get("Restarts") == 1)


def test_secret_blocks_are_interpolated(place: Place) -> None:
    secrets = [
        {"Name": "db", "Provider": "vault", "Path": "secret/data/db", "Config": {"engine": "kv_v2"}},
        {"Name": "own", "Provider": "nomad", "Path": "nomad/jobs/block"},
    ]
    env = {"WORDS": "${secret.db.word} ${secret.db.port} ${secret.own.word}"}
    alloc = place.run("block", "echo $WORDS > local/words; exec sleep 600", Secrets=secrets, Env=env)
    told = 'The task waits for secret "db" at secret/data/db: '
    wait_until(lambda: told in place.events(alloc), place.events(alloc))
    place.put("db", word="open", port=5432)
    place.client.put("/v1/var/nomad/jobs/block", {"Items": {"word": "sesame"}})
    assert place.wait(alloc, "local/words", str.strip) == "open 5432 sesame\n"


def test_an_expiring_token_is_renewed_and_then_replaced(place: Place) -> None:
    place.vault.call(
        "PUT", "auth/jwt-nomad/role/short", {**ROLE, "token_period": 0, "token_ttl": 3, "token_max_ttl": 7}
    )
    place.put("short", word="lasting")
    script = "trap 'cat secrets/vault_token > local/heard' WINCH; while true; do sleep 0.1; done"
    vault = {"Role": "short", "ChangeMode": "signal", "ChangeSignal": "SIGWINCH"}
    data = '{{ with secret "secret/short" }}{{ .Data.data.word }}{{ end }}'
    alloc = place.run("short", script, template=data, Vault=vault)
    first = place.wait(alloc, "secrets/vault_token", str.strip)
    place.wait(alloc, "local/heard", lambda text: text not in ("", first) and place.token(text))
    wait_until(lambda: "the task has a new Vault token" in place.events(alloc))
    assert place.state(alloc)["Restarts"] == 0
    place.stop("short")


def test_a_revoked_token_is_replaced(place: Place) -> None:
    place.put("taken", word="kept")
    data = '{{ with secret "secret/taken" }}{{ .Data.data.word }}{{ end }}'
    alloc = place.run("taken", SHOW_TOKEN, template=data, Vault={"Cluster": "east"})
    (first,) = place.wait(alloc, "local/tokens", str.strip).split()
    place.vault.call("PUT", "auth/token/revoke", {"token": first})
    _, second = place.wait(alloc, "local/tokens", lambda text: len(text.split()) == 2).split()
    assert place.token(second) is not None and place.file(alloc, "local/out") == "kept"


def test_the_error_names_an_unknown_role(place: Place) -> None:
    alloc = place.run("nobody", "true", Vault={"Role": "nobody"})
    wait_until(lambda: place.state(alloc).get("Failed"), "the task to fail")
    assert 'role "nobody" could not be found (logging in at auth/jwt-nomad/login with role "nobody")' in place.events(
        alloc
    )


def test_a_denied_secret_is_reported_and_retried_until_the_policy_allows_it(place: Place) -> None:
    place.vault.call("POST", "sys/mounts/closed", {"type": "kv"})
    place.vault.call("PUT", "closed/app", {"word": "hidden"})
    data = '{{ with secret "closed/app" }}{{ .Data.word }}{{ end }}'
    alloc = place.run("closed", "exec sleep 600", template=data, Vault={"Env": False, "DisableFile": True})
    wait_until(
        lambda: "returned 403: 1 error occurred: * permission denied" in place.events(alloc), place.events(alloc)
    )
    place.vault.call("PUT", "sys/policies/acl/apps", {"policy": POLICY + 'path "closed/*" { capabilities = ["read"] }'})
    place.wait(alloc, "local/out", lambda text: text == "hidden")
    assert place.file(alloc, "secrets/vault_token") == ""


@pytest.mark.parametrize("late", ["policy", "engine"])
def test_a_kv_v2_path_needs_no_data_segment_when_vault_is_set_up_after_the_job(place: Place, late: str) -> None:
    name = f"late-{late}"
    policy = f'path "{name}/*" {{ capabilities = ["read", "list"] }}'

    def mount() -> None:
        place.vault.call("POST", f"sys/mounts/{name}", {"type": "kv", "options": {"version": "2"}})
        wait_until(lambda: _took(place.vault, f"{name}/data/apps/one", {"data": {"word": "found"}}), "the engine")

    def allow() -> None:
        place.vault.call("PUT", f"sys/policies/acl/{name}", {"policy": policy})

    before, after = (mount, allow) if late == "policy" else (allow, mount)
    place.vault.call("PUT", f"auth/jwt-nomad/role/{name}", {**ROLE, "token_policies": [name]})
    before()
    read = f'{{{{ with secret "{name}/apps/one" }}}}{{{{ .Data.data.word }}}}{{{{ end }}}}'
    templates = [
        {"EmbeddedTmpl": f'{{{{ secrets "{name}/apps" }}}}', "DestPath": "local/names", "ChangeMode": "noop"},
        {"EmbeddedTmpl": read, "DestPath": "local/out"},
    ]
    alloc = place.run(name, SHOW, Templates=templates, Vault={"Role": name})
    wait_until(lambda: f"vault.read({name}/apps/one)" in place.events(alloc), "a failed read")
    after()
    place.wait(alloc, "local/names", lambda text: text == "[one]")
    place.wait(alloc, "local/seen", lambda text: text == "found\n")
    place.stop(name)


@pytest.mark.parametrize("request_number", [1, 2, 3])
def test_a_list_is_not_empty_whenever_the_policy_is_granted(place: Place, request_number: int, monkeypatch) -> None:
    name, requests = f"granted-{request_number}", count(1)
    place.put(f"{name}/one", word="listed")
    place.vault.call("PUT", f"auth/jwt-nomad/role/{name}", {**ROLE, "token_policies": [name]})
    ask = VaultServer.ask

    def grant_and_ask(server, method, path, *args, **kwargs):
        if name in path and next(requests) == request_number:
            place.vault.call("PUT", f"sys/policies/acl/{name}", {"policy": POLICY})
        return ask(server, method, path, *args, **kwargs)

    monkeypatch.setattr(VaultServer, "ask", grant_and_ask)
    alloc = place.run(name, SHOW, template=f'{{{{ secrets "secret/{name}" }}}}', Vault={"Role": name})
    assert place.wait(alloc, "local/seen", str.strip).strip() == "[one]"
    place.stop(name)


def test_an_upgrade_to_kv_v2_reaches_waiting_tasks_and_lists_but_not_the_values_of_a_running_task(place: Place) -> None:
    place.vault.call("POST", "sys/mounts/old", {"type": "kv"})
    place.vault.call("PUT", "old/apps/one", {"word": "first"})
    place.vault.call("PUT", "sys/policies/acl/old", {"policy": 'path "old/*" { capabilities = ["read", "list"] }'})
    place.vault.call("PUT", "auth/jwt-nomad/role/old", {**ROLE, "token_policies": ["old"]})
    data = '{{ with secret "old/apps/one" }}{{ .Data.word }}{{ end }} {{ secrets "old/apps" }}'
    templates = [{"EmbeddedTmpl": data, "DestPath": "local/out", "ChangeMode": "noop"}]
    running = place.run("kv1", SHOW, Templates=templates, Vault={"Role": "old"})
    data = '{{ with secret "old/apps/two" }}{{ .Data.data.word }}{{ end }}'
    waiting = place.run("kv2", SHOW, template=data, Vault={"Role": "old"})
    place.wait(running, "local/seen", lambda text: text == "first [one]\n")
    wait_until(lambda: "vault.read(old/apps/two)" in place.events(waiting), "a failed read")
    place.vault.call("POST", "sys/mounts/old/tune", {"options": {"version": "2"}})
    wait_until(lambda: _took(place.vault, "old/data/apps/two", {"data": {"word": "second"}}), "the upgrade")
    place.wait(waiting, "local/out", lambda text: text == "second")
    place.wait(running, "local/out", lambda text: text == "first [one two]")
    place.stop("kv1")
    place.stop("kv2")


class TokenMaker(BaseHTTPRequestHandler):
    """A fake backend on which Vault creates and revokes dynamic credentials: the ACL API of another Nomad cluster."""

    made: ClassVar[list[str]] = []
    taken: ClassVar[list[str]] = []

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        name = uuid4().hex
        self.made.append(name)
        self.answer({"AccessorID": name, "SecretID": f"password-{name}"})

    def do_DELETE(self) -> None:
        self.taken.append(self.path.rpartition("/")[2].partition("?")[0])
        self.answer({})

    def answer(self, body: Any) -> None:
        data = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_: Any) -> None:
        return


@pytest.fixture(scope="module")
def credentials(place: Place) -> Iterator[str]:
    """The path of dynamic credentials."""
    with ThreadingHTTPServer(("127.0.0.1", 0), TokenMaker) as maker:
        threading.Thread(target=maker.serve_forever, daemon=True).start()
        place.vault.call("POST", "sys/mounts/other", {"type": "nomad"})
        access = {"address": f"http://127.0.0.1:{maker.server_port}", "token": "x"}
        place.vault.call("PUT", "other/config/access", access)
        place.vault.call("PUT", "other/role/reader", {"policies": ["reader"]})
        yield "other/creds/reader"
        maker.shutdown()


def test_leases_are_renewed_until_their_max_ttl(place: Place, credentials: str, monkeypatch) -> None:
    monkeypatch.setattr("orch.runtime.templates.watch.PERIOD", 3600)  # only the lease can cause a poll
    place.vault.call("PUT", "other/config/lease", {"ttl": "30s", "max_ttl": "36s"})  # enough for one renewal
    place.vault.call("PUT", "auth/jwt-nomad/role/brief", {**ROLE, "token_period": 30})
    data = f'{{{{ with secret "{credentials}" }}}}{{{{ .Data.secret_id }}}}{{{{ end }}}}'
    once = {"EmbeddedTmpl": data, "DestPath": "local/out", "Once": True}
    gate = {"EmbeddedTmpl": '{{ with secret "secret/gate" }}open{{ end }}', "DestPath": "local/gate"}
    readers = {
        "watched": {"template": data},
        "once": {"Templates": [once]},
        "in-block": {"Secrets": [{"Name": "db", "Provider": "vault", "Path": credentials}]},
        "unstarted": {"Templates": [once, gate], "Vault": {"Role": "brief"}},
    }
    allocs = {name: place.run(name, SHOW, **task) for name, task in readers.items()}
    token = place.wait(allocs["unstarted"], "secrets/vault_token", str.strip)
    wait_until(lambda: len(place.leases(credentials)) == len(readers), "a lease for each task", interval=0.1)
    for lease in place.leases(credentials):
        wait_until(partial(place.last_renewal, lease), "the lease's renewal", interval=0.1)
    wait_until(lambda: place.token(token).get("last_renewal"), "the token's renewal", interval=0.1)

    first, second = place.wait(allocs["watched"], "local/seen", lambda text: text.count("\n") == 2).split()
    assert first != second
    told = f"The Vault lease of {credentials} cannot be renewed"
    wait_until(lambda: all(told in place.events(alloc) for alloc in allocs.values()), told, interval=0.1)
    assert [place.state(allocs[name])["Restarts"] for name in ("once", "in-block")] == [0, 0]
    ending = place.file(allocs["unstarted"], "local/out")
    place.put("gate", word="open")
    assert place.wait(allocs["unstarted"], "local/seen", str.strip).strip() != ending != ""
    for name in readers:
        place.stop(name)
    wait_until(lambda: set(TokenMaker.taken) == set(TokenMaker.made), "Vault to take all passwords back")


def test_a_lease_that_expires_with_its_token_is_replaced(place: Place, credentials: str) -> None:
    place.vault.call("PUT", "other/config/lease", {"ttl": "1h", "max_ttl": "1h"})
    place.vault.call("PUT", "auth/jwt-nomad/role/lapses", {**ROLE, "token_period": 3})
    data = f'{{{{ with secret "{credentials}" }}}}{{{{ .Data.secret_id }}}}{{{{ end }}}}'
    alloc = place.run("lapses", SHOW, template=data, Vault={"Role": "lapses", "AllowTokenExpiration": True})
    place.wait(alloc, "local/seen", lambda text: len(set(text.split())) > 1)
    place.stop("lapses")


def test_a_token_that_is_revoked_before_the_start_is_replaced(place: Place) -> None:
    place.vault.call("PUT", "auth/jwt-nomad/role/early", {**ROLE, "token_period": 60})
    data = '{{ with secret "secret/early" }}{{ .Data.data.word }}{{ end }}'
    script = "echo $VAULT_TOKEN >> local/token; exec sleep 600"
    alloc = place.run("early", script, template=data, Vault={"Role": "early"})
    first = place.wait(alloc, "secrets/vault_token", str.strip)
    place.vault.call("PUT", "auth/token/revoke", {"token": first})
    second = place.wait(alloc, "secrets/vault_token", lambda text: text not in ("", first))
    place.put("early", word="late")
    assert place.wait(alloc, "local/token", str.strip) == f"{second}\n"
    assert place.file(alloc, "local/out") == "late"
    place.stop("early")
    wait_until(lambda: place.token(second) is None, "the token to be revoked")


def test_a_token_that_is_revoked_during_a_wait_for_other_data_is_replaced(place: Place) -> None:
    data = '{{ with nomadVar "nomad/jobs/patient" }}{{ .word }}{{ end }}'
    alloc = place.run("patient", "echo $VAULT_TOKEN >> local/token; exec sleep 600", template=data)
    first = place.wait(alloc, "secrets/vault_token", str.strip)
    wait_until(lambda: "nomad/jobs/patient" in place.events(alloc), "the template to wait")
    place.vault.call("PUT", "auth/token/revoke", {"token": first})
    place.client.put("/v1/var/nomad/jobs/patient", {"Items": {"word": "late"}})
    assert place.token(place.wait(alloc, "local/token", str.strip).strip()) is not None
    place.stop("patient")


def test_pki_certificates_are_issued(place: Place) -> None:
    place.vault.call("POST", "sys/mounts/pki", {"type": "pki"})
    place.vault.call("POST", "pki/root/generate/internal", {"common_name": "root.example.org", "ttl": "1h"})
    place.vault.call("POST", "pki/roles/web", {"allowed_domains": "example.org", "allow_subdomains": True, "ttl": "4s"})
    data = '{{ with pkiCert "pki/issue/web" "common_name=a.example.org" }}{{ .Cert }}{{ .Key }}{{ .CA }}{{ end }}'
    alloc = place.run("certificate", "exec sleep 600", template=data)
    first = place.wait(alloc, "local/out", lambda text: text.count("-----BEGIN") == 3)
    place.wait(alloc, "local/out", lambda text: text.count("-----BEGIN") == 3 and text != first)
    place.stop("certificate")


def test_tasks_keep_token_and_secrets_across_an_agent_restart(place: Place) -> None:
    place.put("stays", word="old")
    data = '{{ with secret "secret/stays" }}{{ .Data.data.word }}{{ end }}'
    alloc = place.run("stays", SHOW, template=data)
    place.wait(alloc, "local/seen", str.strip)
    token = place.file(alloc, "secrets/vault_token")

    async def replace_agent() -> None:
        await place.cluster.nodes["n1"].close()
        place.cluster.start_node("n1", options=place.options)

    place.do(replace_agent())
    place.put("stays", word="new")
    place.wait(alloc, "local/seen", lambda text: text == "old\nnew\n")
    assert place.file(alloc, "secrets/vault_token") == token
    wait_until(lambda: place.state(alloc).get("Restarts") == 1)


def test_tasks_survive_a_vault_outage(place: Place) -> None:
    place.put("away", word="old")
    data = '{{ with secret "secret/away" }}{{ .Data.data.word }}{{ end }}'
    running = place.run("away", SHOW, template=data)
    place.wait(running, "local/seen", str.strip)
    host = VaultHost(open_vaults({"vault.address": place.vault.address}))
    told: list[str] = []
    host.look(lambda: told.append(host.attributes["vault.accessible"]))
    place.vault.kill()
    waiting = place.run("later", SHOW, template=data)
    reason = f"Waiting for a Vault token: Vault at {place.vault.address} is unreachable: Connection refused"
    wait_until(lambda: reason in place.events(waiting), place.events(waiting))
    host.look(lambda: told.append(host.attributes["vault.accessible"]))
    place.client.put(f"/v1/client/allocation/{running}/restart", {})
    place.wait(running, "local/seen", lambda text: text == "old\nold\n")
    place.vault.start()
    place.put("away", word="new")
    place.wait(waiting, "local/seen", str.strip)
    place.wait(running, "local/seen", lambda text: text == "old\nold\nnew\n")
    host.look(lambda: told.append(host.attributes["vault.accessible"]))
    host.look(lambda: told.append("again"))
    assert told == ["true", "false", "true"] and host.attributes["vault.version"] == place.attributes["vault.version"]


def test_an_expired_batch_token_is_replaced_without_a_task_restart(place: Place) -> None:
    role = {**ROLE, "token_period": 0, "token_ttl": 2, "token_max_ttl": 2, "token_type": "batch"}
    place.vault.call("PUT", "auth/jwt-nomad/role/batch", role)
    place.put("ends", word="old")
    data = '{{ with secret "secret/ends" }}{{ .Data.data.word }}{{ end }}'
    templates = [{"EmbeddedTmpl": data, "DestPath": "local/out", "ChangeMode": "noop"}]
    alloc = place.run("ends", "exec sleep 600", Templates=templates, Vault={"Role": "batch"})
    first = place.wait(alloc, "secrets/vault_token", str.strip)
    wait_until(lambda: place.token(first) is None, "the token to end")
    place.put("ends", word="new")
    place.wait(alloc, "local/out", lambda text: text == "new")
    assert place.file(alloc, "secrets/vault_token") != first
    assert place.state(alloc)["Restarts"] == 0 and "new Vault token" not in place.events(alloc)
    place.stop("ends")


def test_no_error_shows_a_secret(place: Place) -> None:
    place.put("shown", word="hidden")
    data = '{{ with secret "secret/shown" }}{{ .Data.data.word | parseInt }}{{ end }}'
    alloc = place.run("shown", "true", template=data)
    wait_until(lambda: place.state(alloc).get("Failed"), "the task to fail")
    assert "parseInt: [redacted] is not an integer" in place.events(alloc) and "hidden" not in place.events(alloc)


def test_a_template_can_create_a_token(place: Place) -> None:
    place.vault.call(
        "PUT", "sys/policies/acl/minter", {"policy": 'path "auth/token/create" { capabilities = ["update"] }'}
    )
    place.vault.call("PUT", "auth/jwt-nomad/role/minter", {**ROLE, "token_policies": ["minter"]})
    data = (
        '{{ with secret "auth/token/create" "ttl=10000h" }}'
        "{{ .Auth.ClientToken }} {{ .Auth.Renewable }} {{ gt (len .Warnings) 0 }} {{ if .WrapInfo }}wrapped{{ end }}"
        "{{ end }}"
    )
    alloc = place.run("minter", SHOW, template=data, Vault={"Role": "minter"})
    token, *rest = place.wait(alloc, "local/seen", bool).split()
    assert (place.token(token)["path"], rest) == ("auth/token/create", ["true", "true"])
    place.stop("minter")
