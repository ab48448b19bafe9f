"""What another account, a task and a foreign page get from a cluster that the README's steps have made: nothing.

As a program, this module drives Chromium in a host's network namespace.
"""

import asyncio
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import TestServer

from tests.support.chromium import BINARY, chromium
from tests.support.fresh_hosts import ROOT

API = "http://127.0.0.1:4646"
OTHER = "setpriv --reuid 4321 --regid 4321 --clear-groups env -i PATH=/usr/bin:/bin"
TASK = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/usr/bin/id"}}
JOB = json.dumps({"Job": {"ID": "stranger", "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]}})
ATTEMPTS = f"""
status() {{ curl --silent --output /dev/null --write-out '%{{http_code}} ' "$@"; }}
status {API}/v1/var/canary
status --header "X-Nomad-Token: $NOMAD_TOKEN" {API}/v1/var/canary
status {API}/v1/nodes
status {API}/debug/pprof/cmdline
status --request PUT --data '{JOB}' {API}/v1/jobs
status --request PUT {API}/v1/acl/bootstrap
status --request PUT {API}/v1/agent/join?address=127.0.0.1:1
status http://127.0.0.1:4656/default/files/greeting
echo
curl --silent {API}/v1/var/canary
cat "$1"/.ray/auth_token "$1"/.config/orch/contexts/*.token 2>/dev/null
env | grep -E 'RAY_AUTH_TOKEN|ORCH_TOKEN'
exit 0
"""
SMALL = "-cpus 0.02 -memory 100MiB"
SERVER = "sh -c 'exec python -m http.server -b 127.0.0.1 $PORT'"


def check_only_the_owner_has_access(hosts, host):
    hosts.run(host, "orch var put canary key=canary-value; mkdir site; printf hello > site/greeting")
    # Without a default route, a replica listens on loopback, where only its own host's ingress reaches it.
    for other in set(hosts.net.hosts) - {host}:
        hosts.run(other, "orch node eligibility -disable -self")
    served = hosts.run(host, f"cd site; orch serve -name files {SMALL} -- {SERVER}")
    (curl,) = re.findall(r"^  (curl .*)", served, re.MULTILINE)
    assert "greeting</a>" in hosts.run(host, curl, timeout=60)
    read = 'curl --silent -H "X-Nomad-Token: $NOMAD_TOKEN" $NOMAD_ADDR/v1/var/canary'
    assert "canary-value" in hosts.run(host, f'set -e; eval "$(orch context env)"; {read}')

    hosts.write(host, "site/attempts", ATTEMPTS)
    for runner in (OTHER, f"orch run {SMALL}"):
        printed = hosts.run(host, f'cd site; {runner} sh attempts "$HOME" 2>/dev/null')
        statuses, denial = printed.strip().splitlines()
        assert statuses.split() == ["403"] * 7 + ["401"]
        assert denial.endswith("`orch context env` prints the variables for curl, nomad and Terraform")
    assert "stranger" not in hosts.run(host, "orch job status")
    hosts.run(host, "orch job stop -purge files")


def check_pages(hosts, host, link):
    """`link` signs a browser in. A foreign page in that same browser still gets nothing."""
    if BINARY:
        subprocess.run([*hosts.net.inside(host), sys.executable, "-m", __name__, link], cwd=ROOT, check=True)
        assert "stranger" not in hosts.run(host, "orch job status")


async def browse(link):
    async def foreign(_request):
        return web.Response(text="<title>foreign</title>", content_type="text/html")

    app = web.Application()
    app.router.add_get("/", foreign)
    rules = "--host-resolver-rules=MAP foreign.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        async with TestServer(app) as site, chromium(Path(profile), rules) as browser, browser.page(API) as page:
            page.expected += ["403", "CORS", "ERR_", "favicon.ico"]
            await page.open(link)
            await page.see("Cluster Owner")
            await page.open("variables")
            await page.see("canary")
            for origin in (f"http://127.0.0.1:{site.port}", f"http://foreign.example:{site.port}"):
                await page.open(f"{origin}/")
                assert "canary-value" not in await fetched(page, f"{API}/v1/var/canary")
                await fetched(page, f"{API}/v1/jobs", method="POST", mode="no-cors", body=JOB)
            await page.open("http://foreign.example:4646/v1/status/leader")  # as after DNS rebinding
            assert "Permission denied" in await fetched(page, "/v1/var/canary")
            assert "Permission denied" in await fetched(page, "/v1/jobs", method="POST", body=JOB)


async def fetched(page, url, **options):
    return await page.evaluate(f"fetch({json.dumps(url)}, {json.dumps(options)}).then((one) => one.text(), String)")


if __name__ == "__main__":
    asyncio.run(browse(sys.argv[1]))
