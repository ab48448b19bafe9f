"""Gradio, Streamlit and FastAPI's `/docs` in Chromium, through `orch endpoint open`, as a member under `-secure`.

The cluster's host has no route out, and the browser resolves no name. With `ORCH_UI_SCREENSHOTS=DIRECTORY`, each test
saves a screenshot.
"""

import asyncio
import base64
import json
import os
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.support.chromium import BINARY, chromium
from tests.support.team_cluster import team_cluster

pytestmark = [pytest.mark.slow, pytest.mark.extended]

PACKAGES = Path(sys.prefix, "pages")
SWAGGER_UI = PACKAGES / "fastapi_offline/static"
NO_REPORTS = "GRADIO_ANALYTICS_ENABLED=False HF_HUB_DISABLE_TELEMETRY=1 HF_HUB_OFFLINE=1"

GRADIO = """
import gradio

def shout(text):
    return text.upper()

gradio.Interface(shout, "text", "text", flagging_mode="never").launch(server_port=8000, ssr_mode=False)
"""
STREAMLIT = """
import streamlit

streamlit.title("A counter")
if streamlit.button("Count"):
    streamlit.session_state["clicks"] = streamlit.session_state.get("clicks", 0) + 1
streamlit.write(f"Clicks: {streamlit.session_state.get('clicks', 0)}")
"""
FASTAPI = """
import fastapi

app = fastapi.FastAPI(title="Answers")

@app.get("/answer")
def answer():
    return {"answer": 6 * 7007}
"""


@pytest.fixture(scope="module")
def team():
    if not (BINARY and SWAGGER_UI.exists()):
        pytest.skip("the frameworks or the browser are not installed: run scripts/setup.sh --lane pages")
    with team_cluster("a") as team:
        copy = ["cp", "--archive", PACKAGES, team.hosts.root / "a/venv"]  # isolated tasks see the host's environment
        if subprocess.run([*copy, "--link"], capture_output=True, check=False).returncode:
            subprocess.run(copy, check=True)
        yield team


def serve(team, name, source, flags, command):
    (team.project / f"{name}_app.py").write_text(source)
    settings = f"-name {name} -cpus 0.1 -memory 1GiB -port 8000 {flags}"
    team.member(f"orch serve {settings} -- env PYTHONPATH={team.hosts.root}/a/venv/pages {NO_REPORTS} {command}")


@asynccontextmanager
async def opened(team, name, profile):
    """A tab, and the link that `orch endpoint open` prints. The command has the member's context, and runs here."""
    names = {**team.hosts.environment("laptop"), "TMPDIR": str(profile.parent)}
    command = [Path(sys.executable).with_name("orch"), "endpoint", "open", "-show-url", name]
    proxy = await asyncio.create_subprocess_exec(*command, env=names, stdout=asyncio.subprocess.PIPE)
    try:
        link = (await proxy.stdout.readline()).decode().strip()
        assert link.startswith("http://127."), link
        only_proxy = f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {urlsplit(link).hostname}"
        async with chromium(profile, only_proxy) as browser, browser.page(link) as page:
            page.expected.append("ERR_NAME_NOT_RESOLVED")  # fonts and icons of other sites
            try:
                yield page, link
            finally:
                await save_screenshot(page, name)
    finally:
        proxy.terminate()
        await proxy.wait()


async def save_screenshot(page, name):
    if directory := os.environ.get("ORCH_UI_SCREENSHOTS"):
        shot = await page.send("Page.captureScreenshot", captureBeyondViewport=True)
        Path(directory, f"endpoint.{name}.png").write_bytes(base64.b64decode(shot["data"]))


async def test_gradio_works_with_two_replicas(team, tmp_path):
    await asyncio.to_thread(serve, team, "gradio", GRADIO, "-replicas 2 -sticky", "python gradio_app.py")
    status = await asyncio.to_thread(team.member, "orch endpoint status -json gradio")
    assert json.loads(status)["Count"] == 2
    async with opened(team, "gradio", tmp_path / "profile") as (page, link):
        page.expected.append("/manifest.json")  # Gradio links to a manifest that only its PWA mode serves
        await page.open(link)
        for word in ("first", "second", "third", "fourth"):  # each call has two steps, which must reach one replica
            await page.wait("document.querySelectorAll('textarea').length === 2")
            await page.evaluate("document.querySelector('textarea').select()")
            await page.evaluate("document.querySelector('textarea').focus()")
            await page.send("Input.insertText", text=word)
            await page.click("Submit")
            await page.wait(f"document.querySelectorAll('textarea')[1].value === '{word.upper()}'")


async def test_streamlit_keeps_its_session(team, tmp_path):
    options = "--server.port 8000 --server.headless true --server.address 127.0.0.1 --browser.gatherUsageStats false"
    command = f"python -m streamlit run streamlit_app.py --global.developmentMode false {options}"
    await asyncio.to_thread(serve, team, "streamlit", STREAMLIT, "", command)
    async with opened(team, "streamlit", tmp_path / "profile") as (page, link):
        await page.open(link)
        for clicks in (1, 2):
            await page.see(f"Clicks: {clicks - 1}")
            await page.click("Count")
        await page.see("A counter", "Clicks: 2")


async def serve_swagger_ui(page):
    """Answer the page's requests to a CDN from a package's copy. Returns the list of the tasks that answer."""
    record, answering = page.browser.listeners[page.session], []

    def intercept(method, params):
        if method != "Fetch.requestPaused":
            record(method, params)
            return
        name = params["request"]["url"].rpartition("/")[2]
        kind = "text/css" if name.endswith(".css") else "text/javascript"
        reply = page.send(
            "Fetch.fulfillRequest",
            requestId=params["requestId"],
            responseCode=200,
            responseHeaders=[{"name": "Content-Type", "value": f"{kind}; charset=utf-8"}],
            body=base64.b64encode((SWAGGER_UI / name).read_bytes()).decode(),
        )
        answering.append(asyncio.create_task(reply))

    page.browser.listeners[page.session] = intercept
    await page.send("Fetch.enable", patterns=[{"urlPattern": "https://*/swagger-ui*"}])
    return answering


async def test_the_docs_of_fastapi_call_the_api(team, tmp_path):
    await asyncio.to_thread(serve, team, "fastapi", FASTAPI, "", "python -m uvicorn fastapi_app:app")
    async with opened(team, "fastapi", tmp_path / "profile") as (page, link):
        page.expected.append("404 (Not Found)")  # the program has no page at `/`
        answering = await serve_swagger_ui(page)
        await page.open(link)
        await page.open(f"http://{urlsplit(link).netloc}/docs")
        await page.see("Answers", "/answer")
        await page.evaluate("document.querySelector('.opblock-summary-control').click()")
        await page.click("Try it out")
        await page.click("Execute")
        await page.see('"answer": 42042')
        await asyncio.gather(*answering)
