"""Responses that the tests' cluster cannot give: those of an outage, or of rare states."""

import re

import orch
from orch.sdk.client.base import Meta, Reply


def respond(patch, path, response, method="GET"):
    """Replace the responses to the paths that match a pattern.

    `response` is the data, an error to raise, or a function that gets the server's data and returns other data.
    """
    request = orch.Client.request

    def replaced(client, own_method, own_path, *arguments):
        if own_method != method or not re.fullmatch(path, own_path):
            return request(client, own_method, own_path, *arguments)
        if isinstance(response, Exception):
            raise response
        if not callable(response):
            return Reply(response, Meta())
        reply = request(client, own_method, own_path, *arguments)
        return reply._replace(data=response(reply.data))

    patch.setattr(orch.Client, "request", replaced)


def with_fields(**fields):
    """A function for `respond` that sets these fields of an object, or of each object of a list."""
    return lambda data: [one | fields for one in data] if isinstance(data, list) else data | fields


def record_requests(patch):
    """The list of all further requests, as triples of the method, the path and the parameters."""
    request, sent = orch.Client.request, []

    def recorded(client, method, path, body, params):
        sent.append((method, path, params))
        return request(client, method, path, body, params)

    patch.setattr(orch.Client, "request", recorded)
    return sent
