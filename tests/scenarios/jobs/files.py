"""Templates, artifacts, volumes, disks and logs."""

from __future__ import annotations

import hashlib
import http.server
import io
import shutil
import tarfile
import threading
from collections.abc import Mapping
from typing import Any

import pytest

from tests.scenarios.jobs import PORT, PRESTART, scenario
from tests.support.marks import needs_isolation, needs_root
from tests.support.scenarios import FOREVER, NO_RETRY, Run, block, task

VALUE = '{{ with nomadVar "nomad/jobs/@JOB@" }}{{ .v }}{{ end }}\n'
QUICK_UPDATE = block("update", min_healthy_time="100ms")


def template(*lines: str, **attributes: Any) -> str:
    return block("template", *lines, **{"data": VALUE, "destination": "local/conf", "splay": "0s", **attributes})


def file_server(run: Run, files: Mapping[str, bytes]) -> str:
    """The URL of a server for these files. It logs the `X-Token` header of each download to `@DIR@/requests`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self) -> bytes:
            body = files.get(self.path.partition("?")[0][1:])
            self.send_response(404 if body is None else 200)
            self.send_header("Content-Length", str(len(body or b"")))
            self.end_headers()
            return body or b""

        def do_GET(self) -> None:
            with (run.directory / "requests").open("a") as log:
                print(self.headers["X-Token"], file=log)
            self.wfile.write(self.do_HEAD())

        def log_message(self, *_: Any) -> None:
            """Suppress the request log."""

    server = run.cleanup.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever).start()
    run.cleanup.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


def archive(name: str, content: str) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        member = tarfile.TarInfo(name)
        member.size, member.mode = len(content), 0o755
        tar.addfile(member, io.BytesIO(content.encode()))
    return packed.getvalue()


@scenario
def script_from_a_template_is_the_command(run: Run) -> None:
    data = '#!/bin/sh\necho [[ env "NOMAD_TASK_NAME" ]] {{ kept }}\n'
    script = template(data=data, destination="local/run.sh", perms="755", left_delimiter="[[", right_delimiter="]]")
    run.group("batch", block('task "main"', block("config", command="local/run.sh"), script, driver="raw_exec"))
    assert run.output() == "main {{ kept }}"


@scenario
@needs_root
def template_has_its_owner_and_mode(run: Run) -> None:
    owned = template(data="x", destination="${NOMAD_SECRETS_DIR}/tls/key", perms="640", uid=12, gid=34)
    run.group("batch", task("main", "stat -c '%u:%g %a' secrets/tls/key", owned))
    assert run.output() == "12:34 640"


@scenario
@needs_isolation
def exec_task_reads_its_private_template(run: Run) -> None:
    private = template(data="sesame", destination="secrets/key", perms="600")
    run.group("batch", task("main", "cat secrets/key", private, driver="exec"))
    assert run.output() == "sesame"


@scenario
def prestart_task_writes_the_template_source(run: Run) -> None:
    init = task("init", """echo '{{ env "NOMAD_TASK_NAME" }}' >$NOMAD_ALLOC_DIR/conf.tpl""", PRESTART)
    rendered = block("template", source="${NOMAD_ALLOC_DIR}/conf.tpl", destination="local/conf")
    run.group("batch", init, task("main", "cat local/conf", rendered))
    assert run.output() == "main"


@scenario
def env_template_overrides_env_and_feeds_args(run: Run) -> None:
    variables = template(data='MODE="from template"\n# comment\n', env=True)
    config = block("config", command="/bin/echo", args=["${MODE}"])
    run.group("batch", block('task "main"', config, variables, block("env", MODE="from env"), driver="raw_exec"))
    assert run.output() == "from template"


@scenario
def task_waits_for_a_missing_variable(run: Run) -> None:
    run.group("batch", task("main", "cat local/conf", template()))
    run.until(lambda: "Template" in run.events(), "the event about the missing variable")
    assert run.alloc()["ClientStatus"] == "pending"
    run.variable({"v": "late"})
    assert run.output() == "late"


@scenario
def rotated_password_restarts_the_task(run: Run) -> None:
    run.variable({"v": "one"})
    run.group(
        "service", NO_RETRY, task("main", f"echo $PW >>@DIR@/out; {FOREVER}", template(data=f"PW={VALUE}", env=True))
    )
    run.lines(1)
    run.variable({"v": "two"})
    assert run.lines(2) == ["one", "two"]


@scenario
def change_script_runs_in_the_task(run: Run) -> None:
    run.variable({"v": "one"})
    script = block(
        "change_script", command="/bin/sh", args=["-c", "cat local/conf local/once >>@DIR@/out"], timeout="1m"
    )
    templates = template(script, change_mode="script") + template(destination="local/once", once=True)
    run.group("service", task("main", FOREVER, templates))
    run.alloc("running")
    run.variable({"v": "two"})
    assert run.lines(2) == ["two", "one"]


@scenario
def change_script_that_times_out_fails_the_task(run: Run) -> None:
    run.variable({"v": "one"})
    script = block("change_script", command="/bin/sleep", args=["1000"], timeout="1s", fail_on_error=True)
    run.group("service", NO_RETRY, task("main", FOREVER, template(script, change_mode="script")))
    run.alloc("running")
    run.variable({"v": "two"})
    assert run.finished()["ClientStatus"] == "failed"


@scenario
def render_templates_decides_what_a_restart_finds(run: Run) -> None:
    script = "cat local/conf; echo edited >local/conf; [ -e local/ran ] || { touch local/ran; false; }"

    def main(name: str, again: bool) -> str:
        policy = block("restart", attempts=1, delay="100ms", interval="1h", render_templates=again)
        return task(name, script, policy + template(data="fresh\n"))

    run.group("batch", main("kept", False), main("again", True))
    run.finished()
    run.until(lambda: len(run.logs("kept").split() + run.logs("again").split()) == 4)
    assert (run.logs("kept").split(), run.logs("again").split()) == (["fresh", "edited"], ["fresh", "fresh"])


@scenario
def error_on_missing_key_fails_the_task(run: Run) -> None:
    data = '{{ ("{}" | parseJSON).port }}'
    run.group("batch", NO_RETRY, task("main", "cat local/conf", template(data=data)))
    run.group("batch", NO_RETRY, task("main", "true", template(data=data, error_on_missing_key=True)), suffix="-strict")
    assert (run.output(), run.finished("@JOB@-strict")["ClientStatus"]) == ("<no value>", "failed")


@scenario
def release_tarball_is_verified_unpacked_and_run(run: Run) -> None:
    packed = archive("bin/app", "#!/bin/sh\necho release 1.2\n")
    url = file_server(run, {"app-linux.tar.gz": packed})
    options = block("options", checksum=f"sha256:{hashlib.sha256(packed).hexdigest()}")
    headers = block("headers", 'X-Token = "$${meta.rack}"')
    artifact = block(
        "artifact", options, headers, source=url + "/app-${attr.kernel.name}.tar.gz", destination="local/app"
    )
    run.group("batch", block('task "main"', block("config", command="local/app/bin/app"), artifact, driver="raw_exec"))
    assert (run.output(), run.lines(1, "requests")) == ("release 1.2", ["r1"])


@scenario
def wrong_checksum_keeps_the_task_from_starting(run: Run) -> None:
    artifact = block(
        "artifact", block("options", checksum="md5:" + "0" * 32), source=file_server(run, {"a": b"a"}) + "/a"
    )
    run.group("batch", NO_RETRY, task("main", "echo started >@DIR@/out", artifact))
    assert run.finished()["ClientStatus"] == "failed"
    assert ("Failed Artifact Download" in run.events(), run.lines()) == (True, [])


@scenario
def artifact_is_downloaded_once_and_is_a_template_source(run: Run) -> None:
    url = file_server(run, {"conf.tpl": b'{{ env "NOMAD_GROUP_NAME" }}'})
    artifact = block("artifact", source=f"{url}/conf.tpl", destination="local/my.tpl", mode="file")
    rendered = block("template", source="local/my.tpl", destination="local/conf")
    script = "[ -e local/ran ] && exec cat local/conf; touch local/ran; false"
    run.group("batch", block("restart", attempts=1, delay="100ms"), task("main", script, artifact + rendered))
    assert (run.output(), len(run.lines(1, "requests"))) == ("g", 1)


@scenario
@needs_root
def artifact_chown_gives_the_file_to_the_task_s_user(run: Run) -> None:
    url = file_server(run, {"a": b"a", "b": b"b"})
    artifacts = block("artifact", source=f"{url}/a", chown=True) + block("artifact", source=f"{url}/b")
    run.group("batch", NO_RETRY, task("main", "stat -c %U local/a local/b", f'user = "daemon"\n{artifacts}'))
    assert run.output().split() == ["daemon", "root"]


@scenario
@needs_isolation
def database_keeps_its_volume_across_versions(run: Run) -> None:
    path = run.host_volume()

    def submit(version: str) -> None:
        mount = block("volume_mount", volume="data", destination="/var/lib/db")
        main = task("main", f"echo {version} >>/var/lib/db/rows; {FOREVER}", mount, driver="exec")
        run.group("service", QUICK_UPDATE, block('volume "data"', type="host", source="@JOB@"), main)

    submit("v1")
    run.lines(1, str(path / "rows"))
    submit("v2")
    assert run.lines(2, str(path / "rows")) == ["v1", "v2"]


@scenario
@needs_isolation
def read_only_volumes_reject_writes(run: Run) -> None:
    (run.host_volume() / "model").write_text("weights\n")
    run.host_volume("@JOB@-2")
    volumes = block('volume "a"', type="host", source="@JOB@", read_only=True) + block(
        'volume "b"', type="host", source="@JOB@-2"
    )
    mounts = block("volume_mount", volume="a", destination="${NOMAD_ALLOC_DIR}/a") + block(
        "volume_mount", volume="b", destination="/b", read_only=True
    )
    script = "cat /alloc/a/model; for d in /alloc/a /b; do touch $d/x 2>/dev/null || echo denied; done"
    run.group("batch", NO_RETRY, volumes, task("main", script, mounts, driver="exec"))
    assert run.output().split() == ["weights", "denied", "denied"]


@scenario
@needs_isolation
def each_replica_gets_its_own_volume(run: Run) -> None:
    paths = [run.host_volume(f"@JOB@[{index}]") for index in range(2)]
    mount = block("volume_mount", volume="v", destination="/data")
    main = task("main", "echo $NOMAD_ALLOC_INDEX >/data/index", mount, driver="exec")
    run.group("batch", "count = 2", block('volume "v"', type="host", source="@JOB@", per_alloc=True), main)
    assert [run.lines(1, str(path / "index")) for path in paths] == [["0"], ["1"]]


@scenario
def volume_mount_without_isolation_fails(run: Run) -> None:
    run.host_volume()
    main = task("main", "echo started >@DIR@/out", block("volume_mount", volume="v", destination="/data"))
    run.group("batch", NO_RETRY, block('volume "v"', type="host", source="@JOB@"), main)
    assert (run.finished()["ClientStatus"], run.lines()) == ("failed", [])


@scenario
def sticky_disk_carries_data_to_the_next_version(run: Run) -> None:
    def submit(version: str) -> None:
        files = "local/cache $NOMAD_ALLOC_DIR/data/cache tmp/cache"
        script = f"for f in {files}; do echo {version} >>$f; done; echo $(cat {files}) >>@DIR@/out; {FOREVER}"
        run.group("service", QUICK_UPDATE, block("ephemeral_disk", sticky=True, size=150), task("main", script))

    submit("v1")
    run.lines(1)
    submit("v2")
    assert run.lines(2) == ["v1 v1 v1", "v1 v2 v1 v2 v2"]
    assert run.get(f"allocation/{run.alloc()['ID']}")["AllocatedResources"]["Shared"]["DiskMB"] == 150


@scenario
def logs_rotate_and_keep_max_files(run: Run) -> None:
    script = "yes 0123456789 | head -c 4500000; echo last >&2"
    run.group("batch", task("main", script, block("logs", max_files=2, max_file_size=1)))
    alloc = run.finished()

    def rotated() -> list[Any]:
        return [
            one
            for one in run.get(f"client/fs/ls/{alloc['ID']}?path=alloc/logs")
            if "main.stdout." in one["Name"] and "fifo" not in one["Name"]
        ]

    run.until(lambda: [one["Name"] for one in rotated()] == ["main.stdout.3", "main.stdout.4"], "the rotation")
    assert all(one["Size"] <= 1 << 20 for one in rotated())
    assert run.logs(stream="stderr") == "last\n"


@scenario
def disabled_logs_are_discarded(run: Run) -> None:
    run.group("batch", task("main", "yes | head -c 200000", block("logs", disabled=True)))
    alloc = run.finished()
    assert alloc["ClientStatus"] == "complete"
    assert sum(one["Size"] for one in run.get(f"client/fs/ls/{alloc['ID']}?path=alloc/logs")) == 0


@scenario
def sidecar_tails_the_main_task_s_log(run: Run) -> None:
    tail = "until grep hello $NOMAD_ALLOC_DIR/logs/main.stdout.0; do sleep 0.2; done"
    run.group("batch", task("main", "echo hello"), task("tail", tail))
    assert run.output("tail") == "hello"


@scenario
@needs_isolation
@pytest.mark.skipif(not shutil.which("java"), reason="needs java")
def jvm_service_gets_its_options(run: Run) -> None:
    source = (
        'class App { public static void main(String[] a) { System.out.println(System.getProperty("port") + a[0]); } }'
    )
    config = block(
        "config", 'class = "local/App.java"', jvm_options=["-Xmx64m", "-Dport=${NOMAD_PORT_http}"], args=["!"]
    )
    body = (config, template(data=source, destination="local/App.java"), block("resources", memory=400))
    run.group("batch", NO_RETRY, PORT, block('task "main"', *body, driver="java"))
    ports = run.get(f"allocation/{run.alloc()['ID']}")["AllocatedResources"]["Shared"]["Ports"]
    assert run.output() == f"{ports[0]['Value']}!"


@scenario
def certificate_artifact_goes_into_secrets(run: Run) -> None:
    url = file_server(run, {"ca.pem": b"pem\n", "keys.tar.gz": archive("tls/key", "key\n")})
    artifacts = [
        block("artifact", source=f"{url}/{name}", destination="secrets/") for name in ("ca.pem", "keys.tar.gz")
    ]
    run.group("batch", NO_RETRY, task("main", "cat secrets/ca.pem secrets/tls/key", "".join(artifacts)))
    assert run.output().split() == ["pem", "key"]
