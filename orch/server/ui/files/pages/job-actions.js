// The actions on a job: start, stop, restart, scale, revert, dispatch and launch.
import { Action } from "../components/action.js";
import { Diff, planEffect } from "../components/diff.js";
import { get, isConflict, lacks, put, remove, sleep } from "../lib/api.js";
import { count, encode, jobHref, number, sum, toBase64 } from "../lib/format.js";
import { html } from "../lib/html.js";
import { go, href } from "../lib/state.js";

const RESTART_TIMEOUT_MS = 120000;

export const isParent = (job) => Boolean(job.Periodic || (job.ParameterizedJob && !job.Dispatched));
const pathOf = (job, part = "") => `job/${encode(job.ID)}${part && `/${part}`}`;
const scope = (job) => ({ namespace: job.Namespace });
const checked = (job) => ({ ...scope(job), if_match: job.JobModifyIndex });
const subjectOf = (job) => `the job ${job.ID}`;
const footprint = (health) =>
  `${count(sum(Object.values(health.Live)), "allocation")} on ${count(health.Nodes, "node")}`;

/** What registering `wanted` would do. A token that may not plan gets the group counts instead. */
async function preview(wanted) {
  if (lacks(wanted.Namespace, "submit-job", "plan-job"))
    return { effect: `The job will have ${count(sum(wanted.TaskGroups.map((group) => group.Count)), "allocation")}.` };
  const plan = await put(pathOf(wanted, "plan"), scope(wanted), { Job: wanted, Diff: true });
  return { effect: planEffect(plan), details: html`<${Diff} diff=${plan.Diff} />` };
}

function Stop({ job, health }) {
  const dialog = () => ({
    title: `Stop ${job.ID}?`,
    subject: subjectOf(job),
    effect: `This stops ${footprint(health)}.${isParent(job) ? " No more child jobs are launched; running child jobs continue." : ""}${health.Children > 0 ? " The jobs that this run has started stop too." : ""}`,
    async run() {
      await remove(pathOf(job), checked(job));
      return `Stopped ${job.ID}.`;
    },
  });
  return html`<${Action} label="Stop" danger denied=${lacks(job.Namespace, "submit-job", "deregister-job")} dialog=${dialog} />`;
}

function Purge({ job, health }) {
  const deleted = [
    "all its versions",
    "logs",
    ...(job.Type.endsWith("batch") ? ["outputs", "checkpoints", "results"] : []),
    ...(job.Orch?.Run ? ["uploaded code"] : []),
    ...(job.Orch?.Run?.OwnsSecrets ? ["secrets"] : []),
    ...(job.Orch?.Endpoint ? ["endpoint tokens"] : []),
  ];
  const dialog = () => ({
    title: `Purge ${job.ID}?`,
    subject: subjectOf(job),
    effect: `This deletes the job with ${new Intl.ListFormat("en-GB").format(deleted)}, and stops ${footprint(health)}. It cannot be undone.`,
    typed: () => job.ID,
    async run() {
      await remove(pathOf(job), { ...checked(job), purge: "true" });
      go(href("jobs"));
      return `Purged ${job.ID}.`;
    },
  });
  return html`<${Action} label="Purge" danger denied=${lacks(job.Namespace, "submit-job", "purge-job")} dialog=${dialog} />`;
}

function Start({ job }) {
  const wanted = { ...job, Stop: false };
  const dialog = async () => ({
    title: `Start version ${job.Version} of ${job.ID}?`,
    subject: subjectOf(job),
    ...(await preview(wanted)),
    async run() {
      const source = await get("ui/source", { job: job.ID, ...scope(job) });
      const Submission = source.Generated ? undefined : source;
      await put("jobs", scope(job), {
        Job: wanted,
        Submission,
        EnforceIndex: true,
        JobModifyIndex: job.JobModifyIndex,
      });
      return `Started ${job.ID}.`;
    },
  });
  return html`<${Action} label="Start" primary denied=${lacks(job.Namespace, "submit-job", "register-job")} dialog=${dialog} />`;
}

/** Restart an allocation if it still runs the listed job version, and wait until its running tasks run again. */
async function restartAndWait(alloc, namespace) {
  const { TaskStates, Job, DesiredStatus, AllocModifyIndex } = await get(`allocation/${alloc.ID}`, { namespace });
  const changed = new Error(
    `${alloc.Name} changed after you loaded the job. It and the remaining allocations were not restarted.`,
  );
  if (Job.Version !== alloc.JobVersion || DesiredStatus !== "run") throw changed;
  const before = TaskStates ?? {};
  const tasks = Object.keys(before).filter((name) => before[name].State === "running");
  await put(`client/allocation/${alloc.ID}/restart`, { namespace, if_match: AllocModifyIndex }, {}).catch((error) => {
    throw isConflict(error) ? changed : error;
  });
  for (const deadline = Date.now() + RESTART_TIMEOUT_MS; Date.now() < deadline; await sleep(500)) {
    const { TaskStates: states, ClientStatus } = await get(`allocation/${alloc.ID}`, { namespace });
    if (tasks.every((name) => states[name].Restarts > before[name].Restarts && states[name].State === "running"))
      return;
    if (!["running", "pending"].includes(ClientStatus)) break;
  }
  throw new Error(`${alloc.Name} is not running after its restart. The remaining allocations were not restarted.`);
}

