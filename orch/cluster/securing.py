"""`up -secure`: a CA, certificates, ACLs and the first token, kept as the operator's context.

The context is stored before any host depends on its CA or its token, so an interrupted command can be repeated.
"""

from __future__ import annotations

import ipaddress
import itertools
import uuid
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from orch.actors.hosts import host_certificates
from orch.actors.hosts.host_calls import on_hosts
from orch.cluster.changes import Changes
from orch.cluster.inventory import take_inventory
from orch.common.owner import owner_secret, ray_token
from orch.common.platform import certificates
from orch.config.files import Layer, Setting, load
from orch.config.files.layers import ACL, SERVER_OPTION, TLS, flag, to_settings
from orch.model.errors import BadRequest, Forbidden, NotFound, UserError
from orch.model.options.server import TLS_CA_FILE, TLS_CERT_FILE, TLS_KEY_FILE, TLS_VERIFY_CLIENT, TOKEN_MAX_TTL
from orch.sdk.client import api
from orch.sdk.client.contexts import Context, Contexts
from orch.sdk.client.environment import variable
from orch.sdk.client.settings import Settings, resolve

CONTEXT: Final = "admin"
SOURCE: Final = "flag -secure"
CA_DAYS: Final = 3650
CERTIFICATE_DAYS: Final = 730
MAX_NAMED_HOSTS: Final = 200
"""TLS libraries limit the size of a certificate. Contexts verify the region's name, so they work with any host."""
FILES: Final = {
    SERVER_OPTION + TLS_CA_FILE.name: host_certificates.CA_FILE,
    SERVER_OPTION + TLS_CERT_FILE.name: host_certificates.CERT_FILE,
    SERVER_OPTION + TLS_KEY_FILE.name: host_certificates.KEY_FILE,
}
DEFAULTS: Final = {
    "http_host": "0.0.0.0",
    SERVER_OPTION + TLS_VERIFY_CLIENT.name: "1",
    SERVER_OPTION + TOKEN_MAX_TTL.name: "8760h",
}
"""Settings that apply unless the operator has chosen other values."""


def prepare(changes: Changes, environment: Mapping[str, str]) -> tuple[Changes, str]:
    """Give each host a certificate. Returns the changes with ACLs and TLS, and the name of the operator's context.

    Raises: UserError.
    """
    named = {**load(changes.config_paths).values, **changes.flags}
    inventory = take_inventory(named["data_dir"].value if "data_dir" in named else "")
    if inventory.found.invalid and not changes.skips_invalid_hosts:
        raise UserError("\n".join(inventory.found.invalid.values()))
    stored = inventory.stored.values if inventory.stored else {}
    chosen = {**stored, **named}
    reports = {host: report for host, report in inventory.reports.items() if report.is_enabled}
    directory = str(Path(inventory.data_dir, "tls"))
    flags = secure_flags(changes.flags, [chosen, *(report.layer for report in reports.values())], directory)
    requests = on_hosts([(host, host_certificates.signing_request, (directory,)) for host in reports])

    contexts = Contexts(environment)
    name, context = _operator_context(contexts, {request.ca for request in requests if request.ca}, directory)
    ca = certificates.KeyPair(context.ca, context.ca_key)
    region = to_settings(next((report.over(chosen) for report in reports.values()), chosen)).region
    own = certificates.new_client(ca, region, CERTIFICATE_DAYS)
    server_name = f"server.{region}.nomad"
    contexts.save(name, replace(context, cert=own.certificate, key=own.key, server_name=server_name))

    # A host without a server forwards connections to any server, so each certificate names all hosts.
    names = [server_name, f"client.{region}.nomad", "localhost", "127.0.0.1"]
    for host, request in itertools.islice(zip(reports, requests, strict=True), MAX_NAMED_HOSTS):
        names += [host.address, request.hostname]
    on_hosts(
        [
            (host, host_certificates.install, (directory, ca.certificate, _issue(ca, request.public_key, names)))
            for host, request in zip(reports, requests, strict=True)
        ]
    )
    return replace(changes, flags=flags), name


