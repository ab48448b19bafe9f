"""Clients of variables and locks. They record what they sent and received, in the format of `checker/main.go`."""

from __future__ import annotations

import json
import threading
import time
import uuid
from collections import Counter
from itertools import count
from random import Random
from typing import Any, Final

from benchmarks.campaign.hosts import FAR, FAR_REGION, Hosts, Response, until

HISTORY_FILE: Final = "history.jsonl"
LOCK_ATTEMPTS: Final = 40


class Variables:
    """Each round has its own keys, which keeps the search for a linearization short."""

    def __init__(self, hosts: Hosts, done: threading.Event) -> None:
        self.round = 0
        self.acknowledged: list[tuple[float, str]] = []
        """When and through which host each write was acknowledged."""
        self._hosts, self._done = hosts, done
        self._numbers = count()
        self._added: set[str] = set()
        self._added_far: set[str] = set()
        self._history: list[dict[str, Any]] = []

    def add(self, host: str) -> None:
        """Write a new variable, which must exist at the end. The timeout is short, so that outages end sharply."""
        path = f"set/{next(self._numbers)}"
        if self._hosts.request(host, f"var/{path}", {"Items": {"v": "1"}}, timeout=2).status == 200:
            self._added.add(path)
            self.acknowledged.append((time.monotonic(), host))

    def add_far(self, host: str) -> None:
        """Write a new variable in the second region. Such writes do not count against an outage of the first."""
        path = f"set/{next(self._numbers)}"
        if self._hosts.request(host, f"var/{path}", {"Items": {"v": "1"}}, timeout=2, region=FAR_REGION).status == 200:
            self._added_far.add(path)

    def _stored_far(self) -> set[str]:
        def listed() -> Any:
            status, body = self._hosts.request(FAR, "vars?prefix=set/&consistent", timeout=60, region=FAR_REGION)
            return status == 200 and body

        return {one["Path"] for one in until(listed, 120) or ()}

    def use_register(self, host: str, rng: Random) -> None:
        """Write a shared variable, or read the variable and write it with check-and-set."""
        key = f"register/{self.round}/{rng.randrange(2)}"
        if rng.random() < 0.3:
            self._register(host, key, "write")
        elif (read := self._register(host, key, "read"))["Result"] == "ok":
            self._register(host, key, "cas", expect=read["Index"])

    def _register(self, host: str, key: str, kind: str, *, expect: int = 0) -> dict[str, Any]:
        sent = "" if kind == "read" else f"v{next(self._numbers)}"
        query = {"read": "?consistent", "write": "", "cas": f"?cas={expect}"}[kind]
        call = time.monotonic_ns()
        status, body = self._hosts.request(host, f"var/{key}{query}", {"Items": {"v": sent}} if sent else None)
        is_absent = kind == "read" and status == 404 and "variable not found" in body
        result = "ok" if status == 200 or is_absent else "conflict" if status == 409 and kind == "cas" else "unknown"
        shown = body if isinstance(body, dict) else {}
        fields = {"Shown": (shown.get("Items") or {}).get("v", ""), "Index": shown.get("ModifyIndex", 0)}
        return self._record(host, call, Key=key, Kind=kind, Result=result, Sent=sent, Expect=expect, **fields)

    def use_lock(self, host: str) -> None:
        """Acquire a shared lock, hold the lock for a moment and release it."""
        key = f"lock/{self.round}"
        lock_id = str(uuid.uuid5(uuid.NAMESPACE_URL, f"{key}/{host}"))
        if self._lock(host, key, "acquire", lock_id) == "ok":
            self._done.wait(0.2)
            self._lock(host, key, "release", lock_id)

    def _lock(self, host: str, key: str, kind: str, lock_id: str) -> str:
        """Repeats a request of unknown outcome on other hosts, under one idempotency key."""
        request = {"Lock": {"ID": lock_id, "TTL": "12h"}, **({"Items": {"v": host}} if kind == "acquire" else {})}
        name, call, response, attempt = f"lock-{next(self._numbers)}", time.monotonic_ns(), Response(0, ""), 0
        hosts = self._hosts.net.hosts
        for attempt in range(LOCK_ATTEMPTS):
            host = hosts[(hosts.index(host) + bool(attempt)) % len(hosts)]
            response = self._hosts.request(host, f"var/{key}?lock-{kind}", request, key=name)
            if response.status in (200, 400, 409) or self._done.wait(1):
                break
        result = {200: "ok", 400: "conflict", 409: "conflict"}.get(response.status, "unknown")
        shown = (response.body.get("Lock") or {}).get("ID", "") if result == "ok" else ""
        fields = {"Key": key, "Kind": kind, "Sent": lock_id, "Shown": shown}
        if attempt and result == "conflict":  # an earlier attempt may still take effect
            self._record(host, call, Result="unknown", **fields)
        return self._record(host, call, Result=result, **fields)["Result"]

    def _record(self, host: str, call: int, **fields: Any) -> dict[str, Any]:
        self._history.append({**fields, "Host": host, "Call": call, "Return": time.monotonic_ns()})
        if fields["Result"] == "ok" and fields["Kind"] != "read":
            self.acknowledged.append((time.monotonic(), host))
        return fields

    def audit(self) -> tuple[Counter[str], list[str]]:
        """The counts and the violations, once the clients have stopped. Writes the history file."""
        (self._hosts.root / HISTORY_FILE).write_text("".join(f"{json.dumps(one)}\n" for one in self._history))
        stored = until(lambda: self._hosts.api("vars?prefix=set/&consistent", timeout=60), 120) or ()
        lost = sorted(self._added - {one["Path"] for one in stored})
        lost += sorted(self._added_far - self._stored_far()) if self._hosts.has_far else ()
        locks = sum(one["Kind"] == "acquire" and one["Result"] == "ok" for one in self._history)
        counts = {"acknowledged writes": len(self.acknowledged), "lost writes": len(lost), "locks acquired": locks}
        violations = [f"{len(lost)} acknowledged writes are lost, such as {lost[0]}"] if lost else []
        if self._hosts.has_far:
            counts["writes forwarded to the first region"] = sum(host == FAR for _, host in self.acknowledged)
            counts["writes forwarded to the second region"] = len(self._added_far)
            violations += [f"the run had no {name}" for name in counts if "forwarded" in name and not counts[name]]
        if not locks:
            violations.append("no client acquired a lock")
        return Counter({**counts, "operations checked for linearizability": len(self._history)}), violations
