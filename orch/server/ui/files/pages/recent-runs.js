// The user's unfinished runs and newest finished runs, with which the overview opens.
import { Table, chip } from "../components/basic.js";
import { lacks, useApi } from "../lib/api.js";
import { ago, duration, jobLink, number } from "../lib/format.js";
import { html } from "../lib/html.js";
import { rounded } from "../lib/messages.js";
import { app, href } from "../lib/state.js";
import { runLabel } from "./jobs.js";

const PARAMS = { namespace: "*", mine: true, runs: true, details: true, unfinished: 10, finished: 5 };
const POLL_MS = 2000;

function result(run) {
  const items = run.ItemsDone !== undefined && `${number(run.ItemsDone)} of ${number(run.ItemCount)} items done`;
  const text = [items, rounded(run.Cause)].filter(Boolean).join("; ");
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
  const runs = useApi(!lacks("*", "read-job") && "runs/list", PARAMS, { every: POLL_MS }).data?.Jobs;
  if (!runs) return null;
  const { Token } = app.session;
  const title = Token ? "Your recent runs" : "Recent runs";
  return html`<section class="recent-runs">
    <div class="head"><h2>${title}</h2><a href=${href("jobs", { mine: Token && "true" })}>${Token ? "All your jobs" : "All jobs"}</a></div>
    <${Table} label=${title} columns=${COLUMNS} rows=${runs} rowKey=${(run) => `${run.ID}@${run.Namespace}`} />
  </section>`;
}
