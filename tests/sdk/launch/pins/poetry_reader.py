"""Responds to many requests about Poetry in one child process, since poetry-core changes its importer's `sys.path`."""

import json
import sys

from poetry.core.constraints.version import parse_constraint

from orch.sdk.launch.pins.poetry_project import Selection
from orch.sdk.launch.pins.poetry_versions import specifier_of


def respond(request):
    if isinstance(request, str):
        return specifier_of(parse_constraint(request))
    selection = Selection(**request)
    return {**selection.project(), "differences": selection.differences}


if __name__ == "__main__":
    for line in sys.stdin:
        try:
            response = respond(json.loads(line))
        except ValueError as error:
            response = {"error": str(error)}
        print(json.dumps(response), flush=True)
