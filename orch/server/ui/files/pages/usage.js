// Quotas, and the resources that each namespace uses.
import { Header, Load, Meter, Select, Table, chip } from "../components/basic.js";
import { lacks, useApi } from "../lib/api.js";
import { count, fraction, jobHref, mhz, mib, now, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, param, setParams } from "../lib/state.js";

const PERIODS = { 1: "today", 7: "last 7 days", 30: "last 30 days", 90: "last 90 days" };
/** By field: the label, the unit, and the name in the scheduler's messages. */
const DIMENSIONS = {
  CPU: ["CPU", mhz, "cpu"],
  Cores: ["Cores", number, "cores"],
  MemoryMB: ["Memory", mib, "memory"],
  MemoryMaxMB: ["Memory limit", mib, "memory_max"],
  DiskMB: ["Disk", mib, "disk"],
};
const MEASURES = { GPUHours: "GPU hours", CPUHours: "CPU hours", MemoryGiBHours: "GiB hours" };
const SERIES = ["start", "other", "ok", "warn"];
const DAY_MS = 86400000;
const MAX_BLOCKED = 5;

/** A row for each limited resource of each quota in this region. A limit of 0 is unlimited, and a negative one allows none. */
function limitRows(quotas, usages) {
  return quotas.flatMap((quota) => {
    const usage = usages.find((one) => one.Name === quota.Name);
    const rows = (quota.Limits ?? [])
      .filter((limit) => usage?.Used?.[limit.Hash])
      .flatMap(({ Hash, Borrow, RegionLimit: limit }) => {
        const used = usage.Used[Hash].RegionLimit;
        const amount = (device) => device?.ExactCount ?? device?.Count ?? 0;
        return [
          ...Object.entries(DIMENSIONS)
            .map(([key, [name, unit, term]]) => ({ name, unit, term, limit: limit[key], used: used[key] ?? 0 }))
            .filter((row) => row.limit),
          ...(limit.Devices ?? []).map((device) => ({
            name: device.Name,
            term: `device ${device.Name}`,
            unit: fraction,
            limit: amount(device),
            used: amount(used.Devices?.find((one) => one.Name === device.Name)),
          })),
        ].map((row) => ({ ...row, Borrow }));
      });
    return (rows.length ? rows : [{}]).map((row) => ({
      ...row,
      quota: quota.Name,
      namespaces: usage?.Namespaces ?? [],
    }));
  });
}

/** The queued jobs that the row's limit keeps waiting. */
const blockedBy = (row, queue) =>
  queue.filter((job) => row.namespaces.includes(job.Namespace) && job.QuotaDimensions?.includes(row.term));

function standing({ name, limit, used, Borrow }, blocked) {
  if (!name) return "";
  if (blocked.length)
    return html`${chip("blocked", `blocks ${count(blocked.length, "job")}`)}
    ${blocked.slice(0, MAX_BLOCKED).map((one) => html`<div><a class="name" href=${jobHref(one.JobID, one.Namespace, "", { view: "explain" })}>${one.JobID}</a></div>`)}`;
  if (used > Math.max(limit, 0)) return chip(Borrow ? "borrowing" : "over limit");
  return used >= limit ? chip("at limit") : chip("healthy", "within limit");
}

function Quotas() {
  const [quotas, usages] = [useApi("quotas"), useApi("quota-usages")];
  const queue = useApi(!lacks("*", "read-job") && "queue", { namespace: "*", filter: 'Reason == "quota"' }).data ?? [];
  return html`<${Load} from=${quotas.data ? usages : quotas}>${() => html`
    <${Table} label="Quotas" rows=${limitRows(quotas.data, usages.data)} empty="There are no quotas. Create one with orch quota apply." columns=${{
      Quota: (row) => row.quota,
      Namespaces: (row) => row.namespaces.join(", "),
      Resource: (row) => row.name ?? "no limit in this region",
      "In use": (row) =>
        row.name &&
        (row.limit > 0
          ? html`<${Meter} value=${row.used} total=${row.limit} unit=${row.unit} />`
          : `${row.unit(row.used)}, none allowed`),
      Status: (row) => standing(row, blockedBy(row, queue)),
    }} />`}
  <//>`;
}

