"""The two ends of host calls, as a program that runs under the orch of either release.

`host_call_ends.py HOST` makes calls to a process that has the orch in the directory HOST, and prints what went wrong.
`host_call_ends.py` is that process. Both pickle as Ray does.
"""

import ast
import inspect
import os
import pickle
import subprocess
import sys
import typing
from importlib import import_module
from operator import attrgetter, getitem
from pathlib import Path

import cloudpickle


def host_functions(root):
    """The functions of the triples `(host, function, arguments)` in the modules that make host calls."""
    for path in root.glob("orch/**/*.py"):
        source = path.read_text("utf-8")
        if "on_hosts(" not in source:
            continue
        module = import_module(".".join(path.relative_to(root).with_suffix("").parts))
        triples = [
            node.elts for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Tuple) and len(node.elts) == 3
        ]
        names = [ast.unparse(second) for _, second, _ in triples if isinstance(second, ast.Name | ast.Attribute)]
        values = [attrgetter(name)(module) for name in names if name.partition(".")[0] in vars(module)]
        yield from filter(inspect.isfunction, values)


def classes_in(*annotations):
    """The classes of orch that values of these types can contain."""
    found, pending = set(), list(annotations)
    while pending:
        annotation = pending.pop()
        pending += typing.get_args(annotation)
        if isinstance(annotation, type) and annotation.__module__.startswith("orch.") and annotation not in found:
            found.add(annotation)
            pending += typing.get_type_hints(annotation).values()
    return found


def expected_results(root):
    """For each call, its function, its arguments and its result."""
    functions = set(host_functions(root))
    assert len(functions) >= 15
    hints = [typing.get_type_hints(function) for function in functions]
    for function in functions:
        yield parameters_of, (function,), parameters_of(function)
    for sent in classes_in(*(annotation for hint in hints for annotation in hint.values())):
        yield getattr, (sent, "__name__"), sent.__name__
    for returned in classes_in(*(hint["return"] for hint in hints)):
        yield getitem, ([returned], 0), returned
        if returned.__name__ == "ClusterSettings":
            settings = returned(servers=3, data_dir="/srv/orch", log_options={"log.level": "debug"})
            yield getitem, ([settings], 0), settings


def parameters_of(function):
    return list(inspect.signature(function).parameters)


def call(host):
    import orch
    from orch.actors.hosts import host_calls

    expected = list(expected_results(Path(orch.__file__).parents[1]))
    calls = [cloudpickle.dumps((function, arguments)) for function, arguments, _ in expected]
    request = cloudpickle.dumps((host_calls._remote_call()._function, calls, host))
    environment = {**os.environ, "PYTHONPATH": host}
    response = subprocess.check_output([sys.executable, __file__], input=request, env=environment)
    for (_, arguments, result), received in zip(expected, pickle.loads(response), strict=True):
        if received != ("", result):
            print(arguments, "gave", received)


def respond():
    guarded, calls, host = pickle.load(sys.stdin.buffer)
    results = [guarded(pickled, needs_orch=True) for pickled in calls]
    assert sys.modules["orch"].__file__.startswith(host)
    sys.stdout.buffer.write(cloudpickle.dumps(results))


if __name__ == "__main__":
    if sys.argv[1:]:
        call(sys.argv[1])
    else:
        respond()
