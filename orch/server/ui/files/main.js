// The frame around every page: routes, navigation, theme and keyboard shortcuts.
import { Confirmation } from "./components/action.js";
import { Header, Select, optionsOf } from "./components/basic.js";
import { Navigation, SECTIONS, badge, useProblems } from "./components/navigation.js";
import { Palette } from "./components/palette.js";
import { useApi, watchSession } from "./lib/api.js";
import { dialogDrafts, dropDrafts } from "./lib/drafts.js";
import { html, render, useErrorBoundary, useState } from "./lib/html.js";
import { app, go, href, onUpdate, param, update } from "./lib/state.js";
import { onTokenChange, restoreToken, token } from "./lib/token.js";
import { Access } from "./pages/access.js";
import { Allocation, Allocations } from "./pages/allocation.js";
import { Capacity } from "./pages/capacity.js";
import { DataName, DataNames } from "./pages/data.js";
import { Editor } from "./pages/editor.js";
import { Evaluations } from "./pages/evaluations.js";
import { Gpus } from "./pages/gpus.js";
import { Job } from "./pages/job.js";
import { Jobs } from "./pages/jobs.js";
import { Node, Nodes } from "./pages/nodes.js";
import { Overview } from "./pages/overview.js";
import { Queue } from "./pages/queue.js";
import { Servers } from "./pages/servers.js";
import { SignIn, finishSignIn } from "./pages/signin.js";
import { Storage } from "./pages/storage.js";
import { Terminal } from "./pages/terminal.js";
import { Usage } from "./pages/usage.js";
import { Variable, Variables } from "./pages/variables.js";

/** Paths below /ui/, as in Nomad where it has the page. Named groups become the page's properties. */
const ROUTES = [
  [/^(overview)?$/, Overview],
  [/^jobs$/, Jobs],
  [/^jobs\/run$/, Editor],
  [/^jobs\/(?<name>[^/]+)(\/(?<tab>[^/]+))?$/, Job],
  [/^allocations$/, Allocations],
  [/^allocations\/(?<id>[^/]+)\/(?<tab>fs)(\/(?<path>.*))?$/, Allocation],
  [/^allocations\/(?<id>[^/]+)(\/(?<task>[^/]+)(\/(?<tab>[^/]+)(\/(?<path>.*))?)?)?$/, Allocation],
  [/^exec\/[^/]+\/[^/]+\/(?<task>[^/]+)$/, Terminal],
  [/^queue$/, Queue],
  [/^data$/, DataNames],
  [/^data\/(?<reference>.+)$/, DataName],
  [/^devices$/, Gpus],
  [/^usage$/, Usage],
  [/^topology$/, Capacity],
  [/^clients$/, Nodes],
  [/^clients\/(?<id>[^/]+)(\/.*)?$/, Node],
  [/^servers(\/.*)?$/, Servers],
  [/^evaluations$/, Evaluations],
  [/^storage(\/.*)?$/, Storage],
  [/^variables\/var\/(?<name>.+)$/, Variable],
  [/^variables(\/path\/(?<prefix>.*))?$/, Variables],
  [/^administration(\/(?<tab>[^/]+))?$/, Access],
  [/^settings\/tokens$/, SignIn],
];

const currentPath = () => app.url.pathname.replace(/^\/ui\/|\/$/g, "");

function Page() {
  const [error] = useErrorBoundary((failure) => console.error(failure));
  if (error)
    return html`<${Header} title="This page failed" /><p class="callout bad" role="alert">${error.message}</p>`;
  if (app.rejected) return html`<${SignIn} />`;
  if (!app.session) return html`<p class="loading" aria-busy="true">Loading…</p>`;
  const { Token, Management, Namespaces, Levels } = app.session;
  if (!Token && !Management && !Levels.length && !Object.keys(Namespaces).length) return html`<${SignIn} />`;
  for (const [pattern, Component] of ROUTES) {
    const found = pattern.exec(currentPath());
    const parts = Object.entries(found?.groups ?? {}).map(([name, part]) => [name, part && decodeURIComponent(part)]);
    if (found) return html`<${Component} ...${Object.fromEntries(parts)} />`;
  }
  return html`<${Header} title="Page not found" /><p class="empty">Go to the <a href=${href("overview")}>overview</a>.</p>`;
}

