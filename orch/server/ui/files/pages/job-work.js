// The work of a batch job: the calls of a function run, the items of an array, and the members of a gang.
import { logLink } from "../components/allocations.js";
import { Code, Counts, Facts, Load, Table, chip } from "../components/basic.js";
import { useApi } from "../lib/api.js";
import { allocLink, count, duration, jobHref, nodeLink, now, number, sum } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { rounded } from "../lib/messages.js";

const POLL_MS = 2000;
const RATE_WINDOW_MS = 60000;
const MIN_RATE_WINDOW_MS = 10000;

/** The number of calls of a function run; 0 for another job. */
export const callsOf = (job) => job.Orch?.Run?.Function?.Calls ?? job.Orch?.Run?.Array?.Items ?? 0;

/** The block of a run whose workers claim calls: a function, an array or a kept worker. */
export const callingKindOf = (job) => job.Orch?.Run?.Function ?? job.Orch?.Run?.Array ?? job.Orch?.Run?.KeptWorker;

function FailureGroup({ group, areItems }) {
  const label = `${areItems ? "End of stderr" : "Traceback"} of item ${group.ExampleCall}`;
  const more = group.Count - group.Calls.length;
  return html`<details class="failure">
    <summary class="wrap"><b>${count(group.Count, "item")}</b> <span class="bad">${group.Exception}</span>${group.OtherExceptions && html` <span class="muted">and the same with other numbers</span>`}</summary>
    <p>${group.Count === 1 ? "Item" : "Items"} ${group.Calls.join(", ")}${more > 0 && ` and ${number(more)} more`}</p>
    ${group.OtherExceptions?.map((exception) => html`<p class="bad wrap">${exception}</p>`)}
    <p class="muted">${label}</p>
    <${Code} label=${label}>${group.Traceback}<//>
  </details>`;
}

/** The failed calls, as the server has grouped them. */
function Failures({ calls: { Failed, Groups = [], IsReading, AreItems } }) {
  const source = AreItems ? "orch job items -failed" : "results(return_errors=True)";
  const rest = Failed - sum(Groups.map((group) => group.Count));
  return html`
    ${Groups.map((group) => html`<${FailureGroup} key=${group.ExampleCall} group=${group} areItems=${AreItems} />`)}
    ${rest > 0 && html`<p class="muted">${IsReading ? `Reading ${count(rest, "more failure")}…` : `${count(rest, "other failure")}: ${source} has them all.`}</p>`}`;
}

function perTime(perSecond) {
  const [unit, seconds] = perSecond >= 1 ? ["second", 1] : perSecond >= 1 / 60 ? ["minute", 60] : ["hour", 3600];
  return `${number(perSecond * seconds, perSecond * seconds < 10 ? 1 : 0)} per ${unit}`;
}

/** The average while the job had workers, and the rate while the page was open. A retry keeps its earlier results, so it has no average. */
function Rate({ job, health, finished }) {
  const [samples] = useState([]);
  const isOver = job.Status === "dead";
  samples.push([now(), finished]);
  while (samples[0][0] < now() - RATE_WINDOW_MS) samples.shift();
  const [span, gained] = [now() - samples[0][0], finished - samples[0][1]];
  // The counts are read more often than the job, so the workers' time is brought up to the present.
  const busyMs = health.BusyTime / 1e6 + (health.Nodes > 0 ? now() - health.Time / 1e6 : 0);
  const average = health.BusyTime > 0 && !callingKindOf(job).Round && (1000 * finished) / busyMs;
  const recent = !isOver && span >= MIN_RATE_WINDOW_MS && gained > 0 && (1000 * gained) / span;
  const left = callsOf(job) - finished;
  return html`<${Facts} facts=${{
    "Average rate": average > 0 && perTime(average),
    "Recent rate": recent && perTime(recent),
    "Expected end":
      !isOver && left > 0 && (recent || average) > 0 && `in about ${duration(left / (recent || average))}`,
  }} />`;
}

/** The counts of a page of outcomes, by status. */
export function itemCounts({ Succeeded: successful = 0, Failed: failed = 0, Claimed = 0 }, total, isOver) {
  const running = isOver ? 0 : Claimed;
  const rest = total - successful - failed - running;
  return { successful, failed, "in progress": running, [isOver ? "unfinished" : "queued"]: rest };
}

/** A failed item has ended too. */
export const endedText = (succeeded, failed, total) =>
  `${number(succeeded + failed)} of ${number(total)} ended${failed > 0 ? `, ${number(failed)} failed` : ""}`;

export function Calls({ job, health, isCollected, failures }) {
  const collected = isCollected ? "true" : "";
  const isOver = job.Status === "dead";
  const params = { job: job.ID, namespace: job.Namespace, counts_only: "true", collected };
  const counts = useApi("calls", params, { every: isOver ? 0 : POLL_MS });
  return html`<section class="card"><h2>${job.Orch.Run.Array ? "Items" : "Calls"}</h2>
    <${Load} from=${counts}>${({ IsLogged, Succeeded: done = 0, Failed: failed = 0, Trouble }) => {
      if (!IsLogged) return html`<p class="muted">No worker has reported progress.</p>`;
      return html`
        <p class="figure">${endedText(done, failed, callsOf(job))}</p>
        <${Counts} isProgress counts=${itemCounts(counts.data, callsOf(job), isOver)} />
        <${Rate} job=${job} health=${health} finished=${done + failed} />
        ${Trouble && html`<p class="callout bad">${Trouble}</p>`}
        ${failures && html`<${Failures} calls=${failures} />`}`;
    }}<//>
  </section>`;
}

export function Gang({ job, gang: { Attempt, Size, Members } }) {
  return html`<section class="card">
    <div class="head"><h2>Gang of ${number(Size)}, attempt ${Attempt}</h2><a href=${jobHref(job.ID, job.Namespace, "log")}>Log of all ranks</a></div>
    <${Table} label="Ranks" rows=${Members} empty="The members are no longer on record." columns=${{
      Rank: (row) => row.Rank,
      Status: (row) => chip(row.Status),
      Output: logLink,
      Node: (row) => nodeLink(row.NodeID, row.NodeName),
      Allocation: (row) => allocLink(row.ID),
      "Last event": (row) => html`<span class="cause">${rounded(row.Cause)}</span>`,
    }} />
    ${Members.length < Size && html`<p class="muted">${number(Members.length)} of ${number(Size)} ranks are shown.</p>`}
  </section>`;
}
