// The paged list of allocations.
import { lacks, useApi } from "../lib/api.js";
import { ago, allocLink, encode, jobLink, mib, nodeLink } from "../lib/format.js";
import { html } from "../lib/html.js";
import { rounded } from "../lib/messages.js";
import { href } from "../lib/state.js";
import { Load, Pager, Search, StatusFilter, Table, chip, isFiltered, listParams, toneOf } from "./basic.js";

/** The log of the task that explains the allocation's status. */
export function logLink(alloc) {
  const type = toneOf(alloc.Status) === "bad" ? "stderr" : "";
  const path = `allocations/${alloc.ID}${alloc.Task && `/${encode(alloc.Task)}/logs`}`;
  return html`<a href=${href(path, { type })}>Logs</a>`;
}

/** The allocations of a `job`, of a `node`, or all of them. */
export function AllocationList({ namespace, job, node }) {
  const denied = lacks(namespace, "read-job");
  const list = useApi(!denied && "ui/allocations", { namespace, job, node, ...listParams() }, { keep: true });
  const columns = {
    ID: (row) => allocLink(row.ID),
    Job: !job && ((row) => jobLink(row.JobID, row.Namespace)),
    Name: (row) => row.Name.slice(row.JobID.length + 1),
    Version: (row) => html`v${row.JobVersion} ${row.Canary && chip("canary")}`,
    Status: (row) => chip(row.Status),
    Node: !node && ((row) => nodeLink(row.NodeID, row.NodeName)),
    Memory: (row) => html`<span class="nowrap">${mib(row.MemoryMB)}</span>`,
    "Last event": (row) => html`<span class="cause">${rounded(row.Cause)}</span>`,
    Modified: (row) => ago(row.ModifyTime),
    Output: logLink,
  };
  const sorts = { Name: "name", Status: "status", Node: "node", Modified: "modified" };
  return html`
    <div class="toolbar"><${Search} label="Search allocations" /><${StatusFilter} statuses=${list.data?.Statuses} /></div>
    <${Load} from=${list} denied=${denied}>${(page) => html`
      <${Table} label="Allocations" columns=${columns} sorts=${sorts} rows=${page.Items} empty=${isFiltered() ? "No allocation matches." : "No allocations."} />
      <${Pager} page=${page} />`}
    <//>`;
}