/** A stacked bar for each day. The namespaces after the largest few share a colour. */
function Days({ accounts, dates, measure }) {
  const sorted = accounts.filter((one) => one[measure] > 0).toSorted((a, b) => b[measure] - a[measure]);
  if (!sorted.length) return html`<p class="empty">No ${MEASURES[measure]} in this period.</p>`;
  const series = SERIES.slice(0, sorted.length).map((tone, at) => ({
    tone,
    name: sorted[at].Namespace,
    days: sorted[at].Days,
  }));
  if (sorted.length > SERIES.length)
    series.push({ tone: "done", name: "all others", days: sorted.slice(SERIES.length).flatMap((one) => one.Days) });
  const values = dates.map((date) =>
    series.map(({ days }) => sum(days.filter((day) => day.Date === date).map((day) => day[measure]))),
  );
  const most = Math.max(...values.map(sum));
  const hours = (value) => (value < 0.01 ? "under 0.01" : number(value, value < 10 ? 2 : 0));
  const describe = (date, parts) =>
    [date, ...series.flatMap(({ name }, at) => (parts[at] ? [`${name}: ${hours(parts[at])}`] : []))].join("\n");
  return html`<figure class="card">
    <figcaption><b>${MEASURES[measure]} per day</b> highest: ${hours(most)}</figcaption>
    <div class="days" role="img" aria-label="${MEASURES[measure]} per day; the table below has the totals">
      ${values.map(
        (parts, day) => html`<div title=${describe(dates[day], parts)}>
        ${parts.map((value, at) => value > 0 && html`<span class=${series[at].tone} style=${{ height: `${(100 * value) / most}%` }} />`)}
      </div>`,
      )}
    </div>
    <div class="head muted"><span>${dates[0]}</span><span>${dates.length > 1 && dates.at(-1)}</span></div>
    <ul class="legend">${series.map(({ tone, name }) => html`<li><i class="swatch ${tone}" />${name}</li>`)}</ul>
  </figure>`;
}

export function Usage() {
  const days = param("days") in PERIODS ? param("days") : "30";
  const dates = Array.from({ length: days }, (_, at) =>
    new Date(now() - (days - 1 - at) * DAY_MS).toISOString().slice(0, 10),
  );
  const usage = useApi("usage", { namespace: "*", since: dates[0] }, { keep: true });
  const hasGpus = usage.data?.Namespaces?.some((one) => one.GPUHours > 0);
  const measure = Object.hasOwn(MEASURES, param("measure")) ? param("measure") : hasGpus ? "GPUHours" : "CPUHours";
  return html`
    <${Header} title="Usage" />
    <h2>Quotas</h2>
    <${Quotas} />
    <h2>Reservations by namespace</h2>
    <div class="toolbar">
      <${Select} label="Period (UTC)" value=${days} options=${PERIODS} onChange=${(value) => setParams({ days: value })} />
      <${Select} label="Chart" value=${measure} options=${MEASURES} onChange=${(value) => setParams({ measure: value })} />
    </div>
    <${Load} from=${usage}>${({ Namespaces }) => html`
      <${Days} accounts=${Namespaces ?? []} dates=${dates} measure=${measure} />
      <${Table} label="Usage" rows=${(Namespaces ?? []).toSorted((a, b) => b.GPUHours - a.GPUHours)} empty="Nothing has run in this period." columns=${{
        Namespace: (row) => html`<a href=${href("jobs", { namespace: row.Namespace })}>${row.Namespace}</a>`,
        Quota: (row) => row.Quota || "none",
        "Fair-share weight": (row) => fraction(row.FairShareWeight),
        "GPUs now": (row) => fraction(row.Current.GPUs),
        "CPUs now": (row) => fraction(row.Current.CPUs),
        "Memory now": (row) => mib(row.Current.MemoryMB),
        "GPU hours": (row) => fraction(row.GPUHours),
        "CPU hours": (row) => fraction(row.CPUHours),
        "GiB hours": (row) => fraction(row.MemoryGiBHours),
      }} />`}
    <//>`;
}