function Restart({ job }) {
  async function dialog() {
    const all = await get(pathOf(job, "allocations"), scope(job));
    const allocs = all.filter((alloc) => alloc.ClientStatus === "running" && alloc.DesiredStatus === "run");
    return {
      title: `Restart ${job.ID}?`,
      effect: `This restarts ${count(allocs.length, "running allocation")} in place, one at a time. Keep this tab open until it finishes.`,
      async run(_, progress) {
        for (const [at, alloc] of allocs.entries()) {
          progress(`Restarting ${number(at + 1)} of ${number(allocs.length)}…`);
          await restartAndWait(alloc, job.Namespace);
        }
        return `Restarted ${count(allocs.length, "allocation")}.`;
      },
    };
  }
  return html`<${Action} label="Restart" denied=${lacks(job.Namespace, "alloc-lifecycle")} dialog=${dialog} />`;
}

/** Each dialog has its own idempotency token, so that a retry after a lost response creates no second job. */
function Dispatch({ job }) {
  const { MetaRequired, MetaOptional, Payload } = job.ParameterizedJob;
  const keys = [...(MetaRequired ?? []), ...(MetaOptional ?? [])];
  const field = (key) => ({
    name: `meta.${key}`,
    label: key,
    value: job.Meta?.[key],
    required: MetaRequired?.includes(key),
  });
  const dialog = (token = crypto.getRandomValues(new Uint32Array(4)).join("-")) => ({
    title: `Dispatch ${job.ID}?`,
    subject: subjectOf(job),
    fields: [
      ...keys.map(field),
      ...(Payload === "forbidden"
        ? []
        : [{ name: "payload", label: "Payload", type: "textarea", rows: 4, required: Payload === "required" }]),
    ],
    effect: `This creates 1 child job with ${count(sum(job.TaskGroups.map((group) => group.Count)), "allocation")}.`,
    async run(values) {
      const Meta = Object.fromEntries(keys.map((key) => [key, values[`meta.${key}`]]).filter(([, value]) => value));
      const body = { Meta, Payload: toBase64(new TextEncoder().encode(values.payload ?? "")) };
      const { DispatchedJobID } = await put(
        pathOf(job, "dispatch"),
        { ...checked(job), idempotency_token: token },
        body,
      );
      go(jobHref(DispatchedJobID, job.Namespace));
      return `Dispatched ${DispatchedJobID}.`;
    },
  });
  return html`<${Action} label="Dispatch" primary denied=${lacks(job.Namespace, "dispatch-job")} dialog=${dialog} />`;
}

function Launch({ job }) {
  const dialog = () => ({
    title: `Launch ${job.ID} now?`,
    subject: subjectOf(job),
    effect: `This creates 1 child job with ${count(sum(job.TaskGroups.map((group) => group.Count)), "allocation")}, outside the schedule.`,
    async run() {
      await put(pathOf(job, "periodic/force"), checked(job));
      return `Launched ${job.ID}.`;
    },
  });
  return html`<${Action} label="Launch now" primary denied=${lacks(job.Namespace, "submit-job", "dispatch-job", "force-periodic-job")} dialog=${dialog} />`;
}

export function Scale({ job, group }) {
  const describe = (change) =>
    change < 0 ? `stops ${count(-change, "allocation")}` : `adds ${count(change, "allocation")}`;
  const dialog = () => ({
    title: `Scale group ${group.Name} of ${job.ID}?`,
    subject: subjectOf(job),
    fields: [
      {
        name: "count",
        label: "Count",
        type: "number",
        value: group.Count,
        required: true,
        min: group.Scaling?.Min ?? 0,
        max: group.Scaling?.Max,
      },
    ],
    effect: (values) =>
      `This ${describe(values.count - group.Count)}: from ${number(group.Count)} to ${number(Number(values.count))}.`,
    async run(values) {
      const body = { Count: Number(values.count), Target: { Group: group.Name }, Message: "Scaled in the web UI" };
      await put(pathOf(job, "scale"), checked(job), body);
      return `Scaled ${group.Name} to ${values.count}.`;
    },
  });
  return html`<${Action} label="Scale" denied=${lacks(job.Namespace, "scale-job", "submit-job")} dialog=${dialog} />`;
}

export function Revert({ job, version }) {
  const dialog = async () => ({
    title: `Revert ${job.ID} from version ${job.Version} to version ${version.Version}?`,
    subject: subjectOf(job),
    ...(await preview(version)),
    async run() {
      await put(pathOf(job, "revert"), checked(job), { JobID: job.ID, JobVersion: version.Version });
      go(jobHref(job.ID, job.Namespace));
      return `Reverted ${job.ID} to version ${version.Version}.`;
    },
  });
  return html`<${Action} label="Revert to v${version.Version}" denied=${lacks(job.Namespace, "submit-job", "revert-job")} dialog=${dialog} />`;
}

export function JobActions({ job, health }) {
  const isOver = job.Stop || (job.Status === "dead" && !isParent(job));
  return html`
    ${!job.ParentID && !health.IsRun && html`<a class="button" href=${jobHref(job.ID, job.Namespace, "definition", { isEditing: "true" })}>Edit</a>`}
    ${!job.Stop && isParent(job) && html`<${job.ParameterizedJob && !job.Dispatched ? Dispatch : Launch} job=${job} />`}
    ${job.Stop && html`<${Start} job=${job} />`}
    ${!isOver && health.Nodes > 0 && !job.Orch?.Gang && html`<${Restart} job=${job} />`}
    <${isOver ? Purge : Stop} job=${job} health=${health} />`;
}
