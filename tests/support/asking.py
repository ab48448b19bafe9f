"""Operations by name and plain data, as a test writes them most briefly."""

from typing import Any

from orch.core.operations.base import from_arguments, operation_type
from orch.model.encoding.codec import unpack


async def ask(server, operation, arguments, *, request_id=""):
    """Have the server's leader execute the operation. The response is plain data too."""
    request = from_arguments(operation_type(operation), arguments)
    return unpack(request.pack_response(await server.execute(request, request_id=request_id)), Any)
