// The list of jobs: the current jobs, and those that history has.
import {
  Counts,
  Header,
  Load,
  NamespaceSelect,
  Pager,
  Search,
  StatusFilter,
  Table,
  chip,
  isFiltered,
  listParams,
} from "../components/basic.js";
import { lacks, listedNamespace, useApi } from "../lib/api.js";
import { ago, count, duration, jobLink, mib, millis, now, number, shortCommit } from "../lib/format.js";
import { html } from "../lib/html.js";
import { shownCause } from "../lib/messages.js";
import { app, href, param, setParams } from "../lib/state.js";
import { itemCounts } from "./job-work.js";

/** How long a batch job has run; empty before its first allocation. */
export const runTime = ({ StartTime, EndTime }) =>
  StartTime ? duration(((millis(EndTime) || now()) - millis(StartTime)) / 1000) : "";

/** What tells a run from other runs of its script. */
export const runLabel = ({ Command, Commit }) => html`<span class="run-label">
  ${Command && html`<code title=${Command}>${Command}</code>`}${Commit && html`<span>commit ${shortCommit(Commit)}</span>`}
</span>`;

const ITEMS_POLL_MS = 5000;

/** The items of an array or a map, and the allocations of any other job. */
function Progress({ job }) {
  const params = { job: job.ID, namespace: job.Namespace };
  const isCurrent = job.ItemCount > 0 && !job.IsCollected;
  const data =
    useApi(isCurrent && "runs/counts", params, { every: ITEMS_POLL_MS, once: job.EndTime > 0 }).data ?? job.Counts;
  if (!job.Allocations) return html`<span class="muted">not read yet</span>`;
  if (!job.ItemCount || !data?.IsLogged) return html`<${Counts} counts=${job.Allocations} />`;
  return html`<${Counts} counts=${itemCounts(data, job.ItemCount, job.EndTime > 0)} /><span class="muted">of ${count(job.ItemCount, "item")}</span>`;
}

const status = (
  job,
) => html`${chip(job.Status)} ${job.IsCollected && html`<span class="muted nowrap">in history</span>`}
  ${job.Cause && html`<span class="cause">${shownCause(job.Cause, job)}</span>`}`;

const family = ({ ParentRun, Children, Namespace }) =>
  (ParentRun || Children > 0) &&
  html`<span class="run-label">
    ${ParentRun && html`<span>started by ${jobLink(ParentRun, Namespace)}</span>`}${Children > 0 && html`<span>${count(Children, "child job")}</span>`}
  </span>`;

const COLUMNS = {
  Job: (job) => html`${jobLink(job.ID, job.Namespace)}${job.IsRun && runLabel(job)}${family(job)}`,
  Status: status,
  Namespace: (job) => job.Namespace,
  Owner: (job) => job.Owner,
  Type: (job) => job.Type,
  Allocations: (job) => html`<${Progress} key=${job.EndTime} job=${job} />`,
  GPUs: (job) => (job.GPUs ? number(job.GPUs, 2) : ""),
  Memory: (job) => job.MemoryMB > 0 && html`<span class="nowrap">${mib(job.MemoryMB)}</span>`,
  Duration: (job) => runTime(job) && html`<span class="nowrap">${runTime(job)}</span>`,
  Priority: (job) => job.Priority,
  Submitted: (job) => ago(job.SubmitTime),
};
const SORTS = {
  Job: "name",
  Namespace: "namespace",
  Type: "type",
  Status: "status",
  Priority: "priority",
  Submitted: "submitted",
};

/** The jobs of a namespace, or the children of `parent`. */
export function JobList({ namespace, parent, empty }) {
  const denied = lacks(namespace, "read-job");
  const list = useApi(
    !denied && "ui/jobs",
    { namespace, parent, mine: param("mine"), ...listParams() },
    { keep: true },
  );
  return html`
    <div class="toolbar">
      <${Search} label="Name, command or ID" />${!parent && html`<${NamespaceSelect} />`}<${StatusFilter} statuses=${list.data?.Statuses} />
      ${
        app.session.Token &&
        html`<label><input type="checkbox" name="mine" checked=${Boolean(param("mine"))}
        onChange=${(event) => setParams({ mine: event.target.checked && "true", page: "" })} /> Submitted with my token</label>`
      }
    </div>
    <${Load} from=${list} denied=${denied}>${(page) => html`
      ${page.Unread > 0 && html`<p class="callout warn" role="status">The server is still reading ${count(page.Unread, "job")} from history. Until then, only their IDs are searched.</p>`}
      <${Table} label="Jobs" columns=${{ ...COLUMNS, Owner: page.Items.some((job) => job.Owner) && COLUMNS.Owner }} sorts=${SORTS} rows=${page.Items} rowKey=${(job) => `${job.ID}@${job.Namespace}`} empty=${isFiltered() ? "No job matches." : empty} />
      <${Pager} page=${page} />`}
    <//>`;
}

export function Jobs() {
  return html`
    <${Header} title="Jobs"><a class="button primary" href=${href("jobs/run")}>Run a job</a><//>
    <${JobList} namespace=${listedNamespace()} empty="There are no jobs yet. Choose Run a job to start from an example." />`;
}