def secure_flags(flags: Layer, layers: list[Layer], directory: str) -> Layer:
    """The flags with those that -secure implies. `layers` has the cluster's settings, then each host's own.

    Raises: UserError if the settings contradict -secure.
    """
    for key in (ACL, TLS):
        if flag(flags, key) is False:
            raise UserError(
                f"-secure turns on ACLs and TLS, which {flags[key].source} turns off: omit one of the flags"
            )
    paths = {key: str(Path(directory, name)) for key, name in FILES.items()}
    for layer, key in itertools.product(layers, paths):
        if key in layer and layer[key].source != SOURCE:
            raise UserError(
                f"-secure creates its own certificates, but {layer[key].source} names {layer[key].value}. "
                "To keep your certificates, omit -secure"
            )
    defaults = {key: value for key, value in DEFAULTS.items() if key not in layers[0]}
    implied = {**defaults, **paths, ACL: "1", TLS: "1"}
    return {**{key: Setting(value=value, source=SOURCE) for key, value in implied.items()}, **flags}


def finish(name: str, address: str, environment: Mapping[str, str]) -> None:
    """Give the context the running cluster's address and a management token, and use it. Raises: OrchError."""
    contexts = Contexts(environment)
    context = replace(contexts.load(name), address=address)
    contexts.save(name, context)
    contexts.use(name)
    only_context = {"XDG_CONFIG_HOME": environment.get("XDG_CONFIG_HOME", ""), "ORCH_CONTEXT": name}
    client = resolve(Settings(), only_context).client()
    client.token = owner_secret(ray_token(environment))
    with suppress(BadRequest):  # already bootstrapped
        api.put_acl_bootstrap({"BootstrapSecret": context.token}).send(client)
    for token in filter(None, (context.token, variable(environment, "TOKEN"))):
        client.token = token
        with suppress(Forbidden, NotFound):
            if api.get_acl_token_self().send(client)["Type"] == "management":
                contexts.save(name, replace(context, token=token))
                return
    raise UserError(
        f'ACLs and TLS are on, but the context "{name}" lacks a token, because ACLs were bootstrapped earlier: '
        "set ORCH_TOKEN to a management token, and run `orch up -secure` again"
    )


def _operator_context(contexts: Contexts, trusted: set[str], directory: str) -> tuple[str, Context]:
    """The context with the key of the CA that the hosts trust, or a new context if the hosts trust no CA."""
    taken = contexts.names()
    if not trusted:
        names = itertools.chain([CONTEXT], (f"{CONTEXT}-{number}" for number in itertools.count(2)))
        ca = certificates.new_ca(f"orch CA {uuid.uuid4()}", CA_DAYS)
        context = Context(address="https://127.0.0.1:4646", token=str(uuid.uuid4()), ca=ca.certificate, ca_key=ca.key)
        return next(name for name in names if name not in taken), context
    for name in taken:
        if contexts.path(name, "ca_key") and {(context := contexts.load(name)).ca} == trusted:
            return name, context
    raise UserError(
        f"no context in {contexts.directory} has the key of the hosts' CA. Run `orch up -secure` as the user and on "
        "the host that ran it first, or omit -secure: ACLs and TLS stay on. If the key is lost, delete "
        f"{Path(directory, host_certificates.CA_FILE)} on every host; all members then need new invitations"
    )


def _issue(ca: certificates.KeyPair, public_key: str, names: Iterable[str]) -> str:
    addresses = []
    dns_names = []
    for name in filter(str.isascii, dict.fromkeys(names)):
        try:
            addresses.append(str(ipaddress.ip_address(name)))
        except ValueError:
            dns_names.append(name)
    return certificates.issue(ca, public_key, dns_names, CERTIFICATE_DAYS, addresses=addresses, is_server=True)
