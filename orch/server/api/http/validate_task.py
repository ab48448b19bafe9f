"""The work of a request to validate a job, for a thread or the worker process."""

from __future__ import annotations

from typing import Any

import msgspec

from orch.model import responses
from orch.model.encoding.codec import unpack
from orch.model.record import Record
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ServerSettings
from orch.server.api.driver_checks import check_configs, knows_every_driver


class ValidateRequest(Record):
    """A job's packed JSON, and the cluster state that its validation depends on."""

    document: bytes = b""
    settings: ServerSettings = msgspec.field(default_factory=ServerSettings)
    explain: bool = False


def validate_job(document: object, settings: ServerSettings, *, explain: bool) -> responses.JobValidateResponse:
    """Validate a job's JSON, with the `config` blocks of built-in drivers."""
    checked = prepare(document, settings)
    if not checked.unreadable:
        checked = check_configs(document).added_to(checked)
    response: responses.JobValidateResponse = {
        "DriverConfigValidated": not checked.unreadable and knows_every_driver(document),
        "ValidationErrors": [str(fault) for fault in checked.faults] or None,
        "Error": checked.error,
        "Warnings": checked.warnings,
    }
    if explain:
        response["Problems"] = [
            {"Message": one.message, "Path": one.path, "Hint": one.hint, "IsWarning": one.is_warning}
            for one in checked.problems
        ]
    return response


def validate_packed(data: bytes) -> responses.JobValidateResponse:
    """As `validate_job`, for a packed `ValidateRequest`."""
    request = unpack(data, ValidateRequest)
    return validate_job(unpack(request.document, Any), request.settings, explain=request.explain)