function Regions() {
  const regions = useApi("regions", { region: "" }, { every: 30000 }).data ?? [];
  const section = currentPath().split("/")[0];
  const choose = (region) => go(href(SECTIONS.some(({ path }) => path === section) ? section : "overview", { region }));
  const options = { "": "this server's", ...optionsOf(regions) };
  return (
    (regions.length > 1 || param("region")) &&
    html`<${Select} label="Region" value=${param("region")} options=${options} onChange=${choose} />`
  );
}

function setTheme(theme) {
  localStorage.setItem("orch.theme", theme);
  document.documentElement.dataset.theme = theme;
  update({});
}

const showPalette = (isPaletteOpen) => update({ isPaletteOpen });

function Side() {
  const section = currentPath().split("/")[0] || "overview";
  const { Token, Management } = app.session ?? {};
  const who = Token ? Token.Name || "Token" : Management ? "ACLs are disabled" : "Sign in";
  const skip = (event) => (event.preventDefault(), document.getElementById("page").focus());
  const problems = useProblems();
  const worst = ["jobs", "clients", "servers"].reduce((total, path) => total + (problems[path][0] ?? 0), 0);
  const [menuUrl, setMenuUrl] = useState(null); // on a narrow screen, the menu closes with the next navigation
  const isMenuOpen = menuUrl === app.url;
  return html`
    <header class="side ${isMenuOpen ? "open" : ""}">
      <a class="skip" href="#page" onClick=${skip}>Skip to the content</a>
      <a class="brand" href=${href("overview")}><img src="/ui/files/icon.svg" alt="" width="22" height="22" /> orch</a>
      <button disabled=${!app.session} onClick=${() => showPalette(true)}>Go to… <kbd>Ctrl K</kbd></button>
      <button class="menu" aria-expanded=${isMenuOpen} onClick=${() => setMenuUrl(isMenuOpen ? null : app.url)}>Menu ${badge([worst, "problems", "bad"])}</button>
      <${Navigation} section=${section} problems=${problems} />
      <div class="settings">
        <${Regions} />
        <${Select} label="Theme" value=${document.documentElement.dataset.theme} options=${optionsOf(["system", "light", "dark"])} onChange=${setTheme} />
        <a href=${href("settings/tokens")}>${who}</a>
      </div>
    </header>`;
}

function App() {
  return html`
    <${Side} key=${token()} />
    <main id="page" tabindex="-1">
      ${
        app.staleSince > 0 &&
        html`<p class="callout warn" role="alert">
        Stale since ${new Date(app.staleSince).toLocaleTimeString("en-GB")}. ${app.staleReason} Reconnecting.
      </p>`
      }
      <${Page} key=${[app.url.pathname, param("region"), token()].join(" ")} />
      <div class="notice" role="status">${app.notice && html`<p>${app.notice}</p>`}</div>
    </main>
    ${app.dialog && html`<${Confirmation} key=${app.dialog} spec=${app.dialog} />`}
    ${app.isPaletteOpen && app.session && html`<${Palette} sections=${SECTIONS} onClose=${() => showPalette(false)} />`}`;
}

function followLink(event) {
  const link = event.target.closest("a[href^='/ui/']");
  if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  go(link.getAttribute("href"));
}

let previousKey = "";

function shortcut(event) {
  const { key, target } = event;
  if (target.closest("dialog, .terminal")) return;
  if (key === "k" && (event.ctrlKey || event.metaKey)) return event.preventDefault(), showPalette(true);
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest("input, textarea, select")) return;
  const section = previousKey === "g" && SECTIONS.find((one) => one.key === key);
  previousKey = section ? "" : key;
  if (section) go(href(section.path));
  else if (key === "?") event.preventDefault(), showPalette(true);
  else if (key === "/") event.preventDefault(), document.querySelector("main input[type=search]")?.focus();
  else if (key === "j" || key === "k") {
    const rows = [...document.querySelectorAll("main tbody tr:has(a)")];
    rows[rows.indexOf(target.closest("tr")) + (key === "j" ? 1 : -1)]?.querySelector("a").focus();
  }
}

document.documentElement.dataset.theme = localStorage.getItem("orch.theme") ?? "system";
await restoreToken();
await finishSignIn();
let region;
onUpdate(() => {
  if (region === param("region")) return render(html`<${App} />`, document.getElementById("app"));
  region = param("region");
  watchSession(); // a token's capabilities differ between regions
});
onTokenChange(() => {
  dialogDrafts.clear();
  if (!token()) dropDrafts();
  watchSession();
});
document.addEventListener("click", followLink);
document.addEventListener("keydown", shortcut);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => update({})); // canvases repaint
addEventListener("popstate", () => update({ url: new URL(location.href), dialog: null }));
update({});
