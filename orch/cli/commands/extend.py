"""`extend`."""

from __future__ import annotations

from orch.cli.command import Call, command
from orch.cli.display.render import moment
from orch.cli.lookup import find_job
from orch.cli.run_lookup import chosen_job
from orch.model.lang.durations import parse_duration
from orch.model.spec.python.day_durations import without_days
from orch.sdk.client import api


@command("[options] <run> <duration>", takes=(2, 2))
def extend(call: Call) -> None:
    """Add time to a run's time limit, or to its hold, without a restart.

    Whoever may stop the run may extend it, up to the max_run_duration of the run's namespace.

    Example:
      $ orch extend train 2h
    """
    word, text = call.args
    try:
        duration = parse_duration(without_days(text))
    except ValueError:
        raise call.usage_error(f"The run is followed by a duration such as 90m, 2h or 1d, not {text!r}") from None
    job_id, namespace = find_job(call, chosen_job(call, word))
    with call.trying(f'Error: cannot extend job "{job_id}"'):
        response = call.send(api.put_extend_job(job_id, {"Duration": duration}, namespace=namespace))
    what = "hold" if response["IsHold"] else "time limit"
    call.say(f"The {what} of {job_id} now ends at {moment(response['Deadline'])}")
