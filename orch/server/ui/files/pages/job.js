// A job: its status, allocations, versions and definition.
import { AllocationList } from "../components/allocations.js";
import { Code, Counts, Facts, Header, Load, Table, Tabs, chip, toneOf } from "../components/basic.js";
import { CheckTable } from "../components/checks.js";
import { Diff } from "../components/diff.js";
import { coloured } from "../components/syntax.js";
import { lacks, useApi } from "../lib/api.js";
import {
  ago,
  allocLink,
  count,
  duration,
  encode,
  jobHref,
  jobLink,
  mhzAsCores,
  mib,
  millis,
  now,
  number,
  splitName,
  sum,
} from "../lib/format.js";
import { html } from "../lib/html.js";
import { shownCause } from "../lib/messages.js";
import { href, param } from "../lib/state.js";
import { JobData } from "./data.js";
import { Deployment, Deployments } from "./deployments.js";
import { Editor } from "./editor.js";
import { EvaluationTable } from "./evaluations.js";
import { GangLog } from "./gang-log.js";
import { JobActions, Revert, Scale, isParent } from "./job-actions.js";
import { Endpoint } from "./job-endpoint.js";
import { useIsCollected } from "./job-history.js";
import { Pipeline } from "./job-pipeline.js";
import { RunDetails, RunHead, useRun } from "./job-run.js";
import { Calls, Gang, callsOf } from "./job-work.js";
import { JobList, runTime } from "./jobs.js";
import { evidence, isAboutDeployment } from "./overview.js";
import { Waiting } from "./queue.js";

const MAX_EVALUATIONS = 100;

function resources(group) {
  const total = (read) => sum(group.Tasks.map((task) => read(task.Resources) ?? 0));
  const cpu = total((one) => one.Cores)
    ? count(
        total((one) => one.Cores),
        "core",
      )
    : mhzAsCores(total((one) => one.CPU));
  const devices = group.Tasks.flatMap((task) => task.Resources.Devices ?? []).map(
    (device) => `${device.Count} × ${device.Name}`,
  );
  return [cpu, mib(total((one) => one.MemoryMB)), ...devices].join(", ");
}

/** The cause of the job's state, with the task at fault and the jobs that hold what this job needs. */
function Cause({ health, record }) {
  const { cause, link } = evidence(health);
  if (!cause) return null;
  const { Fault, Holders, Release } = record;
  const tone = Release?.Verdict === "failed" ? "bad" : toneOf(health.Status);
  const text = shownCause(cause, health);
  return html`<p class="callout ${tone}">
    ${tone === "bad" && health.Status !== "cannot fit" ? html`<b class="exception">${text}</b>` : text} ${link}
    ${Fault?.Task && !health.IsRun && tone === "bad" && html` (task ${Fault.Task} of ${allocLink(Fault.AllocID)})`}
    ${Holders?.map((holder) => html` ${jobLink(holder.ID, holder.Namespace)}`)}
  </p>`;
}

