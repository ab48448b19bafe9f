// What the page of a run leads with: its command line, its usage, its time, the end of its log, and its files.
import { Code, Facts, Load, Table } from "../components/basic.js";
import { DownloadButton, labelOf } from "../components/download.js";
import { useApi } from "../lib/api.js";
import {
  ago,
  bytes,
  count,
  duration,
  encode,
  jobHref,
  mib,
  number,
  shellArgument,
  shellWord,
  shortCommit,
} from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { href } from "../lib/state.js";
import { callingKindOf } from "./job-work.js";
import { runTime } from "./jobs.js";

const POLL_MS = 3000;
const FINISHED_POLL_MS = 20000;
const FIRST_FILES = 10;

/** The server's summary of a run. The parameter `status` only makes the page read the summary again at the run's end. */
export function useRun(job, health) {
  const params = { job: job.ID, namespace: job.Namespace, status: job.Status };
  const every = job.Status === "dead" ? FINISHED_POLL_MS : POLL_MS;
  return useApi(health.IsRun && !job.Orch?.Endpoint && "runs/summary", params, { every, keep: true });
}

/** Until when the run's files, results and logs stay. */
function expiryOf(job, { Time, IsKept } = {}) {
  if (IsKept) return "Never (kept)";
  if (!Time) return null;
  const namespace = job.Namespace === "default" ? "" : `-namespace ${job.Namespace} `;
  return html`At the earliest ${ago(Time)}. To keep it: <code>orch job keep ${namespace}${shellArgument(job.ID)}</code>`;
}

export function RunHead({ job, health, run }) {
  const params = { job: job.ID, namespace: job.Namespace, status: job.Status };
  const expiry = useApi("history/expiry", params, { every: FINISHED_POLL_MS, keep: true }).data ?? {};
  const command = health.Command || run.data?.Command;
  const changes = health.Commit.endsWith("-dirty") && " with uncommitted changes";
  return html`
    ${command && html`<pre class="code wrap command" tabindex="0" role="group" aria-label="Command line">${command}</pre>`}
    <${Facts} facts=${{
      Name: job.Name !== job.ID && job.Name,
      Commit:
        health.Commit &&
        html`<code title=${health.Commit}>${shortCommit(health.Commit).replace("-dirty", "")}</code>${changes}`,
      Owner: health.Owner,
      Started: ago(health.StartTime),
      Duration: runTime(health),
      "Result expires": expiryOf(job, expiry),
      Evicted: expiry.Eviction && html`${ago(expiry.Eviction.Time)}: ${expiry.Eviction.Reason}`,
    }} />`;
}

/** Use against `total`: the present figure in full colour, and the peak behind that. */
function UsageTile({ title, now, peak, total, unit, of, isExceeded, children }) {
  const share = (value) => `${Math.min(100, (100 * value) / total)}%`;
  let figure = "Not measured";
  if (now !== undefined) figure = unit(now);
  else if (isExceeded) figure = html`<span class="bad">Ran out</span>`;
  else if (peak !== undefined) figure = `${unit(peak)} at peak`;
  const filled = now ?? (isExceeded ? total : (peak ?? 0));
  return html`<section class="card"><h2>${title}</h2>
    <p class="figure">${figure}</p>
    <div class="bar">
      <span class=${isExceeded && now === undefined ? "bad" : "start"} style=${{ width: share(filled) }} />
      ${peak > filled && html`<span class="start peak" style=${{ width: share(peak - filled) }} />`}
    </div>
    <p class="muted">of ${of}${now !== undefined && peak !== undefined && `, peak ${unit(peak)}`}</p>
    ${children}
  </section>`;
}

