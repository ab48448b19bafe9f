"""What a task sees, by driver. Each row is a batch task that runs a script; `FAILED` is a task that fails."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from tests.scenarios.documented import Case, differs
from tests.support.cgroup_files import in_cgroup
from tests.support.scenarios import block


def template(destination: str, data: str = "text", **more: object) -> str:
    return block("template", destination=destination, data=data, **more)


def namespace_is(kind: str) -> str:
    """A script that prints `host` or `own`."""
    path = Path("/proc/self/ns", kind)
    return f"test $(readlink {path}) = '{path.readlink() if path.exists() else ''}' && echo host || echo own"


def program(command: str, destination: str, perms: str = "755") -> Case:
    """A task whose `command` is a script at `destination`."""
    script = template(destination, f"#!{shutil.which('busybox')} sh\necho ran; sleep 1", perms=perms)
    return Case("", "ran", f'command = "{command}"', script)


def rendered(data: str, expected: str, **more: object) -> Case:
    return Case("cat local/a", expected, task=template("local/a", data, **more))


PORT: Final = block("network", 'port "web" { to = 80 }')
SHARED: Final = template("${NOMAD_ALLOC_DIR}/data/a")

_ENVIRON: Final = "xargs -0 -n1 </proc/$$/environ"
"""A shell passes on only the variables whose names it could assign."""
_DAEMON: Final = 'user = "daemon"\n'
_RESOLVER: Final = Case(
    "grep -e ^search -e ^options /etc/resolv.conf",
    "search g.test options ndots:3",
    group=block(
        "network", block("dns", servers=["127.0.0.9"], searches=["${NOMAD_GROUP_NAME}.test"], options=["ndots:3"])
    ),
)

EVERY_DRIVER: Final = {
    "template_in_the_shared_directory": Case("cat $NOMAD_ALLOC_DIR/data/a", "text", task=SHARED),
    "template_by_relative_path": Case("cat $NOMAD_ALLOC_DIR/a", "text", task=template("../alloc/a")),
    "template_in_secrets": Case("cat $NOMAD_SECRETS_DIR/a", "text", task=template("${NOMAD_SECRETS_DIR}/a")),
    "template_with_delimiters": Case(
        "cat $NOMAD_TASK_DIR/a",
        "{{main}}",
        task=template("local/a", '{{[[ env "NOMAD_TASK_NAME" ]]}}', left_delimiter="[[", right_delimiter="]]"),
    ),
    "template_mode": Case("stat -c %a $NOMAD_TASK_DIR/a", "644", task=template("local/a")),
    "shared_directories": Case("cd $NOMAD_ALLOC_DIR; touch data/a logs/a tmp/a && echo done", "done"),
    "limits": Case("echo $NOMAD_CPU_LIMIT $NOMAD_MEMORY_LIMIT", "20 64"),
    "short_id": Case('test "$NOMAD_SHORT_ALLOC_ID" = "$(echo $NOMAD_ALLOC_ID | cut -c-8)" && echo same', "same"),
    "meta_in_both_cases": Case("echo $NOMAD_META_aB $NOMAD_META_AB", "1 1", task=block("meta", aB="1")),
    "meta_with_a_dash": Case("echo $NOMAD_META_a_b", "1", task='meta = { "a-b" = "1" }'),
    "empty_variable": Case("env | grep ^EMPTY", "EMPTY=", task=block("env", EMPTY="")),
    "variable_types": Case("echo $A $B $C", "1 true 1.5", task=block("env", A=1, B=True, C=1.5)),
    "unknown_reference_in_env_stays": Case("echo $A", "${nothing}", task=block("env", A="${nothing}")),
    "mapped_port": Case("echo $NOMAD_PORT_web", "80", group=PORT),
    "identity_filepath": Case(
        "tr -cd . <$NOMAD_TASK_DIR/id", "..", task=block("identity", file=True, filepath="local/id")
    ),
    "variable_with_a_dash": Case(f"{_ENVIRON} | grep '^a.b='", "a-b=1", task='env = { "a-b" = "1" }'),
    "meta_with_a_dot": Case(f"{_ENVIRON} | grep '^NOMAD_META_a.b='", "NOMAD_META_a.b=1", task='meta = { "a.b" = "1" }'),
    "template_owner": Case("stat -c %u:%g $NOMAD_TASK_DIR/a", "12:34", task=template("local/a", uid=12, gid=34)),
    "identity_in_the_environment": Case("echo $NOMAD_TOKEN | tr -cd .", "..", task=block("identity", env=True)),
    "port_mapped_to_itself": Case(
        "test $NOMAD_PORT_web = $NOMAD_HOST_PORT_web && echo same",
        "same",
        group=block("network", 'port "web" { to = -1 }'),
    ),
    "umask": Case("umask", "0022"),
    "task_api_socket": Case("test -S $NOMAD_SECRETS_DIR/api.sock && echo there", "there"),
    "identity_file": Case("tr -cd . <$NOMAD_SECRETS_DIR/nomad_token", "..", task=block("identity", file=True)),
    "secrets_are_not_executable": Case(
        "cd $NOMAD_SECRETS_DIR; echo '#!/bin/sh' >a; chmod +x a; ./a || echo denied", "denied"
    ),
}

_TOKEN_FILE: Final = "stat -c %a:%u $NOMAD_SECRETS_DIR/nomad_token"
_PROGRAMS: Final = {
    "command_in_local": program("run", "local/run"),
    "command_in_the_task_directory": program("run", "run"),
    "command_by_relative_path": program("local/bin/run", "local/bin/run"),
    "command_by_variable": program("$${NOMAD_TASK_DIR}/run", "local/run"),
    "command_is_made_executable": program("local/run", "local/run", "644"),
}

RAW_EXEC: Final = {
    "starts_in_the_task_directory": Case("basename $PWD; ls -d local secrets tmp", "main local secrets tmp"),
    "work_dir": Case("pwd", "/usr", 'work_dir = "/usr"'),
    "oom_score_adj": Case("cat /proc/self/oom_score_adj", "300", "oom_score_adj = 300"),
    "denied_envvars": Case("echo a$A_1 $B", "a 2", 'denied_envvars = ["A_*"]', block("env", A_1="1", B="2")),
    "denied_envvars_by_suffix": Case("echo a$X_A $B", "a 2", 'denied_envvars = ["*_A"]', block("env", X_A="1", B="2")),
    "relative_work_dir": Case(
        "basename $PWD", differs("relative `work_dir`", orch="local", nomad="FAILED"), 'work_dir = "local"'
    ),
    "user": Case("id -un", "nobody", task='user = "nobody"'),
    "identity_file_of_a_user": Case(_TOKEN_FILE, "600:1", task=_DAEMON + block("identity", file=True)),
    "variables_of_the_user": Case(
        "echo $USER $LOGNAME", differs("`USER` and `LOGNAME`", orch="daemon daemon", nomad=""), task=_DAEMON
    ),
    "missing_cgroup": Case("true", "FAILED", 'cgroup_v1_override = { pids = "/sys/fs/cgroup/pids/@JOB@" }'),
    "negative_oom_score_adj": Case("true", "FAILED", "oom_score_adj = -1"),
    **_PROGRAMS,
}

EXEC: Final = {
    "starts_at_its_root": Case("pwd; id -un; echo $USER $LOGNAME", "/ nobody nobody nobody"),
    "root_is_writable": Case("mkdir d && touch d/a /tmp/a && ls d", "a"),
    "template_beside_local": Case("cat conf/a", "text", task=template("conf/a")),
    "template_by_absolute_path": Case("cat /etc/a.conf", "text", task=template("/etc/a.conf")),
    "template_in_tmp": Case("cat /tmp/a", "text", task=template("tmp/a")),
    "work_dir": Case("pwd", "/alloc/data", 'work_dir = "/alloc/data"'),
    "root_is_denied": Case("id -u", "FAILED", task='user = "root"'),
    "forbidden_capability": Case("true", "FAILED", 'cap_add = ["sys_admin"]'),
    "host_processes": Case(
        "test $$ != 1 && echo host", differs("drivers' defaults", orch="FAILED", nomad="host"), 'pid_mode = "host"'
    ),
    **_PROGRAMS,
    "command_in_usr_local_bin": program("own-program", "usr/local/bin/own-program"),
    "variables_of_the_user": Case("echo $USER $LOGNAME $HOME", "daemon daemon /usr/sbin", task='user = "daemon"'),
    "relative_work_dir": Case(
        "pwd", differs("relative `work_dir`", orch="/local", nomad="FAILED"), 'work_dir = "local"'
    ),
    "identity_file_of_a_user": Case(
        _TOKEN_FILE,
        differs("an identity's file", orch="644:1", nomad="600:1"),
        task=_DAEMON + block("identity", file=True),
    ),
    "own_ipc_namespace": Case(namespace_is("ipc"), "own"),
    "unknown_pid_mode": Case(
        "true", differs("a wrong or missing key", orch="REJECTED", nomad="FAILED"), 'pid_mode = "other"'
    ),
    "all_capabilities_are_denied": Case("true", "FAILED", 'cap_add = ["all"]'),
    "resolver_options": _RESOLVER,
    "own_processes": Case("echo $$", "1"),
    "devices": Case("cd /dev; ls -d null ptmx shm urandom", "null ptmx shm urandom"),
    "cap_drop": Case("grep CapEff /proc/self/status", "CapEff: 0000000000000000", 'cap_drop = ["all"]'),
    "cap_add": Case(
        "grep CapEff /proc/self/status", "CapEff: 0000000000000020", 'cap_drop = ["all"]\ncap_add = ["CAP_KILL"]'
    ),
    "name_servers": Case(
        "grep nameserver /etc/resolv.conf",
        "nameserver 127.0.0.9",
        group=block("network", block("dns", servers=["127.0.0.9"])),
    ),
}

DOCKER: Final = {
    "default_capabilities": Case("grep CapEff /proc/self/status", "CapEff: 00000000a80405fb"),
    "memory_limit": Case(in_cgroup("memory.max", "memory/memory.limit_in_bytes"), str(64 << 20)),
    "memory_hard_limit": Case(
        in_cgroup("memory.max", "memory/memory.limit_in_bytes"), str(128 << 20), "memory_hard_limit = 128"
    ),
    "pids_limit": Case(in_cgroup("pids.max", "pids/pids.max"), "50", "pids_limit = 50"),
    "user_and_group": Case("id -u; id -g", "12 34", task='user = "12:34"'),
    "other_user_reads_secrets": Case("cat /secrets/a", "text", task='user = "12"\n' + template("secrets/a")),
    "interpolated_hostname": Case("hostname", "main-0", 'hostname = "${NOMAD_TASK_NAME}-${NOMAD_ALLOC_INDEX}"'),
    "file_volume": Case(
        "cat /etc/a; (echo >/etc/a) 2>&- || echo ro", "textro", 'volumes = ["local/a:/etc/a:ro"]', template("local/a")
    ),
    "missing_volume_source_is_created": Case("touch /v/a && ls /local/new", "a", 'volumes = ["local/new:/v"]'),
    "volume_of_the_shared_directory": Case("cat /v/a", "text", 'volumes = ["../alloc/data:/v"]', SHARED),
    "volume_beside_local": Case("cat /v/a", "text", 'volumes = ["conf:/v"]', template("conf/a")),
    "volume_of_secrets": Case("cat /v/a", "text", 'volumes = ["secrets:/v"]', template("secrets/a")),
    "bind_mount": Case(
        "cat /v/a", "text", block("mount", type="bind", source="local", target="/v"), template("local/a")
    ),
    "tmpfs_size": Case(
        "df -k /v | awk 'END {print $2}'",
        "100",
        block("mount", block("tmpfs_options", size=102400), type="tmpfs", target="/v"),
    ),
    "ulimit_without_a_hard_limit": Case("ulimit -Sn; ulimit -Hn", "99 99", block("ulimit", nofile="99", nproc="999")),
    "extra_hosts": Case("grep -w db /etc/hosts", "127.0.0.9 db", 'extra_hosts = ["db:127.0.0.9"]'),
    "group_add": Case("id -G | grep -wo 77", "77", 'group_add = ["77"]'),
    "search_domains": Case("grep search /etc/resolv.conf", "search a.test", 'dns_search_domains = ["a.test"]'),
    "shm_size": Case("df -k /dev/shm | awk 'END {print $2}'", "2048", "shm_size = 2097152"),
    "oom_score_adj": Case("cat /proc/self/oom_score_adj", "300", "oom_score_adj = 300"),
    "unknown_port_label": Case("true", "FAILED", 'ports = ["other"]', group=PORT),
    "resolver_options": _RESOLVER,
    "dns_servers": Case("grep ^nameserver /etc/resolv.conf", "nameserver 127.0.0.9", 'dns_servers = ["127.0.0.9"]'),
    "dns_options": Case("grep -o ndots:3 /etc/resolv.conf", "ndots:3", 'dns_options = ["ndots:3"]'),
    "entrypoint_and_command": Case("echo $A $B", "1 2", 'entrypoint = ["env", "A=1"]\ncommand = "B=2"'),
    "work_dir": Case("pwd", "/local", 'work_dir = "$${NOMAD_TASK_DIR}"'),
    "terminal": Case("test -t 1 && echo tty", "tty", "tty = true"),
    "sysctl": Case("cat /proc/sys/kernel/msgmax", "9000", 'sysctl = { "kernel.msgmax" = "9000" }'),
    "ulimit": Case("ulimit -Sn; ulimit -Hn", "99 100", block("ulimit", nofile="99:100", nproc="999")),
    "mac_address": Case("cat /sys/class/net/eth0/address", "02:00:00:00:00:09", 'mac_address = "02:00:00:00:00:09"'),
    "security_opt": Case("grep NoNewPrivs /proc/self/status", "NoNewPrivs: 1", 'security_opt = ["no-new-privileges"]'),
    "cap_drop": Case("touch /a; chown 1 /a 2>&- || echo denied", "denied", 'cap_drop = ["CHOWN"]'),
    "other_user_has_no_capability": Case(
        "grep CapEff /proc/self/status", "CapEff: 0000000000000000", task='user = "1"'
    ),
    "own_namespaces": Case(";".join(map(namespace_is, ("pid", "ipc", "uts", "net"))), "own own own own"),
    "read_only_mount": Case(
        "touch /v/a || echo denied", "denied", block("mount", type="bind", source="local", target="/v", readonly=True)
    ),
    "list_of_mounts": Case("stat -fc %T /v", "tmpfs", 'mounts = [{type = "tmpfs", target = "/v"}]'),
    "cpu_period_above_a_second": Case("true", "FAILED", "cpu_hard_limit = true\ncpu_cfs_period = 1000001"),
    "init": Case("test $$ != 1 && echo child", "child", "init = true"),
    "no_network": Case("ls /sys/class/net | grep -c eth", "0", 'network_mode = "none"'),
    "group_name_servers": Case(
        "grep nameserver /etc/resolv.conf",
        "nameserver 127.0.0.9",
        group=block("network", block("dns", servers=["127.0.0.9"])),
    ),
    "published_port": Case("echo $NOMAD_PORT_web", "80", 'ports = ["web"]', group=PORT),
    "read_only_root_keeps_local_writable": Case("touch /local/a && echo done", "done", "readonly_rootfs = true"),
}

DOCKER_PLUGIN: Final = {
    "pids_limit_of_the_node": Case(in_cgroup("pids.max", "pids/pids.max"), "500"),
    "higher_pids_limit_is_denied": Case("true", "FAILED", "pids_limit = 501"),
    "privileged_is_denied": Case("true", "FAILED", "privileged = true"),
    "host_path_is_denied": Case("true", "FAILED", 'volumes = ["@DIR@:/v"]'),
    "all_capabilities_are_denied": Case("true", "FAILED", 'cap_add = ["all"]'),
    "raw_sockets_are_denied": Case("true", "FAILED", 'cap_add = ["net_raw"]'),
    "volume_driver_is_denied": Case("true", "FAILED", 'volumes = ["a:/v"]\nvolume_driver = "local"'),
    "path_above_the_allocation_is_denied": Case("true", "FAILED", 'volumes = ["../..:/v"]'),
    "other_runtime_is_denied": Case("true", "FAILED", 'runtime = "other"'),
}

_AS_DOCKER: Final = (
    "memory_limit pids_limit user_and_group interpolated_hostname file_volume volume_of_the_shared_directory "
    "extra_hosts ulimit_without_a_hard_limit no_network group_name_servers published_port "
    "read_only_root_keeps_local_writable ulimit own_namespaces resolver_options"
)
_NEWER_KEYS: Final = "podman's `security_opt` and `shm_size`"
_SWAP: Final = "(" + in_cgroup("memory.swap.max", "memory/memory.memsw.limit_in_bytes") + ")"
PODMAN: Final = {
    **{name: DOCKER[name] for name in _AS_DOCKER.split()},
    "directories": Case(
        "cat /local/a /secrets/a /alloc/data/a",
        "texttexttext",
        task=SHARED + template("local/a") + template("secrets/a"),
    ),
    "working_dir": Case("pwd", "/tmp", 'working_dir = "/tmp"'),
    "tmpfs": Case("stat -fc %T /v", "tmpfs", 'tmpfs = ["/v"]'),
    "shm_size_with_a_unit": Case(
        "df -k /dev/shm | awk 'END {print $2}'", differs(_NEWER_KEYS, orch="2048", nomad="FAILED"), 'shm_size = "2m"'
    ),
    "security_opt": DOCKER["security_opt"]._replace(
        expected=differs(_NEWER_KEYS, orch="NoNewPrivs: 1", nomad="FAILED")
    ),
    "entrypoint_as_a_string": Case("echo done", "done", 'entrypoint = "/bin/env"'),
    "sysctl": Case("cat /proc/sys/kernel/msgmax", "9000", 'sysctl = { "kernel.msgmax" = "9000" }'),
    "cap_drop": Case("touch /a; chown 1 /a 2>&- || echo denied", "denied", 'cap_drop = ["CHOWN"]'),
    "terminal": Case("test -t 1 && echo tty", "tty", "tty = true"),
    "memory_swap": Case(_SWAP + " | sed s/104857600/37748736/", str(36 << 20), 'memory_swap = "100m"'),
    "unlimited_swap": Case(
        _SWAP + " | wc -c", differs('`memory_swap = "-1"`', orch="20", nomad="FAILED"), 'memory_swap = "-1"'
    ),
    "host_network": Case(namespace_is("net"), "host", 'network_mode = "host"'),
    "command_before_args": Case("echo done", "done", 'command = "env"'),
    "own_logs": Case("echo text", "text", block("logging", driver="nomad")),
}

_ITEMS: Final = '{{with nomadVar "nomad/jobs/@JOB@"}}%s{{end}}'
TEMPLATES: Final = {
    "missing_key": rendered('{{index (parseJSON "{}") "a"}}', "<no value>"),
    "file_outside_the_task": rendered('{{file "/etc/passwd"}}', "FAILED"),
    "node_attribute": rendered('{{env "attr.kernel.name"}} {{env "node.unique.name"}}', "linux a"),
    "denied_by_default": rendered('{{"a" | writeToFile "local/b" "" "" "0644"}}', "FAILED"),
    "recursion": rendered(
        '{{define "t"}}a{{end}}{{executeTemplate "t"}}', differs("`executeTemplate`", orch="a", nomad="FAILED")
    ),
    "keys_and_values": rendered(_ITEMS % "{{.Keys}} {{.Values}}", "[a b] [1 2]"),
    "tuples": rendered(_ITEMS % "{{range .Tuples}}{{.K}}={{.V}} {{end}}", "a=1 b=2"),
    "metadata": rendered(_ITEMS % "{{.Metadata.Namespace}} {{.Parent.Items.a}}", "default 1"),
    "times": rendered(_ITEMS % "{{gt .Metadata.CreateTime.Time.Year 2000}}", "true"),
    "indexes": rendered(
        _ITEMS % "{{eq .Metadata.CreateIndex .Parent.ModifyIndex}} {{gt .Metadata.ModifyIndex 0}}", "true true"
    ),
    "times_in_a_list": rendered(
        '{{range nomadVarList "nomad/jobs/@JOB@"}}{{eq (print .ModifyTime) (print .ModifyTime.Time)}}{{end}}', "true"
    ),
    "namespace_suffix": rendered('{{with nomadVar "nomad/jobs/@JOB@@default"}}{{.a}}{{end}}', "1"),
    "exists": rendered('{{nomadVarExists "nomad/jobs/@JOB@"}} {{nomadVarExists "nomad/jobs/@JOB@/g"}}', "true false"),
    "list_prints_paths": rendered('{{range nomadVarList "nomad/jobs/@JOB@"}}{{eq (print .) .Path}}{{end}}', "true"),
    "empty_list": rendered('{{len (nomadVarList "nomad/jobs/@JOB@/none")}}', "0"),
    "no_instances": rendered('{{len (nomadService 2 (env "NOMAD_ALLOC_ID") "@JOB@")}}', "0"),
}

PROBE: Final = """public class Probe {
    public static void main(String[] args) {
        String properties = System.getProperty("p") + " " + System.getProperty("user.dir");
        System.out.println(properties + " " + String.join(",", args));
    }
}"""
_JAR: Final = 'jar_path = "/classes/probe.jar"\n'
JAVA: Final = {
    "jar_with_arguments": (_JAR + 'args = ["a b", "${NOMAD_TASK_NAME}"]', "null / a b,main"),
    "class_in_a_jar": (_JAR + 'class = "Probe"', "null / Probe"),
    "class_on_a_path": ('class = "Probe"\nclass_path = "${NOMAD_TASK_DIR}:/classes"', "null /"),
    "options_and_work_dir": (
        _JAR + 'jvm_options = ["-Dp=1", "-Xmx32m"]\nwork_dir = "/local"',
        differs("`work_dir` of a `java` task", orch="1 /local", nomad="1 /"),
    ),
}
"""The `config` of a task that runs `PROBE`, and its output."""

CASES: Final = {
    "podman": PODMAN,
    "raw_exec": EVERY_DRIVER | RAW_EXEC,
    "exec": EVERY_DRIVER | EXEC,
    "docker": EVERY_DRIVER | DOCKER,
}
