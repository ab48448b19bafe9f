"""Container images: pulled once for all tasks that need them, and removed some time after their last use."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import re
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import msgspec
import requests
from docker.credentials.errors import StoreError
from docker.errors import APIError, DockerException, ImageNotFound, NotFound

from orch.drivers.containers.api import PullProgress, failure_in
from orch.drivers.containers.download import POLL_INTERVAL, check, download
from orch.drivers.containers.image_access import ImageAccess, Requester
from orch.drivers.containers.image_archive import BadArchive, retagged
from orch.drivers.containers.registry_login import Credentials
from orch.drivers.containers.schema import CommonConfig
from orch.drivers.schema import is_true, merged
from orch.model.errors import DriverError
from orch.model.options.drivers import IMAGE_DELAY
from orch.model.spec.files.durations import parse_duration
from orch.model.util.sizes import MIB
from orch.model.values import SECOND
from orch.node.fs.confined import Confined, EscapesDirectory

Reporter = Callable[[str], None]
SpaceCheck = Callable[[int], None]
"""Receives the bytes of a pull so far, and raises DriverError to end the pull."""

PROGRESS_PERIOD: Final = 10.0
REMOVE_DELAY: Final = IMAGE_DELAY.default / SECOND
IN_USE: Final = 409
"""The status with which a daemon rejects the removal of an image that a container uses."""
LOGIN: Final = {"username": "username", "password": "password", "email": "email", "server_address": "serveraddress"}
"""Maps the keys of an `auth` block to the daemon's field names."""
SCHEMES: Final = ("https://", "http://", "docker://")
ARCHIVES: Final = ("docker-archive:", "oci-archive:")
"""Podman's transports for an image in a file."""
LOADED: Final = "orch.invalid/loaded"
"""The repository of loaded images. No registry has this name, so no pull can write its tags."""


class _Image(NamedTuple):
    name: str
    id: str