function Summary({ job, health, record, isCollected }) {
  const run = useRun(job, health);
  const parent = job.ParentID || health.ParentRun;
  const hasCalls = callsOf(job) > 0 && !job.Orch?.Gang && isCollected !== undefined;
  const isDeploying = health.Deployment && !["successful", "cancelled"].includes(health.Deployment.Status) && !job.Stop;
  const isScalable =
    !isParent(job) &&
    !job.Type.startsWith("sys") &&
    !job.Stop &&
    !callsOf(job) &&
    !(job.Type === "batch" && job.Orch?.Run) &&
    !(job.Type === "batch" && job.Status === "dead");
  return html`
    ${health.IsRun && html`<${RunHead} job=${job} health=${health} run=${run} />`}
    ${(record.Cause || !(isDeploying && isAboutDeployment(health))) && html`<${Cause} health=${health} record=${record} />`}
    ${hasCalls && html`<${Calls} key="${job.Version} ${isCollected}" job=${job} health=${health} isCollected=${isCollected} failures=${run.data?.Calls} />`}
    ${job.Orch?.Endpoint ? html`<${Endpoint} job=${job} release=${record.Release} />` : health.IsRun && html`<${RunDetails} job=${job} run=${run} />`}
    ${health.Children > 0 && html`<h2>Child jobs</h2><${JobList} namespace=${job.Namespace} parent=${job.ID} empty="This run has started no job." />`}
    ${(health.IsRun || job.Orch?.Endpoint) && html`<h2>Job</h2>`}
    <${Facts} facts=${{
      Type: job.Type,
      Owner: !health.IsRun && health.Owner,
      GPUs: health.GPUs > 0 && number(health.GPUs, 2),
      Duration: !health.IsRun && runTime(health),
      "Time left": health.Deadline > 0 && `about ${duration((millis(health.Deadline) - now()) / 1000)}`,
      Version: !record.Release && `v${job.Version}`,
      Priority: job.Priority,
      "Node pool": job.NodePool,
      Datacenters: job.Datacenters?.join(", "),
      Schedule: job.Periodic && (job.Periodic.Spec || job.Periodic.Specs.join(", ")),
      "Next launch": ago(health.NextLaunch),
      Parent: parent && jobLink(parent, job.Namespace),
      Submitted: ago(health.SubmitTime),
      Allocations: !isParent(job) && html`<${Counts} counts=${health.Allocations} />`,
    }} />
    ${isDeploying && html`<${Deployment} job=${job} deployment=${health.Deployment} health=${health} />`}
    ${health.Gang && html`<${Gang} job=${job} gang=${health.Gang} />`}
    ${(job.Type.endsWith("batch") || job.Orch?.After?.length > 0) && html`<${Pipeline} job=${job} />`}
    ${isCollected !== undefined && html`<${JobData} job=${job} record=${record} isCollected=${isCollected} />`}
    <h2>Task groups</h2>
    <${Table} label="Task groups" rows=${job.TaskGroups} rowKey=${(group) => group.Name} columns=${{
      Group: (group) => group.Name,
      Tasks: (group) => group.Tasks.map((task) => `${task.Name} (${task.Driver})`).join(", "),
      "Each allocation reserves": resources,
      Count: (group) => number(group.Count),
      Live: (group) => number(health.Live[group.Name] ?? 0),
      Action: isScalable && ((group) => html`<${Scale} job=${job} group=${group} />`),
    }} />
    ${
      isParent(job)
        ? html`<h2>Child jobs</h2><${JobList} namespace=${job.Namespace} parent=${job.ID} empty="No child job has been launched." />`
        : html`<h2>Allocations</h2><${AllocationList} namespace=${job.Namespace} job=${job.ID} />`
    }`;
}

const usePart = (job, part, params) => useApi(`job/${encode(job.ID)}/${part}`, { namespace: job.Namespace, ...params });

function Versions({ job, health, isCollected }) {
  return html`<${Load} from=${usePart(job, "versions", { diffs: "true" })}>${({ Versions: versions, Diffs: diffs }) =>
    versions.map(
      (version, at) => html`
    <section class="card" key=${version.Version}>
      <div class="head">
        <h2>Version ${version.Version} ${version.Version === job.Version && chip("starting", "current")} ${version.Stable && chip("complete", "stable")}</h2>
        <div class="actions">
          ${version.VersionTag?.Name} ${ago(version.SubmitTime)}${health.Submitters[version.Version] && ` by ${health.Submitters[version.Version]}`}
          ${version.Version !== job.Version && !isCollected && !health.IsRun && html`<${Revert} job=${job} version=${version} />`}
        </div>
      </div>
      ${diffs?.[at] ? html`<${Diff} diff=${diffs[at]} />` : html`<p class="muted">The oldest version that is kept.</p>`}
    </section>`,
    )}
  <//>`;
}

function Definition({ job, health }) {
  const source = useApi("ui/source", { job: job.ID, namespace: job.Namespace }, { once: param("isEditing") !== "" });
  return html`<${Load} from=${source}>${(data) => html`
    ${data.Generated && html`<p class="muted">This version has no stored job file. The file below is generated from its definition.</p>`}
    ${
      param("isEditing") && !health.IsRun
        ? html`<${Editor} job=${job} source=${data} />`
        : html`<${Code} label="Job file">${coloured(data.Source)}<//>
          <details><summary>Full definition as JSON</summary><${Code} label="Job definition">${coloured(JSON.stringify(job, null, 2))}<//></details>`
    }`}
  <//>`;
}

