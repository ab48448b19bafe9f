"""Keeps the private Ray of `orch dev` small. Each of Ray's Python daemons takes about 50 MiB and 0.5 s of CPU.

| Daemon | In `orch dev` |
|---|---|
| dashboard | not started: with the dashboard off, the process only gathers usage statistics |
| autoscaler monitor | not started: a dev cluster has one host |
| log monitor | a thread of this process, so that drivers still receive their workers' output |

`ray.init` has no options for these, so the methods that start the daemons are replaced while Ray starts. With a Ray
that has other methods, the daemons start as usual.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, final

import psutil

log: Final = logging.getLogger("orch.cluster")

POLL_SECONDS: Final = 0.1
"""How often the log files are read; Ray's own interval."""
STOP_SECONDS: Final = 5.0


@final
class LogForwarder:
    """Runs Ray's log monitor in a thread."""

    def __init__(self) -> None:
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self, node: Any) -> bool:
        """Start forwarding the logs of a Ray node. Returns whether this version of Ray allows that."""
        try:
            from ray._private.log_monitor import LogMonitor

            monitor = LogMonitor(
                node_ip_address=node.node_ip_address,
                logs_dir=node.get_logs_dir_path(),
                gcs_client=node.get_gcs_client(),
                is_proc_alive_fn=psutil.pid_exists,
            )
            steps = monitor.update_log_filenames, monitor.open_closed_files, monitor.check_log_files_and_publish_updates
        except (ImportError, AttributeError, TypeError):
            return False
        self._thread = threading.Thread(target=self._run, args=steps, name="ray-logs", daemon=True)
        self._thread.start()
        return True

    def _run(self, find_files: Any, open_files: Any, publish: Any) -> None:
        try:
            while not self._stopped.is_set():
                find_files()
                open_files()
                if not publish():
                    self._stopped.wait(POLL_SECONDS)
        except Exception:  # Ray's errors have no common base class
            log.warning("Ray drivers no longer receive the output of their workers", exc_info=True)

    def stop(self) -> None:
        """Stop the thread. Call before Ray shuts down."""
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(STOP_SECONDS)


@contextmanager
def fewer_daemons(logs: LogForwarder) -> Iterator[None]:
    """A Ray head that starts within this context omits the daemons above."""
    from ray._private.node import Node

    def skip(node: Any, **options: Any) -> None:
        return None

    def start_log_monitor(node: Any) -> None:
        if not logs.start(node):
            originals["start_log_monitor"](node)

    replacements = {"start_api_server": skip, "start_monitor": skip, "start_log_monitor": start_log_monitor}
    originals = {name: getattr(Node, name) for name in replacements if hasattr(Node, name)}
    for name in originals:
        setattr(Node, name, replacements[name])
    try:
        yield
    finally:
        for name, method in originals.items():
            setattr(Node, name, method)