@final
class Images:
    """The images of one container daemon.

    Only images that orch pulled are ever removed. `ledger` stores their names, so that a later agent can remove them.
    An image that is unused for `remove_delay` is overdue. Overdue images stay while the disk `has_room`.
    """

    def __init__(
        self,
        client: Any,
        address: str,
        *,
        remove_delay: float | None = REMOVE_DELAY,
        ledger: Path | None = None,
        credentials: Credentials | None = None,
        idle_seconds: float = 0,
        tls: tuple[str, ...] = (),
        has_room: Callable[[], bool] | None = None,
    ) -> None:
        self._client = client
        self._download = partial(download, address, idle_seconds=idle_seconds, tls=tls)
        self._credentials = credentials or Credentials()
        self._remove_delay = remove_delay
        self._locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)
        self._users: Counter[str] = Counter()
        self._pulled = _Ledger(ledger)
        self._access = ImageAccess(ledger and ledger.with_suffix(".access"))
        self._guard = threading.Lock()
        self._has_room = has_room
        self._overdue = dict.fromkeys(self._pulled.names if has_room and remove_delay is not None else ())
        """Least recently used first. The age of an earlier agent's images is unknown."""
        self._trim_timer: threading.Timer | None = None
        for name in tuple(self._pulled.names):  # a timer may already remove a name
            self._remove_later(name)

    def provide(
        self,
        config: CommonConfig,
        task_dir: str,
        report: Reporter,
        cancellation: threading.Event,
        check_space: SpaceCheck | None = None,
        *,
        namespace: str,
    ) -> str:
        """Pull or load the task's image if necessary. Returns the daemon's name for the image, or its ID.

        `report` receives progress messages; `cancellation` cancels the pull. Raises: DriverError.
        """
        name = image_name(config)
        task = Requester(namespace, task_dir)
        if name.startswith(ARCHIVES):
            return list(self._load(task, name.partition(":")[2], cancellation).values())[-1]
        with self._guard:
            self._users[name] += 1
        for interrupted in tuple(self._access.interrupted):
            with self._locked(interrupted, cancellation):
                self._access.end_pull(interrupted, self._id_of(interrupted), None)
        own_tag = _own_tag(namespace, name)
        is_latest = split_image(name)[1] == "latest"
        wants_newest = is_true(config.get("force_pull")) or is_latest
        if config.get("load"):
            wants_newest = False
            if image_id := self._load(task, str(config["load"]), cancellation).get(own_tag):
                return image_id
        if login := _login(config):
            task = task._replace(login=_digest(*sorted(login.items())))
        with self._locked(name, cancellation):
            usable = self._id_of(own_tag) if self._access.is_loaded(own_tag) else ""
            if not usable and name in self._overdue:  # the tag may have moved, however long the disk has had room
                wants_newest = True
            # `latest` moves in its registry, but an image that was built or loaded here may be in no registry.
            may_be_outdated = is_latest and not usable and name in self._pulled.names
            usable = usable or self._permitted(name, task)
            if usable and not wants_newest:
                return usable
            earlier_id = self._id_of(name) if name in self.removable() else ""
            problem = self._pull_for(task, name, partial(self._pull, name, config, report, cancellation, check_space))
            if problem and usable and not may_be_outdated and not is_true(config.get("force_pull")):
                report(f"The pull of {name} failed, so the task runs this node's copy, which may be older: {problem}")
                return usable
            if problem:
                is_missing = "not found" in problem.lower()
                raise DriverError(f"cannot pull the image {name}: {problem}", recoverable=not is_missing)
            self._access.forget_load(own_tag)
            image = self._find(name)
            if image and earlier_id not in ("", image.id):
                self._remove_untagged(earlier_id)
        if image is None:
            raise DriverError(f"the registry returned no image {name}", recoverable=True)
        return image.name

    @contextlib.contextmanager
    def _locked(self, key: str, cancellation: threading.Event) -> Iterator[None]:
        with self._guard:
            lock = self._locks[key]
        while not lock.acquire(timeout=POLL_INTERVAL):
            check(cancellation)
        try:
            yield
        finally:
            lock.release()

    def release(self, name: str) -> None:
        """Release a task's reference to the image. A task started by an earlier agent may hold no counted reference."""
        with self._guard:
            self._users[name] = max(self._users[name] - 1, 0)
            is_unused = not self._users[name] and name in self._pulled.names
        if is_unused:
            self._remove_later(name)

    def _remove_later(self, name: str) -> None:
        if self._remove_delay is not None:
            _start_timer(self._remove_delay, partial(self._expire, name))

    def _expire(self, name: str) -> None:
        if self._has_room is None:
            self.remove(name)
            return
        with self._guard:
            if not self._users[name] and name in self._pulled.names:
                self._overdue.pop(name, None)
                self._overdue[name] = None
        self._trim()

    def _trim(self) -> None:
        """Remove overdue images until the disk has room, and check the disk again as long as some remain."""
        assert self._has_room is not None and self._remove_delay is not None
        with self._guard:
            names = list(self._overdue)
        for name in names:
            if self._has_room():
                break
            self.remove(name)
        with self._guard:
            if self._trim_timer is not None:
                self._trim_timer.cancel()
            self._trim_timer = _start_timer(self._remove_delay, self._trim) if self._overdue else None

    def _remove_untagged(self, image_id: str) -> None:
        """Remove the image that a pull has replaced, which no name in the ledger leads to any more."""
        with contextlib.suppress(requests.RequestException):  # also if a container uses the image
            if not self._client.inspect_image(image_id).get("RepoTags"):
                self._client.remove_image(image_id)

    def removable(self) -> list[str]:
        """The images that are removed once no task uses them."""
        with self._guard:
            return [] if self._remove_delay is None else sorted(self._pulled.names)

    def is_in_use(self, name: str) -> bool:
        """Whether a task that this agent started holds the image."""
        with self._guard:
            return self._users[name] > 0

    def remove(self, name: str) -> None:
        """Remove one of those images now, unless a task uses the image."""
        with self._guard:
            if self._users[name] > 0 or name not in self._pulled.names:
                return
            self._pulled.forget(name)
            self._overdue.pop(name, None)
        try:
            self._client.remove_image(name)
        except APIError as error:
            if error.status_code == IN_USE:  # by an uncounted task, which releases the image later
                with self._guard:
                    self._pulled.note(name)
        except requests.RequestException:  # the daemon is unreachable
            with self._guard:
                self._pulled.note(name)
            self._remove_later(name)

    def _find(self, name: str) -> _Image | None:
        names = [name]
        if "/" not in name or not any(mark in name.partition("/")[0] for mark in ".:"):  # no registry in the name
            names.append(f"localhost/{name}")  # podman's name for images that were built on this host
        for known in names:
            with contextlib.suppress(ImageNotFound, NotFound):
                return _Image(known, self._client.inspect_image(known)["Id"].removeprefix("sha256:"))
        return None

    def _id_of(self, name: str) -> str:
        image = self._find(name)
        return image.id if image else ""

    def _permitted(self, name: str, task: Requester) -> str:
        """The daemon's name for the image; empty if the image is missing, or private to others.

        A loaded image has its tag before it has an owner, so no task may name such a tag.
        """
        image = None if re.search(r"loaded:[0-9a-f]{64}", name) else self._find(name)
        return image.name if image and self._access.allows(image.id, task) else ""

    def _present_ids(self) -> set[str]:
        """The IDs of the daemon's images. Also forgets the owners of images that are gone."""
        private = self._access.private_ids()
        present = {image_id.removeprefix("sha256:") for image_id in self._client.images(quiet=True, all=True)}
        for image_id in private - present:
            if self._find(image_id) is None:
                self._access.open(image_id)
        return present

    def _load(self, task: Requester, path: str, cancellation: threading.Event) -> dict[str, str]:
        """Load an archive from the allocation under tags of the task's namespace. Returns each tag's image ID."""
        with self._locked(f"\0{task.namespace}", cancellation):
            earlier = self._present_ids()
            tags = self._send_archive(task, path, cancellation)
            loaded = {tag: image_id for tag in tags if (image_id := self._id_of(tag))}
            for tag, image_id in loaded.items():
                self._access.add_load(tag, image_id, task, earlier)
        if not loaded:
            raise DriverError(f"the daemon found no image in {path}")
        return loaded

    def _send_archive(self, task: Requester, path: str, cancellation: threading.Event) -> list[str]:
        """Returns the tags that the daemon wrote. A relative path starts at `local`, or else at the task directory."""
        task_dir = Path(task.task_dir)
        files = Confined(task_dir.parent)
        in_local = task_dir / "local" / path
        offered = []
        output = ""

        def tag_for(name: str) -> str:
            offered.append(_own_tag(task.namespace, name))
            return offered[-1]

        def parts() -> Iterator[bytes]:
            for part in retagged(archive, tag_for):
                check(cancellation)
                yield part

        try:
            with open(files.open_regular(in_local if files.is_file(in_local) else task_dir / path), "rb") as archive:
                for step in self._client.load_image(parts()) or ():
                    if failure := failure_in(step):
                        raise DriverError(f"cannot load the image archive {path}: {failure}")
                    output += step.get("stream", "")
        except BadArchive as error:
            raise DriverError(f"cannot load the image archive {path}: {error}") from None
        except EscapesDirectory:
            raise DriverError(f"cannot load the image archive {path}: it is outside the allocation directory") from None
        except OSError as error:
            reason = explain(error) if isinstance(error, APIError) else error.strerror or error
            raise DriverError(f"cannot load the image archive {path}: {reason}") from None
        return [tag for tag in offered if tag in output]

    def _pull_for(self, task: Requester, name: str, pull: Callable[[], str]) -> str:
        """Pull an image, and record who may run it. Returns an error message, or ""."""
        owner = None
        if task.login:
            self._access.begin_pull(name, self._present_ids())
        try:
            problem = pull()
            owner = None if problem else task
        finally:
            if task.login:
                self._access.interrupted.add(name)  # the daemon may fail to answer now
                self._access.end_pull(name, self._id_of(name), owner)
        if not problem and not task.login:
            self._access.open(self._id_of(name))
        return problem

    def _pull(
        self,
        name: str,
        config: CommonConfig,
        report: Reporter,
        cancellation: threading.Event,
        check_space: SpaceCheck | None,
    ) -> str:
        login = _login(config)
        seconds = parse_duration(str(config.get("image_pull_timeout") or "0s")) / SECOND
        report("Downloading image")
        header: str | None = None
        try:
            header = self._credentials.header(self._client, split_image(name)[0], login)
        except (DockerException, StoreError) as error:
            problem = f"cannot get the registry credentials from the host: {error}"
        else:
            problem = self._try_pull(name, header, seconds, _Progress(report, check_space), cancellation)
        if problem and header != "" and is_true(config.get("auth_soft_fail")):
            problem = self._try_pull(name, "", seconds, _Progress(report, check_space), cancellation)
        with self._guard:
            self._overdue.pop(name, None)
            if not problem:
                self._pulled.note(name)
        return problem

    def _try_pull(
        self, name: str, header: str, seconds: float, progress: _Progress, cancellation: threading.Event
    ) -> str:
        """Returns an error message, or ""."""
        repository, tag = split_image(name)
        try:
            version = self._client.api_version
            for step in self._download(version, repository, tag, header, seconds=seconds, cancellation=cancellation):
                if reason := failure_in(step):
                    return reason
                progress.note(step)
            if "@" in name and self._id_of(name) in self._access.private_ids():
                self._ask_registry(name, header)
        except (OSError, ValueError) as error:
            return explain(error) if isinstance(error, APIError) else str(error)
        return ""

    def _ask_registry(self, name: str, header: str) -> None:
        """Docker serves a pull by digest from its cache, which proves no access. Raises: APIError without access."""
        if not any("Podman" in part["Name"] for part in self._client.version().get("Components") or ()):
            encoded = header.partition(":")[2].strip()
            login = msgspec.json.decode(base64.urlsafe_b64decode(encoded)) if encoded else {}
            self._client.inspect_distribution(name, auth_config=login)


