"""The join protocol. The initiator fetches the target's offer and checks it; only then does either region write."""

from __future__ import annotations

import asyncio
import logging
import uuid
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, suppress
from typing import Final

from msgspec.structs import replace

from orch.common.protocols import to_region
from orch.common.protocols.region_messages import Broken, Caller, Hello, Open
from orch.common.protocols.to_region import JoinRequest
from orch.common.storage.audit_log import outcome_of
from orch.core.acl.principals import is_on, principal_of_secret
from orch.core.operations.federation import CreateRegionKey
from orch.core.regions import membership
from orch.core.regions.joining import Offer, agree, offer_of
from orch.core.state.apply.federation import federation_state
from orch.model.errors import Conflict, Forbidden, OrchError, Timeout, UserError
from orch.model.method import Binding, Method, R
from orch.model.options.server import REPLICATION_TOKEN
from orch.model.regions.federation import PROTOCOL, Region, RegionUnreachable
from orch.model.util.backoff import Backoff
from orch.server.regions.interface import LocalRegion
from orch.server.regions.probe import parse_address

log: Final = logging.getLogger("orch.regions")

STEPS: Final = (to_region.OFFER.name, to_region.COMMIT.name)
"""The steps of a join that the target authorizes, and records in its audit log."""
CONNECT_SECONDS: Final = 10.0
STEP_SECONDS: Final = 30.0
SETTLE_SECONDS: Final = 5.0
"""How long a join waits for the first replication, so that the operator's next command sees the result."""
FIRST_RETRY_SECONDS, LAST_RETRY_SECONDS = 0.5, 15.0


async def join(regions: LocalRegion, address: str, token: str) -> tuple[str, ...]:
    """Federate with the region of the server at an API address; returns warnings. Joining again changes nothing.

    Raises: UserError that says why the regions cannot federate, or a SystemFailure.
    """
    server, address = regions.server, parse_address(address)
    hello = await regions.links.probe(address)
    await server.replica.read_barrier()
    if hello.region == regions.name:
        raise _same_name(hello, address, server.state().cluster_id)
    was_unverified = regions.is_unverified
    with regions.joining():
        request = JoinRequest(offer=await _offer(regions, with_objects=False), token=token)
        theirs = await _call(regions, hello.region, address, to_region.OFFER, request)
        await _check_reachable(regions, theirs.own)
        agreement = agree(await _offer(regions, with_objects=bool(regions.authoritative_option)), theirs)
        await _create_key(regions)
        request = JoinRequest(offer=await _offer(regions, with_objects=False), token=token)
        records = await _call(regions, hello.region, address, to_region.COMMIT, request)
        await regions.merge(records, was_unverified=was_unverified)
        log.info('joined region "%s" at %s', hello.region, address)
        with suppress(OrchError):  # the join is complete
            await asyncio.gather(settle(regions), _call(regions, hello.region, address, to_region.SETTLE, request))
        await regions.spread()  # the other side's members know this region by now
    return agreement.warnings


def _same_name(hello: Hello, address: str, cluster_id: str) -> Conflict:
    if hello.cluster_id == cluster_id:
        return Conflict(f"{address} is a server of this region. Servers of a region join by `orch up` or `orch agent`")
    return Conflict(
        f'duplicate region name "{hello.region}": {address} is another cluster with the name of this region. Start '
        "each cluster with its own -region"
    )


async def _call(
    regions: LocalRegion, region: str, address: str, method: Method[JoinRequest, R], request: JoinRequest
) -> R:
    try:
        channel = await regions.links.connect(region, (address,), CONNECT_SECONDS)
    except RegionUnreachable:
        reason = (
            "without TLS it accepts only loopback connections"
            if regions.links.credentials is None
            else f'region "{regions.name}" has a foreign CA for it. Put the CA certificate in its tls.ca_file'
        )
        raise UserError(f'region "{region}" rejected the connection: {reason}') from None
    first = Open(
        protocol=PROTOCOL,
        region=regions.name,
        target=region,
        service=method.name,
        key=regions.key,
        payload=method.encode_request(request),
    )
    try:
        with closing(await channel.open(first, STEP_SECONDS)) as stream:
            return method.decode_response((await stream.receive()).data)
    except Broken as error:
        raise Timeout(f'region "{region}" did not respond ({error}): repeat the join') from error


async def _offer(regions: LocalRegion, *, with_objects: bool) -> Offer:
    servers = await regions.own_servers()
    state = regions.server.state()
    offer = offer_of(
        state,
        membership.applicant(state, regions.name, regions.key, servers),
        has_acl=is_on(regions.server.settings),
        authoritative=regions.authoritative_option,
        with_objects=with_objects,
    )
    return replace(offer, is_unverified=regions.is_unverified)


async def _check_reachable(regions: LocalRegion, theirs: Region) -> None:
    """The address that the operator gave may work while the advertised addresses do not."""
    try:
        await regions.links.connect(theirs.name, [one.address for one in theirs.servers], CONNECT_SECONDS)
    except RegionUnreachable as error:
        raise UserError(
            f'from region "{regions.name}", {error}. Regions connect in both directions: check the firewall, and '
            f'bind_addr or advertise.http in region "{theirs.name}"'
        ) from None


async def _create_key(regions: LocalRegion) -> None:
    if not regions.key:
        await regions.server.execute(CreateRegionKey())
        await regions.server.replica.read_barrier()


