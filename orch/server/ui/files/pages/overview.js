// The user's recent runs, and what is broken: counts, and the jobs and nodes that need attention.
import { logLink } from "../components/allocations.js";
import { Counts, Header, Load, Meter, Table, chip, toneOf } from "../components/basic.js";
import { placementSummary } from "../components/placement.js";
import { lacks, lacksLevel, useApi } from "../lib/api.js";
import { ago, cores, count, fraction, jobHref, jobLink, mib, nodeLink, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { shownCause } from "../lib/messages.js";
import { href } from "../lib/state.js";
import { deploymentProgress } from "./deployments.js";
import { RecentRuns } from "./recent-runs.js";
import { findings } from "./servers.js";

export const isAboutDeployment = (job) => job.Status.startsWith("deploy") || job.Status === "needs promotion";

/** The cause of a job's state, as the servers give it, with when that state began and the link to the evidence. */
export function evidence(job) {
  const { Broken, Deployment, Cause: cause } = job;
  const explain = html`<a href=${jobHref(job.ID, job.Namespace, "", { view: "explain" })}>Explain</a>`;
  if (["queued", "cannot fit"].includes(job.Status))
    return {
      cause: cause || placementSummary(job.FailedTGAllocs) || "Waiting to be scheduled",
      time: job.SubmitTime,
      link: explain,
    };
  if (Broken) return { cause, time: Broken.ModifyTime, link: logLink(Broken) };
  if (!isAboutDeployment(job)) return { cause, link: Boolean(job.Allocations.unplaced || job.Held) && explain };
  const link = html`<a href=${jobHref(job.ID, job.Namespace, "deployments")}>Deployment</a>`;
  const description =
    job.Status === "needs promotion"
      ? "The canaries are healthy, and wait for an operator"
      : Deployment?.StatusDescription;
  return {
    cause: [Deployment && deploymentProgress(Deployment), cause || description].filter(Boolean).join(". "),
    time: Deployment?.ModifyTime,
    link,
  };
}

const PROBLEMS = {
  Job: (job) => jobLink(job.ID, job.Namespace),
  Namespace: (job) => job.Namespace,
  Status: (job) => chip(job.Status),
  Cause: (job) => html`<span class="cause">${shownCause(evidence(job).cause, job)}</span>`,
  When: (job) => ago(evidence(job).time),
  Details: (job) => evidence(job).link,
};

const NODE_CAUSES = {
  down: "Missed its heartbeats",
  disconnected: "Missed its heartbeats",
  quarantined: "Reported a fault",
};

function Problems({ title, data, shows, empty }) {
  const rows = data.Problems.filter((job) => shows(job.Status, job));
  const cut = Object.entries(data.Jobs).filter(
    ([status, total]) => shows(status) && total > rows.filter((job) => job.Status === status).length,
  );
  return (
    (empty || rows.length > 0) &&
    html`
    <h2>${title}</h2>
    <${Table} label=${title} kind="problems" columns=${PROBLEMS} rows=${rows} rowKey=${(job) => `${job.ID}@${job.Namespace}`} empty=${empty} />
    ${cut.map(([status, total]) => html`<p><a href=${href("jobs", { status })}>All ${number(total)} jobs with the status ${status}</a></p>`)}`
  );
}

function Tile({ title, path, counts }) {
  return html`<section class="card">
    <h2><a href=${href(path)}>${title}</a></h2>
    <p class="figure">${number(sum(Object.values(counts)))}</p>
    <${Counts} counts=${counts} empty="" linkTo=${(status) => (status === "unplaced" ? href("queue") : href(path, { status }))} />
  </section>`;
}

function Summary({ data }) {
  const { Capacity: total, BrokenNodes } = data;
  const [seesJobs, seesNodes] = [!lacks("*", "read-job"), !lacksLevel("node:read")];
  const nothing = Object.keys(data.Jobs).length
    ? "No job is broken."
    : html`There are no current jobs. <a href=${href("jobs")}>Search history</a>, or <a href=${href("jobs/run")}>run the example job</a>.`;
  return html`<div class="overview">
    <div class="cards tiles">
      ${seesJobs && html`<${Tile} title="Jobs" path="jobs" counts=${data.Jobs} /><${Tile} title="Current allocations" path="allocations" counts=${data.Allocations} />`}
      ${
        seesNodes &&
        html`<${Tile} title="Nodes" path="clients" counts=${data.Nodes} />
        <section class="card">
          <h2><a href=${href("topology")}>Reserved capacity</a></h2>
          <${Meter} value=${total.CoresReserved} total=${total.Cores} text="CPU ${fraction(total.CoresReserved)} of ${cores(total.Cores)}" />
          ${total.Memory > 0 && html`<${Meter} value=${total.MemoryReserved} total=${total.Memory} text="Memory ${mib(total.MemoryReserved)} of ${mib(total.Memory)}" />`}
          ${total.GPUs > 0 && html`<${Meter} value=${total.GPUsReserved} total=${total.GPUs} text="GPUs in use or shared ${number(total.GPUsReserved)} of ${number(total.GPUs)}" />`}
        </section>`
      }
    </div>
    <${Problems} title="Broken jobs" data=${data} shows=${(status, job) => toneOf(status) === "bad" || job?.HasFailedRelease} empty=${seesJobs ? nothing : lacks("*", "read-job")} />
    ${
      BrokenNodes.length > 0 &&
      html`
      <h2>Broken nodes</h2>
      <${Table} label="Broken nodes" kind="problems" rows=${BrokenNodes} columns=${{
        Node: (node) => nodeLink(node.ID, node.Name),
        "Node pool": (node) => node.NodePool,
        Status: (node) => chip(node.Status),
        Cause: (node) => NODE_CAUSES[node.Status] ?? count(node.GPUsUnhealthy, "unhealthy GPU"),
      }} />
      ${data.BrokenNodeCount > BrokenNodes.length && html`<p><a href=${href("clients")}>All ${number(data.BrokenNodeCount)} broken nodes</a></p>`}`
    }
    <${Problems} title="Waiting for promotion" data=${data} shows=${(status) => status === "needs promotion"} />
    <${Problems} title="Waiting jobs" data=${data} shows=${(status) => status === "queued"} />
    <${Problems} title="Deployments in progress" data=${data} shows=${(status) => status === "deploying"} />
  </div>`;
}

/** Failing uploads to the archive, and the jobs that have lost history. */
function HistoryHealth() {
  const mayRead = !lacks("*", "list-jobs") || !lacksLevel("operator:read");
  const {
    FailingSince,
    PendingJobs,
    Error: error,
    Losses = [],
    LossCount,
  } = useApi(mayRead && "history/health", {}, { every: 10000 }).data ?? {};
  return html`
    ${FailingSince > 0 && html`<p class="callout warn">Uploads to the archive began to fail ${ago(FailingSince)}; history of ${count(PendingJobs, "job")} is waiting${error ? `: ${error}` : "."}</p>`}
    ${
      Losses.length > 0 &&
      html`<details class="callout bad">
      <summary>${count(LossCount, "job")} lost history in the last day</summary>
      <ul>${Losses.map((one) => html`<li>${jobLink(one.JobID, one.Namespace)} in ${one.Namespace}, ${ago(one.Time)}: ${one.Reason}</li>`)}</ul>
    </details>`
    }`;
}

export function Overview() {
  const health = useApi(
    !lacksLevel("operator:read") && "operator/autopilot/health",
    {},
    { every: 5000, accept: [429] },
  ).data;
  return html`
    <${Header} title="Overview" />
    ${findings(health, html`. <a href=${href("servers")}>Servers</a>`)}
    <${HistoryHealth} />
    <${RecentRuns} />
    <${Load} from=${useApi("ui/overview")}>${(data) => html`<${Summary} data=${data} />`}<//>`;
}
