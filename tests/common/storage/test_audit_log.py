"""An audit log whose file may be on a mount that does not respond."""

import json
import threading

import pytest

from orch.common.storage import audit_log
from orch.common.storage.audit_log import OVERFLOW, open_audit_log
from orch.model.errors import StorageError
from tests.support.hung_path import hung_path


def test_a_hung_log_rejects_requests_and_later_gets_their_lines_in_order(tmp_path):
    path = tmp_path / "audit.log"
    log = open_audit_log({"audit.enabled": "1", "audit.path": str(path)})
    with hung_path(path):
        log.write(0, {"number": 1})
        log.write(0, {"number": 2})
        with pytest.raises(StorageError, match="does not respond"):
            log.check_writable()
    log.check_writable()
    assert [json.loads(line)["number"] for line in path.read_text().splitlines()] == [1, 2]


def test_the_overflow_file_beside_a_hung_log_is_not_touched(tmp_path):
    path = tmp_path / "audit.log"
    log = audit_log.AuditLog(path, rotate_bytes=4, may_hang=True)
    with hung_path(path):
        log.write(0, {}, is_minor=True)
    assert not path.with_name(path.name + OVERFLOW).exists()


def test_a_log_in_the_data_directory_needs_no_thread(tmp_path, monkeypatch):
    writers = set()
    monkeypatch.setattr(audit_log, "append_line", lambda *_: writers.add(threading.current_thread()) or 0)
    open_audit_log({"audit.enabled": "1", "data_dir": str(tmp_path)}).write(0, {})
    assert writers == {threading.current_thread()}


def test_a_file_that_cannot_be_written_rejects_even_the_first_request(tmp_path):
    with pytest.raises(StorageError, match="cannot be written"):
        audit_log.AuditLog(tmp_path).check_writable()
