// The work of a batch job: the calls of a function run, and the members of a gang.
import { logLink } from "../components/allocations.js";
import { Code, Counts, Facts, Load, Table, chip } from "../components/basic.js";
import { get, useApi } from "../lib/api.js";
import { allocLink, duration, fromBase64, jobHref, millis, nodeLink, now, number } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/html.js";
import { rounded } from "../lib/messages.js";

const POLL_MS = 2000;
const RATE_WINDOW_MS = 60000;
const MIN_RATE_WINDOW_MS = 10000;
const FAILURES_AT_ONCE = 50;
const PAGES_AT_ONCE = 5; // a page also carries the results of the other calls, up to several MiB

/** The number of calls of a function run; 0 for another job. */
export const callsOf = (job) => Number(job.Meta?.orch_calls) || 0;

/** An outcome's head is a line of checksums, followed by the traceback unless that is stored in parts. */
function tracebackOf({ Head = "" }) {
  const text = new TextDecoder().decode(fromBase64(Head));
  return (
    text.slice(text.indexOf("\n") + 1).trimEnd() || "The traceback is too large for this page. Read it with results()."
  );
}

/** The last exception of a traceback: the first unindented line after the last frame. */
function exceptionOf(traceback) {
  const lines = traceback.split("\n");
  const frame = lines.findLastIndex((line) => line.startsWith('  File "'));
  return (lines.slice(frame + 1).find((line) => /^\S/.test(line)) ?? lines.at(-1)).slice(0, 300);
}

/** Reads on through the call log until it has found all failed calls, or has used up its allowance. */
function Failures({ job, failed, collected }) {
  const [read, setRead] = useState({ found: {}, cursor: "", pages: 0 });
  const [allowance, setAllowance] = useState(1);
  const calls = Object.keys(read.found);
  const limit = allowance * FAILURES_AT_ONCE;
  const isWanted =
    calls.length < Math.min(failed, limit) && read.pages < allowance * PAGES_AT_ONCE && !read.error && !read.isAll;
  useEffect(() => {
    if (!isWanted) return;
    const stop = new AbortController();
    get(
      "calls",
      { job: job.ID, namespace: job.Namespace, cursor: read.cursor, collected },
      { signal: stop.signal },
    ).then(
      ({ Outcomes = [], Cursor, HasMore }) => {
        const errors = Outcomes.filter((one) => one.IsError).map((one) => [one.Call ?? 0, tracebackOf(one)]);
        const pages = read.pages + (HasMore || !errors.length ? 1 : 0);
        setRead({
          found: { ...read.found, ...Object.fromEntries(errors) },
          cursor: Cursor,
          pages,
          isAll: Boolean(collected),
        });
      },
      (error) => stop.signal.aborted || setRead({ ...read, error }),
    );
    return () => stop.abort();
  }, [isWanted, read]);
  const shown = calls.slice(0, limit);
  const more = () => (setAllowance(allowance + 1), setRead({ ...read, error: null }));
  return html`
    ${read.error && html`<p class="callout bad" role="alert">${read.error.message}</p>`}
    ${shown.map(
      (call) => html`<details key=${call}>
      <summary class="wrap"><b>Item ${call}</b> <span class="bad">${exceptionOf(read.found[call])}</span></summary>
      <${Code} label="Traceback of item ${call}">${read.found[call]}<//>
    </details>`,
    )}
    ${!isWanted && shown.length < failed && html`<p>${number(shown.length)} of ${number(failed)} failed items are shown. ${read.isAll && shown.length === calls.length ? "History has no more." : html`<button onClick=${more}>Load more</button>`}</p>`}`;
}

function perTime(perSecond) {
  const [unit, seconds] = perSecond >= 1 ? ["second", 1] : perSecond >= 1 / 60 ? ["minute", 60] : ["hour", 3600];
  return `${number(perSecond * seconds, perSecond * seconds < 10 ? 1 : 0)} per ${unit}`;
}

/** The average since the start, and the rate while the page was open. A retry keeps its earlier results, so it has no average. */
function Rate({ job, health, finished }) {
  const [samples] = useState([]);
  const isOver = job.Status === "dead";
  samples.push([now(), finished]);
  while (samples[0][0] < now() - RATE_WINDOW_MS) samples.shift();
  const [span, gained] = [now() - samples[0][0], finished - samples[0][1]];
  const elapsed = (millis(health.EndTime) || now()) - millis(health.StartTime);
  const average = health.StartTime > 0 && elapsed > 0 && !Number(job.Meta.orch_round) && (1000 * finished) / elapsed;
  const recent = !isOver && span >= MIN_RATE_WINDOW_MS && gained > 0 && (1000 * gained) / span;
  const left = callsOf(job) - finished;
  return html`<${Facts} facts=${{
    "Average rate": average > 0 && perTime(average),
    "Recent rate": recent && perTime(recent),
    "Expected end":
      !isOver && left > 0 && (recent || average) > 0 && `in about ${duration(left / (recent || average))}`,
  }} />`;
}

export function Calls({ job, health, isCollected }) {
  const collected = isCollected ? "true" : "";
  const isOver = job.Status === "dead";
  const params = { job: job.ID, namespace: job.Namespace, counts_only: "true", collected };
  const counts = useApi("calls", params, { every: isOver ? 0 : POLL_MS });
  return html`<section class="card"><h2>Calls</h2>
    <${Load} from=${counts}>${({ IsLogged, Succeeded: done = 0, Failed: failed = 0, Claimed = 0, Trouble }) => {
      if (!IsLogged) return html`<p class="muted">No worker has reported progress.</p>`;
      const running = isOver ? 0 : Claimed;
      return html`
        <p class="figure">${number(done)} of ${number(callsOf(job))} done${failed > 0 && `, ${number(failed)} failed`}</p>
        <${Counts} counts=${{ successful: done, failed, "in progress": running, [isOver ? "unfinished" : "queued"]: callsOf(job) - done - failed - running }} />
        <${Rate} job=${job} health=${health} finished=${done + failed} />
        ${Trouble && html`<p class="callout bad">${Trouble}</p>`}
        ${failed > 0 && html`<${Failures} key=${job.Meta.orch_round} job=${job} failed=${failed} collected=${collected} />`}`;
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
