"""A detached module leaves its starter's session and process tree, and inherits no variable."""

import json
import os
import socket

from orch.node.processes.detached import start_detached
from tests.support.wait import TIMEOUT

MODULE = """
import json, os
from orch.node.processes.detached import detach

first = os.getpid()
descriptor = int(detach())
facts = {"has_forked": os.getpid() != first, "session": os.getsid(0), "cwd": os.getcwd(), "env": list(os.environ)}
os.write(descriptor, json.dumps(facts).encode())
"""


def test_a_detached_module_keeps_only_its_settings_and_the_given_files(tmp_path, monkeypatch):
    (tmp_path / "reports_itself.py").write_text(MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("AGENTS_OWN", "1")
    own, inherited = socket.socketpair()
    own.settimeout(TIMEOUT)
    with own, own.makefile("rb") as incoming:
        with inherited:
            start_detached("reports_itself", b"%d" % inherited.fileno(), tmp_path / "errors", [inherited.fileno()])
        facts = json.loads(incoming.read())
    assert (facts["has_forked"], facts["cwd"]) == (True, "/")
    assert facts["session"] != os.getsid(0)
    assert "AGENTS_OWN" not in facts["env"]
