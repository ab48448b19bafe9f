// Status chips, bars, tables and the loading and error states.
import { number, sum } from "../lib/format.js";
import { html, useEffect } from "../lib/html.js";
import { app, href, param, setParams } from "../lib/state.js";

const TONES = {
  ok: ["running", "ready", "successful", "healthy", "alive", "leader", "success", "passing", "schedulable"],
  bad: [
    "failed",
    "lost",
    "crash loop",
    "failing check",
    "failing store",
    "failing",
    "unhealthy",
    "down",
    "degraded",
    "deployment failed",
    "failure",
    "unschedulable",
    "cannot fit",
    "unavailable",
    "quarantined",
  ],
  warn: [
    "waiting",
    "queued",
    "needs promotion",
    "unplaced",
    "blocked",
    "paused",
    "draining",
    "ineligible",
    "disconnected",
    "unknown",
    "preempted",
    "drained",
    "idle",
    "held",
    "borrowing",
    "at limit",
    "over limit",
  ],
  start: ["pending", "starting", "in progress", "deploying", "initializing", "stopping", "canary", "unblocking"],
};
const GLYPHS = { ok: "●", bad: "✕", warn: "▲", start: "◐", done: "○" };

export const toneOf = (status) => Object.keys(TONES).find((tone) => TONES[tone].includes(status)) ?? "done";

/** A status as colour, glyph and word, so that colour is never the only signal. */
export function chip(status, text = status) {
  const tone = toneOf(status);
  return html`<span class="chip ${tone}"><i aria-hidden="true">${["complete", "succeeded"].includes(status) ? "✓" : GLYPHS[tone]}</i> ${text}</span>`;
}

/**
 * Counts by status, as a stacked bar and as a legend. `linkTo` gives the URL of a status.
 * The largest count is first. With `isProgress` the counts keep their order, and the neutral part is the empty track.
 */
export function Counts({ counts, empty = "none", linkTo, isProgress }) {
  const parts = Object.entries(counts).filter(([, value]) => value > 0);
  if (!isProgress) parts.sort(([, a], [, b]) => b - a);
  if (!parts.length) return html`<span class="muted">${empty}</span>`;
  const tone = (status) => (isProgress && status === "queued" ? "done" : toneOf(status));
  const total = sum(parts.map(([, value]) => value));
  return html`<div class="gauge ${isProgress ? "progress" : ""}">
    <div class="bar">${parts.map(([status, value]) => html`<span class=${tone(status)} style=${{ flexGrow: value / total }} />`)}</div>
    <ul class="legend">${parts.map(
      ([status, value]) => html`<li>
      <i class="swatch ${tone(status)}" />${linkTo ? html`<a href=${linkTo(status)}>${number(value)} ${status}</a>` : `${number(value)} ${status}`}
    </li>`,
    )}</ul>
  </div>`;
}

export function Meter({ value, total, unit = number, text = `${unit(value)} of ${unit(total)}` }) {
  if (!total) return html`<span class="muted">none</span>`;
  const width = `${Math.min(100, (100 * value) / total)}%`;
  return html`<div class="gauge"><div class="bar"><span class="start" style=${{ width }} /></div><span>${text}</span></div>`;
}

/**
 * `columns` maps a heading to a function of the row. `sorts` maps headings to the server's sort keys.
 * On a narrow screen each row becomes a block, in which a cell shows its heading.
 */
export function Table({ label, columns, rows, empty, sorts = {}, kind, rowKey = (row) => row.ID }) {
  if (!rows.length) return html`<p class="empty">${empty}</p>`;
  const shown = Object.entries(columns).filter(([, cell]) => cell);
  const heading = (name) => {
    const key = sorts[name];
    if (!key) return html`<th scope="col">${name}</th>`;
    const order = { [key]: "ascending", [`-${key}`]: "descending" }[param("sort")];
    const toggle = () => setParams({ sort: order === "ascending" ? `-${key}` : key, page: "" });
    return html`<th scope="col" aria-sort=${order}><button class="plain" onClick=${toggle}>${name}</button></th>`;
  };
  return html`<div class="scroll" tabindex="0" role="group" aria-label=${label}>
    <table class=${kind} aria-label=${label}>
      <thead><tr>${shown.map(([name]) => heading(name))}</tr></thead>
      <tbody>${rows.map((row, at) => html`<tr key=${rowKey(row) ?? at}>${shown.map(([name, cell]) => html`<td data-heading=${name}>${cell(row)}</td>`)}</tr>`)}</tbody>
    </table>
  </div>`;
}

