// The list of jobs.
import {
  Counts,
  Header,
  Load,
  NamespaceSelect,
  Pager,
  Search,
  StatusFilter,
  Table,
  Tabs,
  chip,
  isFiltered,
  listParams,
} from "../components/basic.js";
import { lacks, listedNamespace, useApi } from "../lib/api.js";
import { ago, count, duration, jobLink, millis, now, number, shortCommit } from "../lib/format.js";
import { html } from "../lib/html.js";
import { app, href, param, setParams } from "../lib/state.js";
import { CollectedJobs, NoJobs } from "./job-history.js";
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
  const { data } = useApi(job.ItemCount > 0 && "runs/counts", params, { every: ITEMS_POLL_MS, once: job.EndTime > 0 });
  if (!data?.IsLogged) return html`<${Counts} counts=${job.Allocations} />`;
  return html`<${Counts} counts=${itemCounts(data, job.ItemCount, job.EndTime > 0)} /><span class="muted">of ${count(job.ItemCount, "item")}</span>`;
}

/** Only the leader knows that a kept worker is idle, so the row of such a job asks. */
function Status({ job }) {
  const mayIdle = job.KeepsWorker && job.Status === "running";
  const { data } = useApi(
    mayIdle && "runs/counts",
    { job: job.ID, namespace: job.Namespace },
    { every: ITEMS_POLL_MS },
  );
  return chip(job.Status, data?.IsIdle ? "idle" : job.Status);
}

const COLUMNS = {
  Job: (job) => html`${jobLink(job.ID, job.Namespace)}${job.IsRun && runLabel(job)}`,
  Status: (job) => html`<${Status} job=${job} />`,
  Namespace: (job) => job.Namespace,
  Owner: (job) => job.Owner,
  Type: (job) => job.Type,
  Allocations: (job) => html`<${Progress} key=${job.EndTime} job=${job} />`,
  GPUs: (job) => (job.GPUs ? number(job.GPUs, 2) : ""),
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
      <${Search} label="Search jobs" />${!parent && html`<${NamespaceSelect} />`}<${StatusFilter} statuses=${list.data?.Statuses} />
      ${
        app.session.Token &&
        html`<label><input type="checkbox" name="mine" checked=${Boolean(param("mine"))}
        onChange=${(event) => setParams({ mine: event.target.checked && "true", page: "" })} /> Submitted with my token</label>`
      }
    </div>
    <${Load} from=${list} denied=${denied}>${(page) => html`
      <${Table} label="Jobs" columns=${{ ...COLUMNS, Owner: page.Items.some((job) => job.Owner) && COLUMNS.Owner }} sorts=${SORTS} rows=${page.Items} rowKey=${(job) => `${job.ID}@${job.Namespace}`} empty=${isFiltered() ? "No job matches." : empty} />
      <${Pager} page=${page} />`}
    <//>`;
}

export function Jobs() {
  const isHistory = param("view") === "history";
  const tab = (view) => href("jobs", { view, namespace: param("namespace") });
  return html`
    <${Header} title="Jobs"><a class="button primary" href=${href("jobs/run")}>Run a job</a><//>
    <${Tabs} label="Jobs" current=${isHistory ? "History" : "Current"} tabs=${{ Current: tab(""), History: tab("history") }} />
    <${isHistory ? CollectedJobs : JobList} namespace=${listedNamespace()} empty=${html`<${NoJobs} /> Choose Run a job to start from an example.`} />`;
}
