"""A task's environment, user, ports and identities, and references to them."""

from __future__ import annotations

import base64
import json
from typing import Any

from tests.scenarios.jobs import PORT, scenario
from tests.support.marks import needs_isolation, needs_root
from tests.support.ports import free_port
from tests.support.scenarios import NO_RETRY, Run, block, task


def environment(run: Run, name: str = "main") -> dict[str, str]:
    return dict(line.split("=", 1) for line in run.output(name).splitlines() if "=" in line)


def claims(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


@scenario
def task_knows_who_and_where_it_is(run: Run) -> None:
    run.group("batch", task("main", "env", resources="cpu = 33\nmemory = 77"), job='name = "Nightly report"')
    seen, alloc = environment(run), run.alloc()
    wanted = {
        "JOB_ID": run.job, "JOB_NAME": "Nightly report", "GROUP_NAME": "g", "TASK_NAME": "main", "DC": "dc1",
        "REGION": "global", "NAMESPACE": "default", "ALLOC_ID": alloc["ID"], "SHORT_ALLOC_ID": alloc["ID"][:8],
        "ALLOC_NAME": f"{run.job}.g[0]", "ALLOC_INDEX": "0", "CPU_LIMIT": "33", "MEMORY_LIMIT": "77",
    }  # fmt: skip
    assert {name: seen.get(f"NOMAD_{name}") for name in wanted} == wanted
    assert seen["NOMAD_TASK_DIR"] == seen["PWD"] + "/local"


@scenario
def shards_get_distinct_indexes(run: Run) -> None:
    run.group(
        "batch", "count = 3", task("main", "echo $SHARD >>@DIR@/out", block("env", SHARD="${NOMAD_ALLOC_INDEX}/3"))
    )
    assert sorted(run.lines(3)) == ["0/3", "1/3", "2/3"]


@scenario
def inner_meta_hides_outer_meta(run: Run) -> None:
    run.group(
        "batch",
        block("meta", b="group", c="group"),
        task("main", "env", block("meta", "git-sha = 1234", c="task", rack="${meta.rack}")),
        job=block("meta", a="job", b="job", c="job"),
    )
    seen = environment(run)
    names = ("a", "b", "C", "git_sha", "rack")
    assert [seen[f"NOMAD_META_{name}"] for name in names] == ["job", "group", "task", "1234", "r1"]


@scenario
def env_refers_to_the_node(run: Run) -> None:
    env = block(
        "env", WHERE="${node.datacenter}/${node.class}/${node.pool}/${attr.kernel.name}", KEPT="${unknown.name}"
    )
    run.group("batch", task("main", "env", env))
    seen = environment(run)
    assert (seen["WHERE"], seen["KEPT"]) == ("dc1/compute/default/linux", "${unknown.name}")


@scenario
def env_values_arrive_unchanged(run: Run) -> None:
    value = "a 'b' \"c\" \\d $e\n\tünï=%s#"
    run.group(
        "batch", task("main", 'printf "%s|%s|%s|%s" "$V" "$N" "$B" "$E"', block("env", V=value, N=1.5, B=True, E=""))
    )
    assert run.output() == f"{value}|1.5|true|"


@scenario
def args_are_interpolated_but_not_split(run: Run) -> None:
    config = block("config", command="/usr/bin/printf", args=["[%s]", "${NOMAD_TASK_NAME} ${GREETING}", "", "$HOME"])
    run.group("batch", block('task "main"', config, block("env", GREETING="hello world"), driver="raw_exec"))
    assert run.output() == "[main hello world][][$HOME]"


@scenario
def variables_locals_and_dynamic_tasks(run: Run) -> None:
    run.submit(
        """
        variable "workers" { type = map(number) }
        locals { prefix = upper("w") }
        job "other" {
          id   = "@JOB@"
          type = "batch"
          group "g" {
            dynamic "task" {
              for_each = var.workers
              labels   = [task.key]
              content {
                driver = "raw_exec"
                config {
                  command = "/bin/echo"
                  args    = ["${local.prefix}-${task.key}", task.value * 2]
                }
              }
            }
          }
        }""",
        variables="workers = { a = 1, b = 21 }",
    )
    assert (run.output("a"), run.output("b")) == ("W-a 2", "W-b 42")


@scenario
def ports_are_in_the_environment(run: Run) -> None:
    static = free_port()
    ports = block("network", 'port "web-ui" {}', block('port "db"', static=static), 'port "inner" { to = 8080 }')
    run.group("batch", ports, task("main", "env"))
    seen = environment(run)
    assert (seen["NOMAD_PORT_db"], seen["NOMAD_ADDR_db"]) == (str(static), f"{seen['NOMAD_IP_db']}:{static}")
    assert 20000 <= int(seen["NOMAD_PORT_web_ui"]) <= 32000
    assert seen["NOMAD_PORT_inner"] == "8080" != seen["NOMAD_HOST_PORT_inner"]


@scenario
def tasks_with_their_own_networks_see_each_other(run: Run) -> None:
    own = block("network", 'port "web" {}', mbits=1)
    run.group("batch", task("a", "env", resources=own), task("b", "env", resources=own))
    first, second = environment(run, "a"), environment(run, "b")
    assert first["NOMAD_PORT_b_web"] == second["NOMAD_PORT_web"] != first["NOMAD_PORT_web"]


@scenario
@needs_root
def task_runs_as_its_user_and_can_write_its_directories(run: Run) -> None:
    script = "touch local/a secrets/a tmp/a $NOMAD_ALLOC_DIR/data/a $NOMAD_ALLOC_DIR/tmp/a && id -un"
    run.group("batch", NO_RETRY, task("main", script, 'user = "nobody"'))
    assert run.output() == "nobody"


@scenario
def unknown_user_fails_the_task(run: Run) -> None:
    run.group("batch", NO_RETRY, task("main", "id", 'user = "no-such-user"'))
    assert run.finished()["ClientStatus"] == "failed"
    assert "no-such-user" in run.describe()


@scenario
@needs_root
def secrets_directory_is_a_tmpfs_of_the_requested_size(run: Run) -> None:
    script = "df --output=fstype,size -m secrets | tail -1"
    run.group("batch", task("main", script), task("large", script, resources="secrets = 5"))
    assert (run.output().split(), run.output("large").split()) == (["tmpfs", "1"], ["tmpfs", "5"])


@scenario
def default_identity_is_hidden_unless_requested(run: Run) -> None:
    script = "echo env=$NOMAD_TOKEN; echo file=$(cat secrets/nomad_token)"
    run.group("batch", task("main", script, block("identity", env=True, file=True)), task("plain", script))
    seen = environment(run)
    assert claims(seen["env"])["nomad_job_id"] == claims(seen["file"])["nomad_job_id"] == run.job
    assert environment(run, "plain") == {"env": "", "file": ""}


@scenario
def named_identity_has_its_audience_lifetime_and_file(run: Run) -> None:
    identity = block("identity", name="aws", aud=["sts"], ttl="1h", env=True, file=True, filepath="local/id/aws.jwt")
    run.group("batch", task("main", "echo env=$NOMAD_TOKEN_aws; echo file=$(cat local/id/aws.jwt)", identity))
    seen = environment(run)
    token = claims(seen["file"])
    assert (token["aud"] in ("sts", ["sts"]), token["exp"] - token["iat"], seen["env"]) == (True, 3600, seen["file"])


@scenario
def renewed_identity_signals_the_task(run: Run) -> None:
    identity = block("identity", name="x", aud=["x"], ttl="4s", file=True, change_mode="signal", change_signal="SIGHUP")
    show = "cat secrets/nomad_x.jwt >>@DIR@/out; echo >>@DIR@/out"
    run.group("service", task("main", f"trap '{show}' HUP; {show}; while :; do sleep 0.2; done", identity))
    first, second = run.lines(2)[:2]
    assert claims(second)["exp"] > claims(first)["exp"]


@scenario
def task_reads_its_variable_through_the_task_api(run: Run) -> None:
    run.variable({"answer": "42"})
    request = 'curl -s --unix-socket secrets/api.sock -H "Authorization: Bearer $NOMAD_TOKEN"'
    run.group("batch", task("main", f"{request} localhost/v1/var/nomad/jobs/@JOB@", block("identity", env=True)))
    assert json.loads(run.output())["Items"] == {"answer": "42"}


@scenario
def secret_block_fills_the_environment(run: Run) -> None:
    run.variable({"password": "s3cret value"})
    secret = block('secret "db"', block("config", namespace="default"), provider="nomad", path="nomad/jobs/@JOB@")
    run.group("batch", task("main", "echo $PW", secret + block("env", PW="${secret.db.password}")))
    assert run.output() == "s3cret value"


@scenario
def secrets_stay_out_of_task_events(run: Run) -> None:
    run.variable({"tool": "marker-1/b c", "pem": "first\nmarker-2 is no assignment"})
    secret = block('secret "s"', provider="nomad", path="nomad/jobs/@JOB@")
    data = 'KEY={{ with nomadVar "nomad/jobs/@JOB@" }}{{ .pem }}{{ end }}'
    bodies = {
        "-command": block('task "main"', secret, block("config", command="/${secret.s.tool}"), driver="raw_exec"),
        "-template": task("main", "true", block("template", data=data, destination="secrets/env", env=True)),
    }
    for suffix, body in bodies.items():
        run.variable(run.get("var/nomad/jobs/@JOB@")["Items"], f"nomad/jobs/@JOB@{suffix}")
        run.group("batch", NO_RETRY, body, suffix=suffix)
    for suffix in bodies:
        alloc = run.finished(f"@JOB@{suffix}")
        assert alloc["ClientStatus"] == "failed"
        assert "marker-" not in json.dumps(alloc)


@scenario
@needs_isolation
def exec_task_sees_its_directories_at_the_root(run: Run) -> None:
    script = "echo $NOMAD_ALLOC_DIR $NOMAD_TASK_DIR $NOMAD_SECRETS_DIR $(id -un) $(ls @DIR@ 2>/dev/null || echo hidden)"
    run.group("batch", NO_RETRY, PORT, task("main", script, driver="exec"))
    assert run.output() == "/alloc /local /secrets nobody hidden"


@scenario
@needs_isolation
def exec_task_gets_the_group_s_name_servers(run: Run) -> None:
    dns = block("dns", servers=["192.0.2.53"], searches=["${meta.rack}.example"], options=["ndots:2"])
    run.group("batch", NO_RETRY, block("network", dns), task("main", "cat /etc/resolv.conf", driver="exec"))
    assert {"nameserver 192.0.2.53", "search r1.example", "options ndots:2"} <= set(run.output().splitlines())


@scenario
@needs_isolation
def memory_hog_is_killed(run: Run) -> None:
    hog = task("main", "exec dd if=/dev/zero of=/dev/null bs=300M count=1", driver="exec", resources="memory = 32")
    run.group("batch", NO_RETRY, hog)
    assert run.finished()["ClientStatus"] == "failed"
    assert "OOM Killed" in run.describe()
