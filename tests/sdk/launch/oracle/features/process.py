"""A program's environment, arguments, input and exit, and what an item leaves behind."""

from tests.sdk.launch.oracle.case import CALLS, SWEEPS, Feature, Input

TEXTS = (
    "plain",
    "two words",
    "a=b,c",
    "größe",
    "$HOME",
    "${HOME}",
    "${node.unique.id}",
    "{{ x }}",
    "'\"\\",
    "a\nb",
    "-x",
)
MARKER = "the rest of the caller's script"
SLOW_SECONDS = 13


def environment(random, form):
    for number in range(random.randint(1, 3)):
        name, text = f"SETTING_{number}", random.choice(TEXTS)
        setting = random.choice(["env", "env", "secrets"])
        if "${" in text:  # `env` interpolates the attributes of the node, and the run's home
            setting = "secrets"
        yield Feature(
            f"{setting} {text!r}", settings={setting: {name: text}}, shell_env=random.choice([{}, {name: "other"}]),
            probes={f"variable {name}": f"os.environ[{name!r}]"},
        )  # fmt: skip
    if form not in CALLS:
        yield Feature("arguments", arguments=random.sample([*TEXTS, ""], 3), probes={"arguments": "sys.argv[1:]"})


def start_and_exit(random, form):
    if random.random() < 0.04:
        yield Feature("a caller in a new interpreter", options={"is_cold": True})
    if random.random() < 0.5:
        yield Feature("work in a module", options={"work_in_module": True})
    if form in SWEEPS and random.random() < 0.3:
        yield Feature("three items", options={"items": (0, *sorted(random.sample(range(1, 10), 2)))})
    if form in SWEEPS and random.random() < 0.1:
        yield Feature("two workers", settings={"max_parallel": 2})
    if form in CALLS:
        return
    if random.random() < 0.3:
        launcher = random.choice([("python", "main.py"), ("sh", "-c", 'exec python main.py "$@"', "sh")])
        yield Feature("command", options={"launcher": ("--", *launcher)})
    if random.random() < 0.2:
        yield Feature("stdout", effects=[f"print({random.choice(TEXTS)!r} * {random.choice([1, 20000])})"])
    if random.random() < 0.15:
        ending = random.choice(["sys.exit(3)", "sys.exit(0 if item else 200)", "os.kill(os.getpid(), 15)"])
        yield Feature("failure", False, options={"ending": ending})


def standard_input(random, form):
    if form != "script":
        return
    read = random.choice(["sys.stdin.buffer.read()", "sys.stdin.buffer.readline()", "os.read(0, 3)", "", ""])
    text = f"first\n{MARKER}\n" + random.choice(["", "no newline", "ü\0\r\n" * 30000])
    given = Input(text, random.random() < 0.5, random.random() < 0.5, bool(read), random.choice([0, 6]))
    is_sent = random.random() < 0.2
    if given.is_pipe:  # a single read of a pipe may be short
        read = read.replace("os.read(0, 3)", "os.read(0, 1)")
    if given.is_pipe and read and random.random() < 0.04:
        given = given._replace(delay=SLOW_SECONDS)
    words = ["slow"] * bool(given.delay) + ["inherited"] * given.is_inherited + ["partly read"] * bool(given.offset)
    label = " ".join(["input:", *words, "pipe" if given.is_pipe else "file", "with", read or "no read"])
    is_uploaded_at_once = not given.is_pipe and bool(given.is_inherited or given.offset)
    feature = Feature(label, not (read and words) and not is_uploaded_at_once, options={"input": given})
    if read:
        feature.probes["input"] = f"probe.brief({read})"
    if is_sent:
        feature.settings["stdin"] = True
    elif is_uploaded_at_once or (read and given.is_inherited):
        feature.notices.append(("input", "/dev/null"))
    elif not read and given.offset and given.is_inherited:
        feature.probes["unread input is on the node"] = f"probe.is_on_node({MARKER[::-1]!r})"
    yield feature


def leftovers(random, form):
    if form not in SWEEPS:
        return
    places = {
        "shared memory": "'/dev/shm/@UNIQUE@'",
        "working directory": "'last.ckpt'",
        "temporary directory": "os.environ.get('TMPDIR', '/tmp') + '/@UNIQUE@'",
        "home directory": "os.path.expanduser('~/.@UNIQUE@')",
    }
    for place in random.sample(list(places), random.randint(1, 2)):
        path = places[place] + random.choice(["", " + '/part'"])
        yield Feature(
            f"leftover in the {place}", place != "working directory",
            probes={f"leftover in the {place}": f"probe.read({path})"}, effects=[f"probe.write({path}, str(item))"],
        )  # fmt: skip
    if random.random() < 0.5:
        detach = random.choice(["os.setsid", "os.setpgrp", "lambda: None"])
        probes = {"leftover process": f"probe.leave_process('@UNIQUE@', {detach})"}
        yield Feature(f"leftover process after {detach}", False, probes=probes, settings={"max_parallel": 1})
    if random.random() < 0.3:
        yield Feature("leftover variable", probes={"leftover variable": "os.environ.setdefault('LEFT', str(item))"})


def reuse(random, form):
    """Calls that share a process equal calls that run alone only if they change nothing."""
    yield Feature("reuse", settings={"reuse": True})


def kept(random, form):
    """A call from before the program's changes has started a kept worker, which must not serve the changed program."""
    yield Feature("kept worker", settings={"keep_warm": "10m"})
    if random.random() < 0.4:
        yield Feature(
            "file written between two calls",
            False,
            settings={"working_dir": "."},
            changes=["open('later.txt', 'w').close()"],
            probes={"later file": "os.path.exists('later.txt')"},
        )
