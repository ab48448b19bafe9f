"""The inputs that keep an operation pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.service import Identity
from orch.model.options import server as options
from orch.model.spec.intake.settings import ServerSettings
from orch.model.values import DEFAULT_REGION, Json

if TYPE_CHECKING:
    from orch.model.jobs.job import Job
    from orch.model.spec.intake.prepare import PreparedJob


class Settings(NamedTuple):
    """The server options that operations depend on."""

    region: str
    has_acl: bool
    token_min_ttl: int
    token_max_ttl: int
    jobs: ServerSettings
    """The options of job validation, without the cluster's state: see `Context.job_settings`."""
    has_owner: bool = False
    """Whether the servers accept the owner's secret, so that a management token exists before the ACL bootstrap."""

    @classmethod
    def of(cls, given: Mapping[str, object]) -> Settings:
        """Parse a server's options."""
        region = str(given.get("region", DEFAULT_REGION))
        limits: Json = {option.name: option.of(given) for option in options.JOB_LIMITS}
        jobs = ServerSettings(
            region=region,
            vault_clusters=None,
            vault_identity=_identity(options.VAULT_AUDIENCE.text(given), options.VAULT_TTL.of(given)),
            consul_service_identity=_identity(
                options.CONSUL_SERVICE_AUDIENCE.of(given), options.CONSUL_SERVICE_TTL.of(given)
            ),
            consul_task_identity=_identity(options.CONSUL_TASK_AUDIENCE.of(given), options.CONSUL_TASK_TTL.of(given)),
            **limits,
        )
        return cls(
            region=region,
            has_acl=options.ACL_ENABLED.of(given),
            token_min_ttl=options.TOKEN_MIN_TTL.of(given),
            token_max_ttl=options.TOKEN_MAX_TTL.of(given),
            jobs=jobs,
        )


def _identity(audience: str, ttl: int) -> Identity | None:
    """The default identity with which tasks or services log in to Vault or Consul, if an audience is configured."""
    names = tuple(name.strip() for name in audience.split(","))
    return Identity.model_construct(audience=names, ttl=ttl) if audience else None


DEFAULT_SETTINGS: Final = Settings.of({})


class CheckedJob(NamedTuple):
    """The validation of a job's JSON or of a stored version, done in advance: a large job would block the leader.

    `is_same` is the result of `stored.asks_same` for the prepared job, if `stored` is set.
    """

    document: object
    settings: ServerSettings
    prepared: PreparedJob
    stored: Job | None = None
    is_same: bool = False


@dataclass(frozen=True, slots=True)
class Context:
    """The time in ns, new IDs, the cluster's settings, and the job that was validated in advance."""

    now: int
    ids: Callable[[], str]
    settings: Settings = DEFAULT_SETTINGS
    checked: CheckedJob | None = None

    def job_settings(self, snapshot: Snapshot) -> ServerSettings:
        """The current settings that job validation depends on."""
        return replace(
            self.settings.jobs,
            namespaces={namespace.name: namespace for namespace in snapshot.namespaces()},
            node_pools={pool.name: pool for pool in snapshot.node_pools()},
            scheduler=snapshot.scheduler_config(),
            level=snapshot.level,
        )

    def prepared(self, document: object, settings: ServerSettings) -> PreparedJob | None:
        """The result of the validation in advance, if it was of this document and the settings have not changed."""
        checked = self.checked
        return checked.prepared if checked and checked.document is document and checked.settings == settings else None

    def asks_same(self, stored: Job, job: Job) -> bool:
        """`stored.asks_same(job)`, without comparing the jobs again if they were compared in advance."""
        if self.checked and self.checked.stored is stored and self.checked.prepared.job is job:
            return self.checked.is_same
        return stored.asks_same(job)
