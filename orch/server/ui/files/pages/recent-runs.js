// The user's unfinished runs and the runs that have ended last, with which the overview opens.
import { Table, chip } from "../components/basic.js";
import { lacks, useApi } from "../lib/api.js";
import { ago, duration, jobLink, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { shownCause } from "../lib/messages.js";
import { app, href } from "../lib/state.js";
import { endedText } from "./job-work.js";
import { runLabel } from "./jobs.js";

const PARAMS = {
  namespace: "*",
  mine: true,
  runs: true,
  details: true,
  by_activity: true,
  unfinished: 10,
  finished: 5,
};
const FINISHED = ["succeeded", "failed", "stopped", "unknown"];
const POLL_MS = 2000;

function result(run) {
  const { ItemsDone = 0, ItemsFailed = 0, ItemCount } = run;
  const items = ItemCount > 0 && "ItemsDone" in run && `Items: ${endedText(ItemsDone, ItemsFailed, ItemCount)}`;
  const text = [items, shownCause(run.Cause, { Status: run.State })].filter(Boolean).join("; ");
  return text && html`<span class="cause">${text}</span>`;
}

const COLUMNS = {
  Run: (run) => html`${jobLink(run.ID, run.Namespace)}${runLabel(run)}`,
  State: (run) => chip(run.State),
  Duration: (run) => run.Duration && html`<span class="nowrap">${duration(run.Duration / 1e9)}</span>`,
  GPUs: (run) => (run.GPUs ? number(run.GPUs, 2) : ""),
  Submitted: (run) => ago(run.SubmitTime),
  Details: result,
};

/** Nothing for a user without runs, such as the operator of services. */
export function RecentRuns() {
  const listing = useApi(!lacks("*", "read-job") && "runs/list", PARAMS, { every: POLL_MS }).data;
  const runs = listing?.Jobs;
  if (!runs) return null;
  const unfinished = Object.entries(listing.Counts).filter(([state]) => !FINISHED.includes(state));
  const more = sum(unfinished.map(([, total]) => total)) - runs.filter((run) => !FINISHED.includes(run.State)).length;
  const { Token } = app.session;
  const title = Token ? "Your recent runs" : "Recent runs";
  return html`<section class="recent-runs">
    <div class="head"><h2>${title}</h2><a href=${href("jobs", { mine: Token && "true" })}>${Token ? "All your jobs" : "All jobs"}</a></div>
    <${Table} label=${title} columns=${COLUMNS} rows=${runs} rowKey=${(run) => `${run.ID}@${run.Namespace}`} />
    ${more > 0 && html`<p><a href=${href("jobs", { mine: Token && "true" })}>and ${number(more)} more unfinished</a></p>`}
  </section>`;
}
