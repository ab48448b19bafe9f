## accidental_import
cat > work.py <<END
import concurrent, importlib, urllib
def main():
    return urllib.parse.unquote("x%21"), importlib.util.find_spec("csv").name, concurrent.futures.ALL_COMPLETED
END
call_main
#> ('x!', 'csv', 'ALL_COMPLETED')
echo 'import orch; print(orch.function(main).submit().result())' >> work.py
python work.py
#> ('x!', 'csv', 'ALL_COMPLETED')

## module_env
cat > work.py <<END
import os
SIZE = os.getenv("SIZE", "tiny")
KEY = os.getenv("SERVICE_KEY")
def main():
    return SIZE, KEY
END
call_main "env={'SIZE': 'large'}, secrets={'SERVICE_KEY': 'made-up'}"
#> ('large', 'made-up')

## module_settings
cat > work.py <<END
import os
def option(name):
    return os.getenv(f"train_{name}".upper(), "tiny")
SIZE = option("size")
NAMES = [name for name in os.environ if name[:6] == "TRAIN_"]
def main():
    return SIZE, NAMES
END
call_main "env={'TRAIN_SIZE': 'large'}"
#> ('large', ['TRAIN_SIZE'])

## module_host
cat > work.py <<END
import os, tempfile
RANK = os.getenv("RANK")
IS_TASK = os.path.isdir("/local")
CHECKPOINTS = os.getenv("ORCH_CHECKPOINT_DIR", "/absent")
TEMPORARY = tempfile.mkdtemp()
PROJECT = os.path.dirname(__file__)
HOME = os.path.expanduser("~")
def main():
    return RANK, IS_TASK, [os.access(path, os.W_OK) for path in (CHECKPOINTS, TEMPORARY, PROJECT, HOME)]
END
call_main nodes=1
#> ('0', True, [True, True, True, True])

## module_volume
create_volume samples 'mode = "777"' >&2
small -volume samples:/samples -- touch /samples/first.txt
cat > work.py <<END
from glob import glob
SAMPLES = glob("/samples/*.txt")
def main():
    return SAMPLES
END
call_main "volumes=['samples:/samples']"
#> ['/samples/first.txt']

## module_objects
cat > work.py <<END
import logging, sqlite3, threading
guard = threading.Lock()
database = sqlite3.connect(":memory:")
logger = logging.getLogger("work")
def main():
    with guard:
        return logger.name, *database.execute("select 2 + 3").fetchone()
END
call_main
#> ('work', 5)

## map
python - <<END
import orch

run = orch.function(lambda text: int(text)).map(["4", "four", "5"], max_parallel=2)
first, failure, last = run.results(return_errors=True)
print(first, isinstance(failure, orch.RemoteError), last)
print(orch.function(lambda data: data + data).submit(bytes(9 << 20)).result() == bytes(18 << 20))

def error_of(action, *arguments):
    try:
        action(*arguments)
    except orch.OrchError as error:
        return type(error).__name__

print(error_of(lambda: orch.job("absent").wait("running", timeout=5)))
print(error_of(orch.function(namespace="absent")(len).submit, ""))
END
#> 4 True 5
#> True
#> NotFound
#> NotFound