def bindings(regions: LocalRegion, caller: Caller) -> Iterator[Binding]:
    """The target's side of the steps of a join."""
    yield to_region.OFFER.bind(lambda request: _audited(regions, caller, to_region.OFFER, request, _respond_to_offer))
    yield to_region.COMMIT.bind(lambda request: _audited(regions, caller, to_region.COMMIT, request, _commit))
    yield to_region.SETTLE.bind(lambda _: _settle_for(regions, caller))


async def _settle_for(regions: LocalRegion, caller: Caller) -> None:
    await regions.server.replica.read_barrier()
    regions.authenticate(caller)
    await settle(regions)


async def _audited(
    regions: LocalRegion,
    caller: Caller,
    method: Method[JoinRequest, R],
    request: JoinRequest,
    step: Callable[[LocalRegion, Offer], Awaitable[R]],
) -> R:
    await regions.server.replica.read_barrier()
    accessor, status = "", None
    try:
        if request.offer.own.name != caller.region:
            raise Forbidden(f'region "{caller.region}" cannot join under the name "{request.offer.own.name}"')
        accessor = _authorize(regions, request.token)
        if regions.server.audit is not None:
            regions.server.audit.check_writable()
        with regions.joining():
            response = await step(regions, request.offer)
        status = 200
        return response
    except OrchError as error:
        status = error.status
        raise
    finally:
        record(regions, caller.region, method.name, status, accessor)


async def _respond_to_offer(regions: LocalRegion, theirs: Offer) -> Offer:
    was_unverified = regions.is_unverified
    await _check_reachable(regions, theirs.own)
    ours = await _offer(regions, with_objects=bool(regions.authoritative_option or theirs.authoritative))
    if was_unverified and not ours.is_unverified:  # the offer would contain the new token
        _authorize(regions, "")
    return ours


async def _commit(regions: LocalRegion, theirs: Offer) -> tuple[Region, ...]:
    was_unverified = regions.is_unverified
    await _create_key(regions)
    ours = replace(await _offer(regions, with_objects=False), authoritative="")
    records = agree(ours, replace(theirs, authoritative="")).regions  # the initiator compared the objects
    await regions.merge(records, was_unverified=was_unverified)
    log.info('region "%s" joined', theirs.own.name)
    return records


def _authorize(regions: LocalRegion, token: str) -> str:
    """The token's accessor ID. A member can read every global token, so a join needs a management token if any exists.

    Raises: Forbidden.
    """
    server = regions.server
    if not is_on(server.settings) or regions.is_unverified:
        return ""
    with suppress(UserError):
        principal = principal_of_secret(server.state(), token, server.clock.now(), server.owner_secret)
        if principal.acl.is_management:
            return principal.accessor
    raise Forbidden(
        f'Permission denied: joining region "{regions.name}" needs a management token of that region. Pass the '
        "token as -peer-token, or set acl.replication_token for retry_join"
    )


def record(regions: LocalRegion, peer: str, step: str, status: int | None, accessor: str = "") -> None:
    """Write a step of a join to the audit log. `status` is None if the outcome is unknown."""
    if regions.server.audit is None:
        return
    outcome, peer = outcome_of(status), peer[:64]
    entry = {
        "request_id": str(uuid.uuid4()),
        "kind": "write",
        "outcome": outcome,
        "status": status,
        "accessor": accessor,
        "remote": f"region {peer}",
        "method": "RPC",
        "route": f"region.{step}",
        "object": {"region": peer},
    }
    regions.server.audit.write(regions.server.clock.now(), entry, is_minor=outcome in ("denied", "failure"))


async def settle(regions: LocalRegion) -> None:
    """Tell the other members about a join, and wait briefly for the first replication."""
    await regions.spread()
    with suppress(TimeoutError):
        async with asyncio.timeout(SETTLE_SECONDS):
            while regions.authoritative in regions.peers():
                if regions.source() and federation_state(regions.server.state()).source_index:
                    return
                await regions.server.replica.changed(SETTLE_SECONDS)


async def retry_join(regions: LocalRegion, address: str, *, into: dict[str, str]) -> None:
    """Join a configured address, with backoff. `into` holds the last error of each address that has not joined."""
    backoff = Backoff(FIRST_RETRY_SECONDS, LAST_RETRY_SECONDS)
    while True:
        try:
            if not _is_settled(regions, await regions.links.probe(parse_address(address))):
                token = REPLICATION_TOKEN.text(regions.server.settings)
                for warning in await join(regions, address, token):
                    log.warning("%s", warning)
                record(regions, address, "retry_join", 200)
        except OrchError as error:
            if into.get(address) != str(error):
                log.warning("retry_join: cannot join %s yet: %s", address, error)
            into[address] = str(error)
        else:
            into.pop(address, None)
            return
        await asyncio.sleep(backoff.take())


def _is_settled(regions: LocalRegion, hello: Hello) -> bool:
    """Whether the address is this cluster or a known cluster. A removal by `force-leave` is never undone here."""
    state = regions.server.state()
    own, theirs = (state.rows("regions").get(name) for name in (regions.name, hello.region))
    is_removed = own is not None and own.has_left
    return is_removed or hello.cluster_id in (state.cluster_id, theirs and theirs.cluster_id)