/** Name and value pairs; empty values are left out. */
export function Facts({ facts }) {
  const shown = Object.entries(facts).filter(([, value]) => value || value === 0);
  return html`<dl class="facts">${shown.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

export function Denied({ reason }) {
  return html`<p class="empty">Permission denied. ${reason} <a href=${href("settings/tokens", { next: app.url.pathname + app.url.search })}>Sign in</a></p>`;
}

/** The children, a function of the data, once `from` (a result of `useApi`) has data. An error stays in this panel. */
export function Load({ from: { data, error }, denied, missing, children }) {
  if (denied || error?.status === 403) return html`<${Denied} reason=${denied} />`;
  if (error?.status === 404 && missing) return html`<p class="empty">${missing}</p>`;
  const alert =
    error &&
    !(app.staleSince && data !== undefined) &&
    html`<p class="callout bad" role="alert">${error.message}${error.isTransient && " Retrying."}</p>`;
  return html`${alert}${data === undefined ? !error && html`<p class="loading" aria-busy="true">Loading…</p>` : children(data)}`;
}

/** A page's heading and document title. The children are its actions. */
export function Header({ title, status, trail, children }) {
  useEffect(() => void (document.title = `${title} - orch`), [title]);
  return html`<header class="head">
    <div>${trail && html`<p class="trail">${trail}</p>`}<h1>${title} ${status && chip(status)}</h1></div>
    <div class="actions">${children}</div>
  </header>`;
}

/** `tabs` maps a label to a URL. */
export function Tabs({ label, tabs, current }) {
  const shown = Object.entries(tabs).filter(([, url]) => url);
  return html`<nav class="tabs" aria-label=${label}>
    ${shown.map(([name, url]) => html`<a href=${url} aria-current=${name === current ? "page" : undefined}>${name}</a>`)}
  </nav>`;
}

/** `options` maps values to labels. */
export function Select({ label, value, options, onChange }) {
  return html`<label>${label} <select name=${label} onChange=${(event) => onChange(event.target.value)}>
    ${Object.entries(options).map(([key, text]) => html`<option value=${key} selected=${key === value}>${text}</option>`)}
  </select></label>`;
}

export const optionsOf = (names) => Object.fromEntries(names.map((name) => [name, name]));

export function NamespaceSelect() {
  const names = Object.keys(app.session.Namespaces).sort();
  const choose = (namespace) => setParams({ namespace, page: "", next_token: "" });
  return (
    names.length > 1 &&
    html`<${Select} label="Namespace" value=${param("namespace")} options=${{ "": "all", ...optionsOf(names) }} onChange=${choose} />`
  );
}

export function Search({ label, name = "search" }) {
  const change = (event) => setParams({ [name]: event.target.value, page: "", next_token: "" });
  return html`<input type="search" name=${name} aria-label=${label} placeholder=${label} value=${param(name)} onInput=${change} />`;
}

/** The URL parameters that a paged summary route takes. */
export const listParams = () =>
  Object.fromEntries(["search", "status", "sort", "page"].map((name) => [name, param(name)]));
export const isFiltered = () => Boolean(param("search") || param("status") || param("mine"));

export function StatusFilter({ statuses = {} }) {
  const all = { ...(param("status") && { [param("status")]: 0 }), ...statuses };
  const options = Object.fromEntries(
    Object.keys(all)
      .sort()
      .map((name) => [name, `${name} (${number(all[name])})`]),
  );
  return html`<${Select} label="Status" value=${param("status")} options=${{ "": "all", ...options }} onChange=${(status) => setParams({ status, page: "" })} />`;
}

export function Pager({ page: { Page, Pages, Total } }) {
  return (
    Pages > 1 &&
    html`<div class="toolbar pager">
    <button disabled=${Page === 1} onClick=${() => setParams({ page: Page - 1 })}>Previous</button>
    <span>Page ${number(Page)} of ${number(Pages)}, ${number(Total)} in total</span>
    <button disabled=${Page === Pages} onClick=${() => setParams({ page: Page + 1 })}>Next</button>
  </div>`
  );
}

export const Code = ({ label, children }) =>
  html`<pre class="code" tabindex="0" role="group" aria-label=${label}>${children}</pre>`;