@final
class _Ledger:
    """Image names, also stored in a file. A name that cannot be written is only lost at the next start."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self.names: set[str] = set()
        if path is not None:
            with contextlib.suppress(OSError, msgspec.DecodeError):
                self.names = set(msgspec.json.decode(path.read_bytes(), type=list[str]))

    def note(self, name: str) -> None:
        self.names.add(name)
        self._write()

    def forget(self, name: str) -> None:
        self.names.discard(name)
        self._write()

    def _write(self) -> None:
        if self._path is not None:
            draft = self._path.with_suffix(".new")
            with contextlib.suppress(OSError):
                draft.write_bytes(msgspec.json.encode(sorted(self.names)))
                draft.replace(self._path)


@final
class _Progress:
    """Reports the progress of a pull periodically."""

    def __init__(self, report: Reporter, check_space: SpaceCheck | None) -> None:
        self._check_space = check_space
        self._report = report
        self._next = time.monotonic() + PROGRESS_PERIOD
        self._layers: dict[str, tuple[int, int]] = {}

    def note(self, step: PullProgress) -> None:
        """Process one pull progress message from the daemon."""
        detail = step.get("progressDetail") or {}
        if step.get("status") == "Downloading" and detail.get("total"):
            self._layers[str(step.get("id"))] = int(detail.get("current", 0)), int(detail["total"])
        if self._check_space is not None and step.get("status") in ("Pulling fs layer", "Downloading", "Extracting"):
            self._check_space(sum(done for done, _ in self._layers.values()))
        if self._layers and time.monotonic() >= self._next:
            self._next += PROGRESS_PERIOD
            here, total = (sum(column) // MIB for column in zip(*self._layers.values(), strict=True))
            self._report(f"Downloading image: {here} of {total} MiB")


def _start_timer(seconds: float, action: Callable[[], None]) -> threading.Timer:
    timer = threading.Timer(seconds, action)
    timer.daemon = True
    timer.start()
    return timer


def _login(config: CommonConfig) -> dict[str, str]:
    auth = merged(config.get("auth"))
    return {inside: str(auth[key]) for key, inside in LOGIN.items() if auth.get(key)}


def _own_tag(namespace: str, name: str) -> str:
    """The daemon's tag for an image that a namespace has loaded under a name, in any spelling of that name."""
    repository, tag = split_image(name)
    short = re.sub(r"^((index\.)?docker\.io/|localhost/)?(library/)?", "", repository)
    return f"{LOADED}:{_digest(namespace, short, tag)}"


def _digest(*parts: object) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()


def image_name(config: CommonConfig) -> str:
    """The task's image name, which jobs may write as a URL."""
    name = str(config["image"])
    return next((name.removeprefix(scheme) for scheme in SCHEMES if name.startswith(scheme)), name)


def split_image(name: str) -> tuple[str, str]:
    """Split an image name into repository and tag (or digest); the tag defaults to `latest`."""
    if "@" in name:
        repository, _, digest = name.partition("@")
        return repository, digest
    directory, slash, last = name.rpartition("/")
    last, _, tag = last.partition(":")
    return directory + slash + last, tag or "latest"


def explain(error: APIError) -> str:
    """The daemon's error message, without the client library's wrapping."""
    return str(error.explanation or error).strip()
