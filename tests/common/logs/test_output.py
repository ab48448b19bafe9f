"""An actor's file: its name, rotation and settings, and the agent's copy of its lines."""

import json
import logging
import os
import time

import pytest

from orch.actors.wiring.log_setup import open_host_log
from orch.cluster.agent.log_relay import LogRelay
from orch.common.limits import deadlines
from orch.common.logs import output as outputs
from orch.common.logs import recent_log
from orch.common.logs.output import close_log, log_output, open_log
from orch.common.logs.settings import settings_path
from orch.config.files import load
from orch.config.files.layers import to_settings
from orch.model.errors import UserError
from tests.support.hung_mount import hung_mount
from tests.support.wait import TIMEOUT, wait_until

LOG = logging.getLogger("orch.test")


@pytest.fixture(autouse=True)
def config(tmp_path, monkeypatch):
    """The host's configuration file."""
    path = tmp_path / "host.hcl"
    path.write_text('datacenter = "dc1"')
    monkeypatch.setenv("ORCH_CONFIG", str(path))
    monkeypatch.setattr(outputs, "POLL_SECONDS", 0.02)
    yield path
    if output := log_output():
        close_log(output)


def written(path):
    log_output().wait_until_written(TIMEOUT)
    return path.read_text() if path.exists() else ""


def test_the_file_has_the_actors_name_and_rotates(tmp_path):
    open_host_log("server-1", tmp_path / "data", {"rotate_bytes": "1024", "rotate_max_files": "2"})
    for number in range(100):
        LOG.info("line %d", number)
    directory = tmp_path / "data/logs"
    assert written(directory / "server-1.log").endswith("[INFO]  server-1 orch.test: line 99\n")
    sizes = {path.name: path.stat().st_size for path in directory.glob("server-*")}
    assert sizes.keys() == {"server-1.log", "server-1.log.1", "server-1.log.2"} and max(sizes.values()) <= 1024


def test_the_file_rotates_at_the_first_line_of_a_period(tmp_path, config):
    config.write_text('log_rotate_duration = "100000h"')  # no period ends during the test
    assert not load([config]).warnings
    open_host_log("server-1", tmp_path, {})
    path = tmp_path / "logs/server-1.log"
    LOG.info("old")
    assert "old" in written(path)
    os.utime(path, (0, time.time() - 100_000 * 3600))
    LOG.info("new")
    LOG.info("newer")
    assert len(written(path).splitlines()) == 2
    assert "old" in path.with_suffix(".log.1").read_text()


@pytest.mark.parametrize(("given", "name"), [("elsewhere/", "node-a.log"), ("elsewhere/orch.log", "orch-node-a.log")])
def test_log_file_moves_the_files(tmp_path, config, given, name):
    config.write_text(f'log_file = "{tmp_path}/{given}"')
    open_host_log("node-a", tmp_path, to_settings(load([config]).values).log_options)
    LOG.info("hello")
    assert "hello" in written(tmp_path / "elsewhere" / name)


def test_a_reload_changes_the_level_and_the_format(tmp_path, config):
    config.write_text('log_level = "ERROR"')
    open_host_log("server-1", tmp_path, {"level": "ERROR"})
    path = tmp_path / "logs/server-1.log"
    LOG.warning("hidden")
    config.write_text('log_level = "DEBUG"\nlog_json = true')
    log_output().on_reload()
    LOG.debug("shown")
    logging.getLogger("urllib3").debug("hidden")
    assert json.loads(written(path).splitlines()[-1])["@message"] == "shown"

    config.write_text("log_level = ")
    with pytest.raises(UserError, match=r"host\.hcl"):
        log_output().on_reload()
    assert LOG.isEnabledFor(logging.DEBUG)
    config.write_text('datacenter = "dc1"')
    log_output().on_reload()
    LOG.debug("hidden")
    LOG.info("default")
    assert written(path).endswith("orch.test: default\n") and "hidden" not in written(path)


@pytest.mark.parametrize("invalid", ["", "[1]", '{"Host": {"level": "loud"}}'])
def test_the_other_actors_of_a_host_follow_its_settings(tmp_path, invalid):
    open_log("scheduler-1-1", tmp_path)
    settings_path(tmp_path).parent.mkdir(exist_ok=True)
    settings_path(tmp_path).write_text('{"Host": {"level": "debug"}}')
    wait_until(lambda: LOG.isEnabledFor(logging.DEBUG), "the new level")
    settings_path(tmp_path).write_text(invalid)
    wait_until(lambda: not LOG.isEnabledFor(logging.DEBUG), "the default level")


def test_a_value_that_only_nomad_takes_is_a_warning(config):
    config.write_text('log_rotate_max_files = 0\nlog_file = "relative.log"')
    loaded = load([config])
    assert not loaded.values and ["is ignored: it must be" in text for text in loaded.warnings] == [True, True]


def test_a_repeated_error_is_counted(tmp_path):
    output = open_log("server-1", tmp_path)
    for _ in range(182):
        LOG.error("the exchange failed", exc_info=AssertionError("bug"))
    close_log(output)
    text = (tmp_path / "logs/server-1.log").read_text()
    assert text.count("AssertionError") == 3 and text.endswith("the exchange failed: repeated=179\n")


def test_lines_go_to_stderr_while_the_file_is_unwritable(tmp_path, capfd):
    (tmp_path / "logs").touch()
    output = open_log("server-1", tmp_path)
    LOG.info("first")
    LOG.info("second")
    output.wait_until_written(TIMEOUT)
    printed = capfd.readouterr().err
    assert "first" in printed and "second" in printed and printed.count("cannot write the log file") == 1
    (tmp_path / "logs").unlink()
    LOG.info("third")
    assert "third" in written(tmp_path / "logs/server-1.log")


def test_the_relay_copies_each_new_line_once_across_rotations(tmp_path):
    open_host_log("node-a", tmp_path, {"rotate_bytes": "1024"})
    LOG.info("before the agent's start")
    written(tmp_path / "logs/node-a.log")
    copied = []
    relay = LogRelay(tmp_path, copied.append)
    for number in range(60):
        LOG.info("%d", number)
        if number % 7 == 0:
            written(tmp_path / "logs/node-a.log")
            relay.poll()
    written(tmp_path / "logs/node-a.log")
    relay.close()
    assert [int(line.split()[-1]) for line in copied] == list(range(60))


async def test_debug_lines_exist_only_while_a_reader_follows_them(tmp_path, monkeypatch):
    open_log("server-1", tmp_path)
    monkeypatch.setattr(recent_log, "LINGER_SECONDS", 1000)
    await recent_log.read_log(recent_log.ReadLog(level="debug"))
    assert not LOG.isEnabledFor(logging.DEBUG)
    await recent_log.read_log(recent_log.ReadLog(level="debug", wait=0.001))
    LOG.debug("for the reader")
    monkeypatch.setattr(recent_log, "LINGER_SECONDS", 0)
    lines = await recent_log.read_log(recent_log.ReadLog(level="debug", wait=0.001))
    assert "for the reader" in [line.text for line in lines] and not LOG.isEnabledFor(logging.DEBUG)
    assert "for the reader" not in written(tmp_path / "logs/server-1.log")


def test_the_log_continues_on_stderr_while_its_file_hangs(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(deadlines, "DEADLINE", 0.2)
    with hung_mount(tmp_path / "share") as share:
        open_host_log("server-1", tmp_path, {"file": f"{share}/"})
        LOG.info("not lost")
        log_output().wait_until_written(TIMEOUT)
        printed = capsys.readouterr().err
    assert "not lost" in printed and f"{share}/server-1.log does not respond" in printed
