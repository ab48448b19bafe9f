// The links to all sections, with the number of problems in each.
import { lacksLevel, useApi } from "../lib/api.js";
import { number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { app, href } from "../lib/state.js";
import { toneOf } from "./basic.js";

const PAUSE_MS = 3000; // the counts scan all jobs and nodes

/** Each link's label, path, the key that follows `g` in its shortcut, and its icon on a grid of 16 by 16. */
const GROUPS = {
  Work: [
    ["Overview", "overview", "o", "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z"],
    ["Jobs", "jobs", "j", "M2 5h12v8H2zM6 5V3h4v2M2 9h12"],
    ["Queue", "queue", "q", "M8 2a6 6 0 100 12A6 6 0 008 2M8 5v3l2 2"],
    ["Data", "data", "n", "M2 5l6-3 6 3-6 3zM2 8l6 3 6-3M2 11l6 3 6-3"],
    ["Allocations", "allocations", "a", "M8 2l6 3v6l-6 3-6-3V5zM2 5l6 3 6-3M8 8v6"],
    ["Evaluations", "evaluations", "e", "M2 4l2 2 2-3M9 5h5M2 11l2 2 2-3M9 12h5"],
  ],
  Resources: [
    ["GPUs", "devices", "d", "M4 4h8v8H4zM6 1v3M10 1v3M6 12v3M10 12v3M1 6h3M1 10h3M12 6h3M12 10h3"],
    ["Usage", "usage", "u", "M2 14h12M4 12V8M8 12V3M12 12V6"],
    ["Capacity", "topology", "t", "M2 2h12v12H2zM2 6h12M2 10h12M8 2v12"],
    ["Storage", "storage", "r", "M3 4c0-3 10-3 10 0s-10 3-10 0v8c0 3 10 3 10 0V4"],
  ],
  Cluster: [
    ["Nodes", "clients", "c", "M2 3h12v8H2zM5 14h6M8 11v3"],
    ["Servers", "servers", "s", "M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5h1M4.5 11.5h1"],
    ["Variables", "variables", "v", "M6 2H4v5L2 8l2 1v5h2M10 2h2v5l2 1-2 1v5h-2"],
    ["Access", "administration", "p", "M3 7h10v7H3zM5 7V5a3 3 0 016 0v2"],
  ],
};
export const SECTIONS = Object.values(GROUPS)
  .flat()
  .map(([label, path, key]) => ({ label, path, key }));

const broken = (counts) =>
  sum(Object.entries(counts ?? {}).map(([status, total]) => (toneOf(status) === "bad" ? total : 0)));

/** By path: a count, what it counts, and its tone. */
export function useProblems() {
  const isReady = Boolean(app.session) && !app.rejected;
  const { Token, Management, Namespaces = {}, Levels = [] } = app.session ?? {};
  const mayRead = isReady && (Token || Management || Levels.length || Object.keys(Namespaces).length);
  const data = useApi(mayRead && "ui/overview", {}, { pause: PAUSE_MS }).data;
  const raft = useApi(
    isReady && !lacksLevel("operator:read") && "operator/autopilot/health",
    {},
    { every: 10000, accept: [429] },
  ).data;
  const named = new Set(raft?.Findings?.map((finding) => finding.ServerID).filter(Boolean));
  return {
    jobs: [broken(data?.Jobs), "broken", "bad"],
    queue: [(data?.Jobs.queued ?? 0) + (data?.Jobs["cannot fit"] ?? 0), "waiting", "warn"],
    allocations: [broken(data?.Allocations), "broken", "bad"],
    devices: [data?.Capacity.GPUsUnhealthy, "unhealthy", "bad"],
    clients: [data?.BrokenNodeCount, "broken", "bad"],
    servers: [named.size, "with problems", raft?.Findings?.some((finding) => finding.Critical) ? "bad" : "warn"],
  };
}

export const badge = ([total, what, tone] = []) =>
  total > 0 &&
  html`<b class="badge ${tone}" role="img" aria-label="${total} ${what}" title="${total} ${what}">${number(total)}</b>`;

export function Navigation({ section, problems }) {
  return html`<nav aria-label="Main">
    ${Object.entries(GROUPS).map(
      ([group, links]) => html`<div role="group" aria-label=${group}>
      <span aria-hidden="true">${group}</span>
      ${links.map(
        ([label, path, , icon]) => html`<p>
        <a href=${href(path)} aria-current=${path === section ? "page" : undefined}><svg viewBox="0 0 16 16" aria-hidden="true"><path d=${icon} /></svg>${label}</a>
        ${badge(problems[path])}
      </p>`,
      )}
    </div>`,
    )}
  </nav>`;
}
