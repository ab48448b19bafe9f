"""Finds the manual's examples, and lists the examples that no test runs, each with the reason."""

from __future__ import annotations

import re
import textwrap
from typing import Final, NamedTuple

from tests.support.paths import ROOT

GENERATED: Final = ("reference/cli.md", "reference/job.md", "reference/python.md")


class Example(NamedTuple):
    page: str
    line: int
    language: str
    text: str

    @property
    def is_job(self) -> bool:
        return self.language == "hcl" and bool(re.search(r'^job "', self.text, re.MULTILINE))

    @property
    def is_shell(self) -> bool:
        return self.language in ("bash", "sh")

    def __str__(self) -> str:
        return f"docs/{self.page}:{self.line}"


def examples() -> list[Example]:
    """The code blocks of every page that is not generated."""
    found = []
    for path in sorted((ROOT / "docs").rglob("*.md")):
        page = path.relative_to(ROOT / "docs").as_posix()
        if page in GENERATED:
            continue
        text = path.read_text(encoding="utf-8")
        for block in re.finditer(r"^( *)```(\w*)\n(.*?)^\1```", text, re.MULTILINE | re.DOTALL):
            line = text.count("\n", 0, block.start()) + 2
            found.append(Example(page, line, block[2], textwrap.dedent(block[3])))
    return found


def example(page: str, marker: str) -> str:
    """The text of the page's first code block that contains `marker`. `page` is a path below docs/."""
    matches = [one.text for one in examples() if one.page == page and marker in one.text]
    assert matches, f"docs/{page} has no example with {marker!r}"
    return matches[0]


RAY: Final = "needs Ray: tests/cluster runs these commands on real Ray hosts"
NOT_RUN: Final = {
    ("reference/artifacts.md", 'job "infer"'): "downloads from Amazon S3",
    ("reference/batch.md", "gang_within"): "needs four GPU hosts in one rack and a private image",
    ("reference/benchmarks.md", "orch dev -fake-nodes"): "a benchmark that takes the whole machine",
    ("reference/clients.md", 'provider "nomad"'): "Terraform downloads the provider from its registry",
    ("reference/clients.md", "api.NewClient"): "needs Nomad's Go module",
    ("reference/clients.md", "levant deploy"): "needs Levant and nomad-pack",
    ("reference/clients.md", "scrape_configs"): "needs Prometheus",
    ("reference/clients.md", "providers:"): "needs Traefik",
    ("reference/clients.md", "nomad {"): "needs consul-template",
    ("reference/configuration.md", "orch config show"): RAY,
    ("reference/configuration.md", "ray start"): RAY,
    ("reference/consul.md", "JWKSURL"): "the tests' Consul 1.7 has no JWT auth method",
    ("reference/consul.md", "consul acl auth-method"): "the tests' Consul 1.7 has no JWT auth method",
    ("reference/consul.md", "sidecar_service"): "needs Envoy, and a program of the user's",
    ("reference/deployment.md", 'module "orch"'): "provisions cloud hosts",
    ("reference/deployment.md", "pip wheel"): "downloads all packages",
    ("reference/deployment.md", "tofu -chdir"): "provisions cloud hosts",
    ("deployment.md", "ray start --head"): RAY,
    ("deployment.md", "orch down -stop-tasks"): RAY,
    ("deployment.md", "orch down -host"): RAY,
    ("reference/devices.md", 'job "train"'): "needs two GPUs and a public image",
    ("reference/drivers.md", 'plugin "nomad-driver-podman"'): "a third party's plugin, which tests/plugin runs",
    ("reference/plugins.md", "mkdir -p /opt/orch/plugins"): "writes to /opt: tests/plugin installs in the same way",
    ("federation.md", "orch server join"): "needs two Ray clusters: tests/core/regions joins regions",
    ("federation.md", "authoritative_region"): "listens on all addresses, and needs a second region",
    ("reference/history.md", "orch job status"): "names a job of the reader: tests/server/history runs these commands",
    ("reference/history.md", "archive.url"): "needs Ray and a bucket: tests/server/history has a loopback bucket",
    ("quickstart.md", "pip install"): "downloads packages: tests/cluster/test_readme.py installs the checkout",
    ("scripts.md", "orch shell"): "needs a GPU and a terminal: tests/sdk runs each command",
    ("reference/runs.md", "job.forward"): "downloads JupyterLab: tests/sdk forwards a Jupyter server",
    ("reference/job-examples.md", 'job "shipper"'): "needs a public image",
    ("reference/job-examples.md", 'job "machine"'): "needs KVM and a disk image",
    ("reference/job-examples.md", 'job "train"'): "needs a GPU and a private image",
    ("monitoring.md", "orch monitor"): "does not exit: tests/survival/test_logs.py runs this command",
    ("reference/migration.md", "orch migrate"): "needs a Nomad cluster",
    ("reference/multiregion.md", "multiregion {"): "needs two regions and a public image",
    ("reference/multiregion.md", "orch { regions"): "needs two regions and a private image",
    ("nodes.md", "orch node status"): "`-self` needs a node on the server's host",
    ("monitoring.md", "orch webhook"): "names a receiver of the reader: tests/server/history runs these commands",
    ("first-service.md", "orch dev"): RAY,
    ("scripts.md", "orch run -gpus"): "needs GPUs: tests/sdk/test_runs.py runs each flag",
    ("checkpoints.md", "orch run -pip torch"): "needs torch: tests/cluster/test_frameworks.py runs the program",
    ("teams.md", "ray start"): RAY,
    ("upgrades.md", "upgrade status"): RAY,
    ("upgrades.md", "install new/"): RAY,
    ("upgrades.md", "upgrade finalize"): RAY,
    ("upgrades.md", "install old/"): RAY,
    ("reference/csi.md", 'job "storage"'): "needs the image of a storage vendor's CSI plugin",
    ("reference/csi.md", "capacity_min"): "needs that CSI plugin",
    ("reference/csi.md", 'job "db"'): "needs that CSI plugin and a private image",
}
"""By page and a string of the example. These are still validated, and single-region jobs are planned.

Elsewhere, tests/procedures runs the procedures that need `orch agent`.
"""
