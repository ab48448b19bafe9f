// The Ctrl-K dialog: go to a page, job, node or allocation by name.
import { lacks, lacksLevel, useApi } from "../lib/api.js";
import { jobHref, short } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { go, href } from "../lib/state.js";
import { Modal, closeModal } from "./action.js";

const MAX_OF_A_KIND = 5;

export function Palette({ sections, onClose }) {
  const [search, setSearch] = useState("");
  const find = (path, denied) =>
    useApi(search.length > 1 && !denied && path, { search, namespace: "*" }, { once: true }).data ?? { Items: [] };
  const jobs = find("ui/jobs", lacks("*", "read-job"));
  const nodes = find("ui/nodes", lacksLevel("node:read"));
  const allocs = find("ui/allocations", lacks("*", "read-job"));
  const first = (page) => page.Items.slice(0, MAX_OF_A_KIND);
  const rest = (page, noun, path) =>
    page.Total > MAX_OF_A_KIND || page.Unread ? [[`All ${noun} that match`, "search", href(path, { search })]] : [];
  const isPrefixOf = (label) => label.toLowerCase().startsWith(search.toLowerCase());
  const results = [
    ...sections
      .filter(({ label }) => label.toLowerCase().includes(search.toLowerCase()))
      .map(({ label, path, key }) => [label, `g ${key}`, href(path)]),
    ...first(jobs).map((job) => [job.ID, `job in ${job.Namespace}`, jobHref(job.ID, job.Namespace)]),
    ...first(nodes).map((node) => [node.Name, "node", href(`clients/${node.ID}`)]),
    ...first(allocs).map((alloc) => [alloc.Name, `allocation ${short(alloc.ID)}`, href(`allocations/${alloc.ID}`)]),
  ].toSorted(([a], [b]) => isPrefixOf(b) - isPrefixOf(a));
  results.push(
    ...rest(jobs, "jobs", "jobs"),
    ...rest(nodes, "nodes", "clients"),
    ...rest(allocs, "allocations", "allocations"),
  );
  function submit(event) {
    event.preventDefault();
    if (!results.length) return;
    closeModal();
    go(results[0][2]);
  }
  function move(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const stops = [...event.currentTarget.querySelectorAll("input, a")];
    if (step) event.preventDefault(), stops[stops.indexOf(document.activeElement) + step]?.focus();
  }
  return html`<${Modal} label="Go to" onClose=${onClose}>
    <form class="palette" onSubmit=${submit} onKeyDown=${move}>
      <input aria-label="Page, job, node or allocation" placeholder="Page, job, node or allocation" value=${search} onInput=${(event) => setSearch(event.target.value)} />
      <ul>${results.map(([label, kind, url]) => html`<li key=${url}><a href=${url} onClick=${closeModal}>${label} <span class="muted">${kind}</span></a></li>`)}</ul>
      <p class="muted">${results.length ? "Enter opens the first result. In lists, / searches, and j and k move between rows." : "Nothing matches."}</p>
    </form>
  <//>`;
}