function Services({ job, health }) {
  return html`<${Load} from=${usePart(job, "services")}>${(rows) => html`
    <${Table} label="Services" rows=${rows ?? []} empty="The job has registered no services in orch's service catalog." columns=${{
      Service: (row) => row.ServiceName,
      Health: (row) => (row.Health ? chip(row.Health) : html`<span class="muted">no checks</span>`),
      Address: (row) => `${row.Address}:${row.Port}`,
      Tags: (row) => row.Tags?.join(", "),
      Allocation: (row) => allocLink(row.AllocID),
    }} />
    ${health.FailingChecks.length > 0 && html`<h2>Failing checks</h2><${CheckTable} label="Failing checks" checks=${health.FailingChecks} />`}`}
  <//>`;
}

const Evaluations = ({ job }) =>
  html`<${Load} from=${usePart(job, "evaluations")}>${(
    rows,
  ) => html`<${EvaluationTable} rows=${rows.slice(0, MAX_EVALUATIONS)} />
    ${rows.length > MAX_EVALUATIONS && html`<p class="muted">The newest ${MAX_EVALUATIONS} of ${number(rows.length)} evaluations are shown.</p>`}`}<//>`;

const hasServices = (job) =>
  job.TaskGroups.some((group) => [group, ...group.Tasks].some((one) => one.Services?.length));

/** By path: the label, the content, and whether the tab applies to a job. */
const TABS = {
  "": ["Overview", Summary],
  log: ["Gang log", GangLog, (_, health) => health.Gang],
  explain: [
    "Placement",
    Waiting,
    (_, health) => health.Allocations.unplaced || health.Held || ["queued", "cannot fit"].includes(health.Status),
  ],
  deployments: ["Deployments", Deployments, (_, health) => health.Deployment],
  versions: ["Versions", Versions],
  definition: ["Definition", Definition],
  evaluations: ["Evaluations", Evaluations, (job) => !isParent(job)],
  services: ["Services", Services, hasServices],
};

export function Job({ name, tab }) {
  const [id, namespace] = splitName(name, param("namespace") || "default");
  const denied = lacks(namespace, "read-job");
  const summary = useApi(!denied && "ui/job", { job: id, namespace });
  const definition = useApi(summary.data && `job/${encode(id)}`, { namespace });
  const state = useApi(summary.data && `state/job/${encode(id)}`, { namespace });
  const [record, job] = [state.data, definition.data];
  const health = record && summary.data && { ...summary.data, Status: record.State, Cause: record.Cause };
  const isFinished = job?.Status === "dead" && job.Type.endsWith("batch");
  const isCollected = useIsCollected(job?.ID, namespace, isFinished);
  const [current, Content] = (Object.hasOwn(TABS, tab ?? param("view")) && TABS[tab ?? param("view")]) || TABS[""];
  const link = (path) =>
    path === "explain" ? jobHref(id, namespace, "", { view: path }) : jobHref(id, namespace, path);
  const tabOf = ([path, [label, , applies = () => true]]) => [
    label,
    (label === current || applies(job, health)) && link(path),
  ];
  return html`
    <${Header} title=${id} status=${health?.Status} trail=${html`<a href=${href("jobs")}>Jobs</a> / ${namespace}`}>
      ${job && health && isCollected === false && html`<${JobActions} job=${job} health=${health} />`}
    <//>
    <${Load} from=${[summary, state].find(({ data, error }) => !data || error) ?? definition} denied=${denied} missing="Job not found. It may have been purged or garbage-collected.">${() =>
      job &&
      health &&
      html`
      ${isCollected && html`<p class="callout">From history: this job was garbage-collected, and its record is read-only.</p>`}
      <${Tabs} label="Job" current=${current} tabs=${Object.fromEntries(Object.entries(TABS).map(tabOf))} />
      <${Content} key=${param("isEditing")} job=${job} health=${health} record=${record} isCollected=${isCollected} />`}
    <//>`;
}
