// Why jobs wait: the queue, and for one job its place in the queue, the holders of its GPUs and its placement.
import { Facts, Header, Load, NamespaceSelect, Table, chip, toneOf } from "../components/basic.js";
import { Assumptions, expectedStart, useForecast } from "../components/forecast.js";
import { Placement } from "../components/placement.js";
import { lacks, listedNamespace, useApi } from "../lib/api.js";
import { ago, count, fraction, jobHref, jobLink, mhzAsCores, mib, nodeLink, number } from "../lib/format.js";
import { html } from "../lib/html.js";
import { rounded } from "../lib/messages.js";
import { href, param, setParams } from "../lib/state.js";
import { Pipeline } from "./job-pipeline.js";
import { RayHolders, useRayHolders } from "./ray.js";

const PAGE_SIZE = 50;

const statusOf = (entry) => chip(entry.Reason === "infeasible" ? "cannot fit" : "queued");

function reasonOf({ Reason, Message }) {
  const isNamed = ["infeasible", "resources", "reserved"].includes(Reason) || Message.startsWith(Reason);
  return `${isNamed ? "" : `${Reason}: `}${rounded(Message)}`;
}

function demand(entry) {
  const cpu = entry.Cores ? count(entry.Cores, "core") : mhzAsCores(entry.CPU);
  const all = [cpu, mib(entry.MemoryMB), ...(entry.GPUs ? [count(entry.GPUs, "GPU")] : [])]
    .map((part) => part.replace(" ", "\u00a0"))
    .join(", ");
  return `${count(entry.Allocations, "allocation")}${entry.Gang ? " as a gang" : ""}: ${all}`;
}

export function Queue() {
  const denied = lacks(listedNamespace(), "read-job");
  const list = useApi(!denied && "queue", {
    namespace: listedNamespace(),
    per_page: PAGE_SIZE + 1,
    next_token: param("next_token"),
  });
  const forecast = useForecast(list.data);
  return html`
    <${Header} title="Queue"><${NamespaceSelect} /><//>
    <${Load} from=${list} denied=${denied}>${(rows) => html`
      <${Table} label="Queue" kind="queue" rows=${rows.slice(0, PAGE_SIZE)} rowKey=${(row) => `${row.JobID}@${row.Namespace}`} empty="No job is waiting." columns=${{
        Position: (row) => number(row.Position),
        Job: (row) =>
          html`<a class="name" href=${jobHref(row.JobID, row.Namespace, "", { view: "explain" })}>${row.JobID}</a>`,
        Status: statusOf,
        "Expected start": (row) => expectedStart(row, forecast),
        Namespace: (row) => row.Namespace,
        Priority: (row) => row.Priority,
        Needs: demand,
        Reason: (row) => html`<span class="cause">${reasonOf(row)}</span>`,
        Since: (row) => ago(row.WaitingSince),
      }} />
      ${rows.length > 0 && html`<${Assumptions} forecast=${forecast} />`}
      <div class="toolbar pager">
        ${param("next_token") && html`<button onClick=${() => setParams({ next_token: "" })}>First page</button>`}
        ${rows.length > PAGE_SIZE && html`<button onClick=${() => setParams({ next_token: rows[PAGE_SIZE].Position })}>Next</button>`}
      </div>`}
    <//>`;
}

const RAY_NODES = 5;

const RayOnNode = ({ row }) =>
  html`<${RayHolders} holders=${useRayHolders(row.NodeID)} />${row.NodeID && html`<div>on ${nodeLink(row.NodeID, row.NodeName)}</div>`}`;

function Holders({ holders: { Jobs, Other, Hidden, Ray } }) {
  const moreRay = Ray.slice(RAY_NODES).reduce((total, row) => total + row.GPUs, 0);
  const rows = [
    ...Jobs.map((row) => ({
      ...row,
      ID: `${row.JobID}@${row.Namespace}`,
      holder: jobLink(row.JobID, row.Namespace),
      until: ago(row.Deadline) || "none",
    })),
    ...Ray.slice(0, RAY_NODES).map((row) => ({
      ID: `ray ${row.NodeID}`,
      GPUs: row.GPUs,
      holder: html`<${RayOnNode} row=${row} />`,
    })),
    { ID: "ray", GPUs: moreRay, holder: "Ray on other nodes" },
    { ID: "other", GPUs: Other, holder: "Other jobs" },
    { ID: "hidden", GPUs: Hidden, holder: "Jobs that this token may not read" },
  ].filter((row) => row.GPUs > 0);
  return (
    rows.length > 0 &&
    html`<h2>Who holds the GPUs</h2>
    <${Table} label="Holders" rows=${rows} columns=${{
      Holder: (row) => row.holder,
      Namespace: (row) => row.Namespace,
      GPUs: (row) => fraction(row.GPUs),
      "Time limit": (row) => row.until,
    }} />`
  );
}

export function Waiting({ job, health, record }) {
  const scope = { job: job.ID, namespace: job.Namespace };
  const entry = useApi("queue", scope).data?.[0];
  const forecast = useForecast(entry && [entry]);
  const lacksDevices = Object.values(health.FailedTGAllocs ?? {}).some((metric) =>
    Object.keys(metric.DimensionExhausted ?? {}).some((what) => what.startsWith("devices")),
  );
  const holders = useApi(lacksDevices && health.GPUs > 0 && "ui/job", { ...scope, holders: "true" }).data;
  const isUnplaced = Boolean(health.FailedTGAllocs);
  const explained = useApi(
    isUnplaced && `evaluation/${health.EvalID}/explain`,
    { namespace: job.Namespace },
    { every: 10000, keep: true },
  );
  return html`
    ${
      entry &&
      html`<section class="card">
      <h2>Position ${number(entry.Position)} in the <a href=${href("queue")}>queue</a></h2>
      <p>${reasonOf(entry)}</p>
      <${Facts} facts=${{
        Needs: demand(entry),
        Priority: entry.Priority,
        Queued: ago(entry.WaitingSince),
        Reservation: entry.ReservedNodes > 0 && count(entry.ReservedNodes, "node"),
        "Expected start": expectedStart(entry, forecast),
      }} />
    </section>`
    }
    ${!entry && health.Held && html`<p class="callout ${toneOf(health.Status)}">${health.Held}</p>`}
    ${!entry && !health.Held && !isUnplaced && html`<p class="empty">${health.Status === "queued" ? "The job waits for a scheduler." : "No allocation of this job is waiting."}</p>`}
    ${
      !holders &&
      record.Holders?.length > 0 &&
      html`<h2>Who holds what it needs</h2>
      <p>${rounded(record.Cause)}</p>
      <ul>${record.Holders.map((holder) => html`<li>${jobLink(holder.ID, holder.Namespace)} in ${holder.Namespace}</li>`)}</ul>`
    }
    ${holders && html`<${Holders} holders=${holders} />`}
    ${health.Held && html`<${Pipeline} job=${job} />`}
    ${
      isUnplaced &&
      html`<h2>Placement</h2>
      <${Placement} failed=${health.FailedTGAllocs} explanations=${explained.data?.Groups} listsHolders=${Boolean(holders)} />
      <${Load} from=${explained}>${() => null}<//>`
    }`;
}
