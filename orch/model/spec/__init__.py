"""The job specification: from a job file or JSON to a `Job`, or to all of its errors.

    text  ──build──►  complete JSON  ──canonicalize──►  with defaults  ──to_job──►  Job  ──mutate, validate──►  stored
                      ("parsed")                        ("canonical")               ("server")

A job without defaults is plain JSON data in the form of Nomad's API: every field is there, absent ones as null.
`schema.py` defines which blocks and attributes exist; reading HCL, reading JSON and writing HCL follow that schema. Its
data, `schema.json`, is generated from the model, so that `orch job run` and `orch run` import no pydantic. Nothing
stops at the first error: `faults.py` collects each error with the path of its field, and with file, line and column
when the job came from a file.

- `files/`     reads and writes job files; `files/parse_file.py` does only the first step and loads no models
- `python/`    builds jobs in Python, and declares the settings of runs
- `intake/`    what registration adds to a job; `intake/prepare.py` is the entry point
- `validate/`  the checks
- `diffs/`     compares two jobs
- `tasks/`     a task's environment, interpolation and artifact sources

`load.py` does every step for a job file, and `read_json.py` decodes the API's JSON, in which a user's file
may have no key that `unknown_keys.py` finds. Import each name from its module.
"""