function UsageTiles({ resources }) {
  const { Now: now, Peak: peak, MemoryMB: memory, Gpus: gpus } = resources;
  const scope =
    resources.AllocCount > 1 && html`<p class="muted">Highest of ${count(resources.AllocCount, "allocation")}</p>`;
  const gpuScope = html`${scope}${resources.IsGpuShared && html`<p class="muted">Whole card, with its other tasks</p>`}`;
  const percent = (value) => `${number(value)}%`;
  return html`
    <${UsageTile} title="Memory" now=${now.MemoryMB} peak=${peak.MemoryMB} total=${memory} unit=${mib} of="${mib(memory)} reserved" isExceeded=${resources.IsOutOfMemory}>${scope}<//>
    ${gpus > 0 && html`<${UsageTile} title="GPU utilization" now=${now.GpuPercent} peak=${peak.GpuPercent} total=${100} unit=${percent} of="${count(gpus, "GPU")} reserved">${gpuScope}<//>`}
    ${peak.GpuInstalledMB > 0 && html`<${UsageTile} title="GPU memory" now=${now.GpuMemoryMB} peak=${peak.GpuMemoryMB} total=${peak.GpuInstalledMB} unit=${mib} of=${mib(peak.GpuInstalledMB)}>${gpuScope}<//>`}`;
}

const CheckpointTile = ({ checkpoint }) => html`<section class="card"><h2>Checkpoint</h2>
  <p class="figure">${ago(checkpoint.Time)}</p>
  <p class="muted">${bytes(checkpoint.Size)} in ${count(checkpoint.FileCount, "file")}</p>
</section>`;

const PHASES = [
  ["Queued", "done", "Waiting for resources, a dependency or the delay before a restart"],
  ["Restoring", "start", "Fetching the code and any checkpoint, until all ranks have started", "Starting"],
  ["Running", "ok", "Work that has been kept"],
  ["Lost", "bad", "Work since the last checkpoint that a later attempt had to repeat"],
];

/** Where the time since the submission has gone. */
function TimeCard({ times }) {
  const total = PHASES.reduce((sum, [name]) => sum + times[name], 0) || 1;
  return html`<section class="card run-times">
    <div class="head"><h2>Time</h2>${times.Attempts > 1 && html`<span class="muted">${count(times.Attempts, "attempt")}</span>`}</div>
    <div class="bar">${PHASES.map(([name, tone]) => times[name] > 0 && html`<span class=${tone} style=${{ width: `${(100 * times[name]) / total}%` }} />`)}</div>
    <dl class="facts legend">${PHASES.map(([name, tone, meaning, label = name]) => html`<div title=${meaning}><dt><i class="swatch ${tone}" />${label}</dt><dd>${duration(times[name] / 1e9)}</dd></div>`)}</dl>
  </section>`;
}

function LogEnd({ job, log }) {
  const streams = Object.entries({ stdout: log.Stdout, stderr: log.Stderr }).filter(([, lines]) => lines);
  const type = log.Exception || !log.Stdout ? "stderr" : "";
  const isOneOfMany = job.TaskGroups[0].Count > 1;
  const whole = job.Orch?.Gang
    ? jobHref(job.ID, job.Namespace, "log")
    : href(`allocations/${log.AllocID}/${encode(log.Task)}/logs`, { type });
  if (!streams.length && callingKindOf(job)) return null;
  return html`<section class="card">
    <div class="head"><h2>End of the log${isOneOfMany && ` of ${log.AllocName}`}</h2><a href=${whole}>Whole log</a></div>
    ${streams.map(([name, lines]) => html`<p class="stream">${name}</p><${Code} label="End of ${name}">${lines.join("\n")}<//>`)}
    ${!streams.length && html`<p class="muted">The run has written nothing.</p>`}
  </section>`;
}

function Outputs({ job, outputs }) {
  const [showsAll, setShowsAll] = useState(false);
  const files = showsAll ? outputs.Files : outputs.Files.slice(0, FIRST_FILES);
  const namespace = job.Namespace === "default" ? "" : `-namespace ${job.Namespace} `;
  return html`<section class="card">
    <div class="head"><h2>Outputs</h2><span class="muted">${outputs.IsReading && "at least "}${count(outputs.FileCount, "file")}, ${bytes(outputs.Size)}, stored ${ago(outputs.Time)}${!outputs.IsFinal && ", not final"}</span></div>
    <${Table} label="Outputs" kind="outputs" rows=${files} rowKey=${labelOf} columns=${{
      File: labelOf,
      Size: (file) => html`<span class="nowrap">${file.IsLink ? "" : bytes(file.Size)}</span>`,
      Action: (file) => html`<${DownloadButton} tree=${{ job: job.ID, namespace: job.Namespace }} file=${file} />`,
    }} />
    ${files.length < outputs.FileCount && html`<p class="muted">The first ${count(files.length, "file")} of ${number(outputs.FileCount)} are shown.</p>`}
    <p class="wrap">${files.length < outputs.Files.length && html`<button onClick=${() => setShowsAll(true)}>Show ${number(outputs.Files.length)} files</button> `}To download all: <code>orch job outputs ${namespace}${shellArgument(job.ID)}</code></p>
  </section>`;
}

const ORIGINS = {
  declared: "Declared",
  running: "While running",
  exit: "Clean exit",
  failure: "After a failure",
};

function Generations({ job }) {
  const params = { job: job.ID, namespace: job.Namespace, status: job.Status };
  const listing = useApi("run-data/generations", params, { every: FINISHED_POLL_MS, keep: true });
  const namespace = job.Namespace === "default" ? "" : `-namespace ${job.Namespace} `;
  const table = (rows) =>
    html`<${Table} label="Generations" kind="generations" rows=${rows} rowKey=${(row) => row.ID} columns=${{
      Generation: (row) => html`<span class="nowrap"><code>${row.ID}</code>${row.IsDefault && " (default)"}</span>`,
      Stored: (row) => html`<span class="nowrap">${ago(row.Time)}</span>`,
      Origin: (row) => html`<span class="nowrap">${ORIGINS[row.Origin]}</span>`,
      Size: (row) => html`<span class="nowrap">${bytes(row.Size)}</span>`,
      Suspect: (row) => row.Suspicion ?? "no",
    }} />`;
  return html`<section class="card">
    <div class="head"><h2>Generations</h2></div>
    <${Load} from=${listing}>${table}<//>
    <p class="wrap">To resume from a generation: <code>orch run ${namespace}-resume ${shellWord(job.ID)} -generation ID …</code></p>
    <p class="wrap">To download its checkpoint: <code>orch job outputs ${namespace}-checkpoint -generation ID ${shellArgument(job.ID)}</code></p>
  </section>`;
}

export function RunDetails({ job, run }) {
  return html`<${Load} from=${run}>${({ Resources, Checkpoint, Log, Outputs: outputs, Notes, Times }) => html`
    <div class="cards run-tiles">
      ${Resources && html`<${UsageTiles} resources=${Resources} />`}
      ${Checkpoint && html`<${CheckpointTile} checkpoint=${Checkpoint} />`}
    </div>
    ${Times && html`<${TimeCard} times=${Times} />`}
    ${Notes && html`<p class="callout">${Notes.join("\n")}</p>`}
    ${Log && html`<${LogEnd} job=${job} log=${Log} />`}
    ${outputs && html`<${Outputs} job=${job} outputs=${outputs} />`}
    ${Checkpoint && html`<${Generations} job=${job} />`}`}
  <//>`;
}
