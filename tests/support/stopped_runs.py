"""A program that saves on the stop signal, and a check of its stop."""

from __future__ import annotations

import orch
from tests.support.projects import write
from tests.support.wait import wait_until

TRAINER = """
    import multiprocessing, os, signal, time

    def load(connection):
        connection.send("ready")
        while True:
            connection.send(connection.recv())

    ours, theirs = multiprocessing.Pipe()
    multiprocessing.get_context("fork").Process(target=load, args=(theirs,), daemon=True).start()
    theirs.close()
    ours.recv()
    stops = []
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1):
        signal.signal(number, lambda number, _: stops.append(signal.Signals(number).name))
    os.mkdir("ready")
    print("training", flush=True)
    while not stops:
        time.sleep(0.01)
    time.sleep(0.3)  # a save takes time, in which a wrapper may exit or send a second signal
    ours.send("saved")
    print(ours.recv(), *stops, flush=True)
"""

LINES = "import sys\nfor n in range(int(sys.argv[1])): sys.stdout.buffer.write(b'%09d' % n + b'\\xff' * 990 + b'\\n')"


def check_a_stop(cluster, directory, kill_signal, **settings):
    write(directory, {"train.py": TRAINER, "train.sh": "python train.py | tee log"})
    settings |= {"cluster": cluster, "working_dir": directory, "memory": 200}
    job = orch.run_command("bash", "train.sh", kill_signal=kill_signal, **settings)
    wait_until(lambda: "training" in job.logs(), "the program's start", 60)
    job.stop()
    assert list(job.logs(follow=True)) == ["training", f"saved {kill_signal or 'SIGTERM'}"]
