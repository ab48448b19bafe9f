"""A pytest plugin. With `--strict-skips`, a skip fails the run unless the host itself is the reason.

`scripts/setup.sh` installs every program that the tests need, so any other skip hides a test that should have run.
Before that installation, `--list-skipped-files` records which files must run again.
"""

from pathlib import Path

import pytest

EXPECTED = (
    # recordings that are not in the repository
    "no vectors at",
    # a shallow clone, or an archive of the source
    "this checkout lacks the history",
    # the place of the checkout
    "would hide this checkout's Python",
    # the kernel and the hardware
    "a kernel with Landlock 6 is needed",
    "crun cannot isolate tasks on this host",
    "needs the cpu and memory controllers of cgroup v1",
    "the fake GPUs are on no NUMA node of this host",
    "this disk can have no overlay",
    "this host allows no FUSE mount",
    "this host has NVIDIA's container toolkit",
    "this host has the real NVML",
    "this host lacks the loopback address",
    "this kernel lends no control groups",
    "systemd is needed",
    # tests that tests/drivers/test_guest.py runs in its guest
    "reloads the host's systemd",
    # the versions that the distribution has
    "Docker loads OCI archives only with the containerd image store",
    "needs a recent podman",
    "there is no other Python beside this interpreter",
    "this host lacks the Python that has pickled the fixture's functions",
    # the lanes `oldest` and `newest`, in which orch turns private optimizations off
    "this Ray gets no forked workers",
    # fixtures that an older Python wrote; tests/compat/0.6.0-py314 runs these tests
    "only the Python that orch runs in has the node's orch",
)


def pytest_addoption(parser):
    parser.addoption("--strict-skips", action="store_true", help="fail if a test is skipped for an unexpected reason")
    parser.addoption("--list-skipped-files", metavar="PATH", help="write the test files that have such a skip")


def _unexpected(config):
    reports = config.pluginmanager.get_plugin("terminalreporter").stats.get("skipped", [])
    return [report for report in reports if not any(reason in report.longrepr[2] for reason in EXPECTED)]


def pytest_sessionfinish(session):
    config = session.config
    if hasattr(config, "workerinput"):
        return
    if path := config.getoption("list_skipped_files"):
        files = {report.nodeid.partition("::")[0] for report in _unexpected(config)}
        Path(path).write_text("".join(f"{file}\n" for file in sorted(files)))
    if config.getoption("strict_skips") and _unexpected(config):
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter, config):
    for report in _unexpected(config) if config.getoption("strict_skips") else ():
        terminalreporter.line(f"UNEXPECTED SKIP {report.nodeid}: {report.longrepr[2]}", red=True)
