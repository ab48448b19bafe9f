"""Container images: pulled once for all tasks that need them, and removed some time after their last use."""

from __future__ import annotations

import contextlib
import re
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, final

import msgspec
import requests
from docker.credentials.errors import StoreError
from docker.errors import APIError, DockerException, ImageNotFound, NotFound

from orch.drivers.container_api import PullProgress
from orch.drivers.container_schema import CommonConfig
from orch.drivers.download import POLL_INTERVAL, check, download
from orch.drivers.registry_login import Credentials
from orch.drivers.schema import is_true, merged
from orch.model.errors import DriverError
from orch.model.sizes import MIB
from orch.model.values import SECOND
from orch.options.drivers import IMAGE_DELAY, PULL_TIMEOUT
from orch.runtime.fs.confined import Confined, EscapesDirectory
from orch.spec.durations import parse_duration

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


@final
class Images:
    """The images of one container daemon.

    Only images that orch pulled are ever removed. `ledger` stores their names, so that a later agent can remove them.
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
    ) -> None:
        self._client = client
        self._download = partial(download, address, idle_seconds=idle_seconds, tls=tls)
        self._credentials = credentials or Credentials()
        self._remove_delay = remove_delay
        self._locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)
        self._users: Counter[str] = Counter()
        self._pulled = _Ledger(ledger)
        self._guard = threading.Lock()
        for name in tuple(self._pulled.names):  # a timer may already remove a name
            self._remove_later(name)

    def provide(
        self,
        config: CommonConfig,
        task_dir: str,
        report: Reporter,
        cancellation: threading.Event,
        check_space: SpaceCheck | None = None,
    ) -> str:
        """Pull or load the task's image if necessary. Returns the daemon's name for the image.

        `report` receives progress messages; `cancellation` cancels the pull. Raises: DriverError.
        """
        name = image_name(config)
        if name.startswith(ARCHIVES):
            if loaded := self._load(Path(task_dir), name.partition(":")[2]):
                return loaded[-1]
            raise DriverError(f"the daemon found no image in {name}")
        with self._guard:
            lock = self._locks[name]
            self._users[name] += 1
        while not lock.acquire(timeout=POLL_INTERVAL):
            check(cancellation)
        try:
            if config.get("load"):
                self._load(Path(task_dir), str(config["load"]))
            found = self._find(name)
            wants_newest = is_true(config.get("force_pull")) or split_image(name)[1] == "latest"
            if found is None or (wants_newest and not config.get("load")):
                self._pull(name, config, report, cancellation, is_here=found is not None, check_space=check_space)
                found = self._find(name)
        finally:
            lock.release()
        if found is None:
            raise DriverError(f"the registry returned no image {name}", recoverable=True)
        return found

    def release(self, name: str) -> None:
        """Release a task's reference to the image. A task started by an earlier agent may hold no counted reference."""
        with self._guard:
            self._users[name] = max(self._users[name] - 1, 0)
            is_unused = not self._users[name] and name in self._pulled.names
        if is_unused:
            self._remove_later(name)

    def _remove_later(self, name: str) -> None:
        if self._remove_delay is not None:
            timer = threading.Timer(self._remove_delay, self.remove, [name])
            timer.daemon = True
            timer.start()

    def removable(self) -> list[str]:
        """The images that are removed once no task uses them."""
        with self._guard:
            return [] if self._remove_delay is None else sorted(self._pulled.names)

    def remove(self, name: str) -> None:
        """Remove one of those images now, unless a task uses the image."""
        with self._guard:
            if self._users[name] > 0 or name not in self._pulled.names:
                return
            self._pulled.forget(name)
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

    def _find(self, name: str) -> str | None:
        names = [name]
        if "/" not in name or not any(mark in name.partition("/")[0] for mark in ".:"):  # no registry in the name
            names.append(f"localhost/{name}")  # podman's name for images that were built on this host
        for known in names:
            with contextlib.suppress(ImageNotFound, NotFound):
                self._client.inspect_image(known)
                return known
        return None

    def _load(self, task_dir: Path, path: str) -> list[str]:
        """Load an archive from the allocation, and return its images' names.

        A relative path starts at `local`, or else at the task directory.
        """
        files, in_local = Confined(task_dir.parent), task_dir / "local" / path
        names = []
        try:
            with open(files.open_regular(in_local if files.is_file(in_local) else task_dir / path), "rb") as archive:
                for step in self._client.load_image(archive) or ():
                    if "error" in step:
                        raise DriverError(f"cannot load the image archive {path}: {step['error']}")
                    names += re.findall(r"Loaded image[^:]*: ([^\s,]+)", step.get("stream", ""))
        except EscapesDirectory:
            raise DriverError(f"cannot load the image archive {path}: it is outside the allocation directory") from None
        except OSError as error:
            reason = explain(error) if isinstance(error, APIError) else error.strerror or error
            raise DriverError(f"cannot load the image archive {path}: {reason}") from None
        return names

    def _pull(
        self,
        name: str,
        config: CommonConfig,
        report: Reporter,
        cancellation: threading.Event,
        *,
        is_here: bool,
        check_space: SpaceCheck | None,
    ) -> None:
        auth = merged(config.get("auth"))
        login = {inside: str(auth[key]) for key, inside in LOGIN.items() if auth.get(key)} or None
        seconds = parse_duration(str(config.get("image_pull_timeout") or PULL_TIMEOUT.default_text)) / SECOND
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
        if not problem:
            with self._guard:
                self._pulled.note(name)
        elif is_here and not is_true(config.get("force_pull")):
            report(f"The pull of {name} failed, so the task runs this node's copy, which may be older: {problem}")
        else:
            raise DriverError(
                f"cannot pull the image {name}: {problem}", recoverable="not found" not in problem.lower()
            )

    def _try_pull(
        self, name: str, header: str, seconds: float, progress: _Progress, cancellation: threading.Event
    ) -> str:
        """Returns an error message, or ""."""
        repository, tag = split_image(name)
        try:
            for step in self._download(repository, tag, header, seconds=seconds, cancellation=cancellation):
                if "error" in step:
                    return str(step["error"])
                progress.note(step)
        except (OSError, ValueError) as error:
            return str(error)
        return ""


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
