"""A pytest plugin. With `--strict-skips`, a skip fails the run unless the host itself is the reason.

`scripts/setup.sh` installs every program that the tests need, so any other skip hides a test that should have run.
"""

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
    "there is no newer Python beside this interpreter",
    "the fixture's function was pickled by another minor version of Python",
)


def pytest_addoption(parser):
    parser.addoption("--strict-skips", action="store_true", help="fail if a test is skipped for an unexpected reason")


def _unexpected(config):
    if not config.getoption("strict_skips") or hasattr(config, "workerinput"):
        return []
    reports = config.pluginmanager.get_plugin("terminalreporter").stats.get("skipped", [])
    return [report for report in reports if not any(reason in report.longrepr[2] for reason in EXPECTED)]


def pytest_sessionfinish(session):
    if _unexpected(session.config):
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter, config):
    for report in _unexpected(config):
        terminalreporter.line(f"UNEXPECTED SKIP {report.nodeid}: {report.longrepr[2]}", red=True)
