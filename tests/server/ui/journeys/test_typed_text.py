"""No typed text is lost, none passes to another token, and an edit changes only what was edited."""

import json
import random

from tests.support.cluster import until
from tests.support.ui_steps import JOURNEY, conflicts, purge, sign_in

pytestmark = JOURNEY
FILE = """variable "img" { type = string }
job "board" {
  datacenters = ["dc1"]
  group "web" {
    count = 2
    update { min_healthy_time = "100ms" }
    task "t" {
      driver       = "raw_exec"
      kill_timeout = "5s"
      env { IMG = var.img }
      config {
        command = "/bin/sleep"
        args    = ["3000"]
      }
      template {
        destination = "local/conf"
        data        = "a\\nb\\nc\\nd\\ne\\nport 1\\n"
      }
      resources {
        cpu    = 10
        memory = 32
      }
    }
  }
}
"""
HANG = """void (window.fetch = ((real) => (url, options) => options.method === 'GET' ? real(url, options)
  : new Promise((_, reject) => options.signal.addEventListener('abort', reject)))(window.fetch.bind(window)))"""


async def test_an_edit_keeps_a_scaling_and_the_flags_and_its_plan_is_readable(page, api):
    submission = {"Source": FILE, "VariableFlags": {"img": '{"lr": 0.1}'}, "Format": "hcl2"}
    job = (await api.ok("PUT", "/v1/ui/parse", submission))["Job"]
    await api.ok("PUT", "/v1/jobs", {"Job": job, "Submission": submission})
    await until(lambda: api.state.job("default", "board").stable)
    await api.ok("PUT", "/v1/job/board/scale", {"Count": 3, "Target": {"Group": "web"}})
    await sign_in(page, api.root, "jobs/board@default/definition?isEditing=true")
    await page.click("Plan")
    await page.see("The job definition does not change", "keeps the count of 3")
    await page.click("Use the file's counts")
    await page.see('Count: "3" → "2"')
    await page.click("Keep the scaled counts")
    await page.fill("variables", "\nimg = = 1")
    await page.click("Plan")
    await page.see("Variables, line 2")
    assert not await page.evaluate("document.querySelector('.gutter .bad')")
    await page.fill("variables", "")
    await page.fill("source", FILE.replace("port 1", "port 2").replace('"5s"', '"25s"'))
    await page.click("Plan")
    await page.see("KillTimeout: 5s → 25s", "… 3 unchanged lines d e - port 1 + port 2")
    await page.audit("editor-scaled")
    await page.click("Run")
    await page.confirm("Run")
    (group,) = api.state.job("default", "board").task_groups
    assert (group.count, group.tasks[0].env["IMG"], group.tasks[0].kill_timeout) == (3, '{"lr": 0.1}', 25 * 10**9)
    await purge(page, api, "board")


async def test_a_variable_keeps_its_text_through_a_bad_path_a_conflict_a_hang_and_an_expiry(page, api):
    token = await api.ok("PUT", "/v1/acl/token", {"Name": "brief", "Type": "management"})
    await sign_in(page, token["SecretID"], "variables?namespace=default")
    await page.click("Create")
    await page.fill("key.0", "pem")
    await page.fill("value.0", "line 1\nline 2")
    for path in ("a//b", "/lead", "x/../y"):
        await page.fill("path", path)
        await page.click("Create")
        await page.see(f"The path {path} is not valid")
    await page.fill("path", "tls")
    await page.audit("dialog-variable")
    await page.confirm("Create", "adds 1 item")
    assert (await api.ok("GET", "/v1/var/tls"))["Items"] == {"pem": "line 1\nline 2"}

    await page.click("Edit")
    await page.fill("value.0", "mine")
    await api.ok("PUT", "/v1/var/tls", {"Items": {"pem": "theirs"}})
    await conflicts(page, "Save", "the variable tls")
    await page.click("Edit")
    await page.see("what you typed before")
    await page.evaluate(HANG)
    await page.click("Save")
    await page.click("Stop waiting")
    await page.see("may or may not have been applied")
    page.expected.append("403")
    await api.ok("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    await page.see("The token has expired")
    assert await page.evaluate("field('value.0').value") == "mine"
    await page.click("Cancel")
    await page.fill("secret", api.root)
    await page.click("Sign in")
    await page.click("Edit")
    assert await page.wait("field('value.0')?.value") == "theirs"
    await page.leave()
    await api.ok("DELETE", "/v1/var/tls")


async def test_a_teams_token_plans_in_its_namespace_and_can_copy_its_draft_after_its_expiry(page, api):
    await api.ok("PUT", "/v1/namespace/audio", {"Name": "audio"})
    token = await api.token("audio", 'namespace "audio" { policy = "write" }')
    await sign_in(page, token["SecretID"], "jobs/run")
    await page.click("Plan")
    await page.click("Run")
    await page.see("Run example in namespace audio?")
    await page.click("Cancel")
    await page.fill("source", 'job "half-typed" {')
    page.expected.append("403")
    await api.ok("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    await page.see("Your unsubmitted draft of a new job", "half-typed")
    await page.fill("secret", api.root)
    await page.click("Sign in")
    await page.wait("field('source')?.value.includes('example')")


async def test_a_misspelled_policy_and_a_token_with_a_missing_policy_are_rejected(page, api):
    page.expected.append("400")
    await sign_in(page, api.root, "administration/policies")
    await page.click("Create policy")
    await page.fill("Name", "typo")
    await page.fill("Rules", 'namespace "default" { polcy = "write" }')
    await page.click("Create")
    await page.see('the key "polcy" is unknown')
    await page.click("Cancel")
    await page.click("Tokens")
    await page.click("Create token")
    await page.fill("name", "lost")
    await page.fill("policies", "typo")
    await page.click("Create")
    await page.see("ACL policy typo does not exist")


async def test_the_changed_lines_of_two_texts_add_up_to_their_difference(page):
    chance = random.Random(1)
    pairs = [["\n".join(chance.choices("abc", k=chance.randrange(12))) for _ in range(2)] for _ in range(200)]
    await page.open("")
    compare = "(await import('/ui/files/lib/lines.js')).changedLines"
    results = await page.evaluate(f"((compare) => {json.dumps(pairs)}.map((pair) => compare(...pair)))({compare})")
    for (before, after), lines in zip(pairs, results, strict=True):
        rest, rebuilt = before.split(), []
        for kind, line in lines:
            if kind == "Added":
                rebuilt.append(line)
                continue
            length = int(line.split()[1]) if line.startswith("…") else 1
            rebuilt += rest[:length] if kind == "None" else []
            rest = rest[length:]
        assert (rest, rebuilt) == ([], after.split())
