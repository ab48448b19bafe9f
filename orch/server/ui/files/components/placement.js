// Why allocations are not placed: the funnel of nodes, and the changes that would make them fit.
import { count, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { rounded, withoutHolders } from "../lib/messages.js";
import { Table } from "./basic.js";

const MAX_REASONS = 3;

const losses = (counts) => Object.entries(counts ?? {}).sort(([, a], [, b]) => b - a);

const quotaText = (text) => rounded(text.startsWith("quota") ? text : `quota: ${text}`);

function exhausted([what, nodes]) {
  if (!what.startsWith("devices: ")) return `not enough free ${what} on ${count(nodes, "node")}`;
  return (what.includes("another namespace") ? withoutHolders(what) : what).replace(/^devices: /, "");
}

/** One line for an evaluation's `FailedTGAllocs`. */
export function placementSummary(failed) {
  const reasons = Object.values(failed ?? {}).flatMap((metric) => [
    ...(metric.QuotaExhausted ?? []).map((text) => quotaText(text)),
    ...losses(metric.DimensionExhausted).map(exhausted),
    ...losses(metric.ConstraintFiltered).map(([what, nodes]) => `${what} (excludes ${count(nodes, "node")})`),
    ...(metric.NodesEvaluated || metric.QuotaExhausted?.length
      ? []
      : ["no eligible node in its node pool and datacenters"]),
  ]);
  const distinct = [...new Set(reasons)];
  const more = distinct.length > MAX_REASONS ? [`and ${distinct.length - MAX_REASONS} more`] : [];
  return [...distinct.slice(0, MAX_REASONS), ...more].join("; ");
}

function Funnel({ metric, clusterSize }) {
  let left = sum(Object.values(metric.NodesAvailable ?? {})) || metric.NodesEvaluated;
  const total = Math.max(clusterSize ?? 0, left);
  const steps = [
    ...(clusterSize ? [["In the cluster", clusterSize]] : []),
    [`Eligible in node pool ${metric.NodePool || "default"} and the job's datacenters`, left],
  ];
  for (const [what, nodes] of losses(metric.ConstraintFiltered))
    steps.push([`Not excluded by ${what}`, (left = Math.max(0, left - nodes))]);
  for (const [what, nodes] of losses(metric.DimensionExhausted))
    steps.push([`With enough free ${what.replace(/^devices: .*/, "devices")}`, (left = Math.max(0, left - nodes))]);
  for (const text of metric.QuotaExhausted ?? []) steps.push([`Within the ${quotaText(text)}`, 0]);
  return html`<ol class="funnel" aria-label="Nodes left after each step">
    ${steps.map(
      ([text, nodes]) => html`<li>
      <span>${text}</span>
      <div class="bar"><span class="start" style=${{ width: `${(100 * nodes) / Math.max(total, 1)}%` }} /></div>
      <b class=${nodes ? "" : "bad"}>${count(nodes, "node")}</b>
    </li>`,
    )}
  </ol>`;
}

/**
 * `failed` is `FailedTGAllocs`; `explanations` are the groups of an explain response, if there is one.
 * `listsHolders`: the page has a table of the GPUs' holders.
 */
export function Placement({ failed, explanations, listsHolders }) {
  const edited = (text) => rounded(listsHolders ? withoutHolders(text) : text).replace(/^devices: /, "");
  const explained = Object.fromEntries(
    (explanations ?? []).filter((one) => one.Missing).map((one) => [one.Group, one]),
  );
  return Object.keys({ ...failed, ...explained }).map((group) => {
    const [metric, found] = [failed?.[group], explained[group]];
    const missing = found?.Missing ?? metric.CoalescedFailures + 1;
    const examples = (row) => (row.Nodes ?? []).slice(0, 3).join(", ");
    return html`<section class="card" key=${group}>
      <h3>Group ${group}: ${count(missing, "allocation")} not placed</h3>
      ${metric && html`<${Funnel} metric=${metric} clusterSize=${found?.Nodes} />`}
      ${
        found &&
        html`
        <h4>What would make it fit</h4>
        <${Table} label="Suggestions for ${group}" rows=${found.Remedies ?? []} empty="No single change would make it fit." columns=${{
          Change: (row) => edited(row.Text),
          "Would place": (row) => `${number(Math.min(row.Places, missing))} of ${number(missing)}`,
          "On nodes such as": found.Remedies?.some(examples) && examples,
        }} />
        <h4>Why nodes are excluded</h4>
        <${Table} label="Excluded nodes for ${group}" rows=${found.Obstacles ?? []} empty="No node is excluded." columns=${{
          Reason: (row) => row.Obstacles.map(edited).join("; "),
          Nodes: (row) => number(row.Count),
          Examples: examples,
        }} />`
      }
    </section>`;
  });
}
