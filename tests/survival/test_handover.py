"""What lets hosts of two releases work together: their discovery, their host calls, and an agent's re-execution."""

import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from orch.cluster.agent.election import Vote
from orch.cluster.agent.handover import RUN_FILE, restart_agent
from orch.cluster.agent.status import Status
from orch.model.levels import FORMAT_VERSION, Release
from orch.model.record import Record

INSTALLATION = Path(__file__).parents[2] / "orch/common/installation.py"


class Settings(Record):
    name: str = ""
    color: str = ""


class OlderSettings(Record):
    name: str = ""


def status(version, oldest, newest, runtime="Ray 2, Python 3"):
    release = Release(version=version, oldest=oldest, newest=newest)
    host = {"vote": Vote(host=version), "address": ("127.0.0.1", 1), "is_server": True}
    return Status(**host, versions=f"orch {version}, {runtime}", runtime=runtime, release=release)


def test_agents_join_if_they_share_a_level_and_the_runtime():
    own = status("2", FORMAT_VERSION, FORMAT_VERSION + 1)
    assert own.runs_beside(status("1", FORMAT_VERSION, FORMAT_VERSION))
    assert own.runs_beside(status("3", FORMAT_VERSION + 1, FORMAT_VERSION + 2))
    assert not own.runs_beside(status("4", FORMAT_VERSION + 2, FORMAT_VERSION + 3))
    assert not own.runs_beside(status("0.3.0", 0, 0))
    assert not own.runs_beside(status("2", FORMAT_VERSION, FORMAT_VERSION + 1, "Ray 3, Python 3"))


def test_an_older_host_unpickles_a_record_unless_a_new_field_is_set(monkeypatch):
    unset, used = pickle.dumps(Settings(name="a")), pickle.dumps(Settings(color="red"))
    monkeypatch.setitem(globals(), "Settings", OlderSettings)
    assert pickle.loads(unset) == OlderSettings(name="a")
    with pytest.raises(TypeError, match="color"):
        pickle.loads(used)


def test_a_worker_exits_once_its_installation_is_replaced(tmp_path):
    (tmp_path / "installation.py").write_bytes(INSTALLATION.read_bytes())
    script = (
        "import installation, os, shutil; installation.exit_if_replaced(); print('kept', flush=True); "
        "shutil.copy('installation.py', 'next'); os.replace('next', 'installation.py'); "
        "installation.exit_if_replaced(); print('kept again')"
    )
    done = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "kept\n"), done.stderr


def test_only_an_ancestor_of_the_worker_is_signalled(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert not restart_agent()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        (tmp_path / RUN_FILE).write_text(f"{other.pid} left-by-an-earlier-agent")
        assert not restart_agent()
    assert other.returncode == 0
