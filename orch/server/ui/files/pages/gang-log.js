// One log across the ranks of a gang.
import { Denied, Load, Select, optionsOf, toneOf } from "../components/basic.js";
import { LogView, MAX_LINES, REDRAW_MS, TAIL_BYTES, lineSplitter, parseLine } from "../components/logs.js";
import { apiUrl, lacks, send, sleep, useApi } from "../lib/api.js";
import { fromBase64 } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/html.js";
import { param, setParams } from "../lib/state.js";

const RANKS_AT_ONCE = 32;
const PARALLEL_READS = 3;

/** Finished members are read once, from their node or from history. Live members share one stream. */
async function read({ members, namespace, type, signal, show }) {
  const tail = Math.floor(TAIL_BYTES / members.length);
  const share = Math.floor(MAX_LINES / members.length);
  const outputs = new Map(
    members.map((one) => [one.ID, { rank: one.Rank, decoder: new TextDecoder(), split: lineSplitter(), partial: "" }]),
  );
  let [lines, timer, isTail] = [[], 0, false];
  function draw() {
    timer = 0;
    const partials = [...outputs.values()].filter((one) => one.partial).map((one) => parseLine(one.partial, one.rank));
    show({ lines: [...lines, ...partials], isOpen: true, isTail });
  }
  function add(id, bytes, note = "") {
    const output = outputs.get(id);
    const [complete, partial] = output.split(output.decoder.decode(bytes, { stream: true }) + note);
    const kept = complete.slice(output.hasLines ? -MAX_LINES : -share); // no rank's earlier lines push out another's
    const size = (output.size ?? 0) + (bytes?.byteLength ?? 0);
    isTail ||= kept.length < complete.length || size >= tail;
    Object.assign(output, { partial, size, hasLines: true });
    lines = [...lines, ...kept.map((line) => parseLine(line, output.rank))].slice(-MAX_LINES);
    if (!timer) timer = setTimeout(draw, REDRAW_MS);
  }
  const fail = (id, message) => add(id, undefined, `${outputs.get(id).partial && "\n"}[orch: ${message}]\n`);

  const [finished, live] = [members.filter((one) => !one.IsLive), members.filter((one) => one.IsLive)];
  for (let at = 0; at < finished.length; at += PARALLEL_READS) {
    const batch = finished.slice(at, at + PARALLEL_READS);
    const urlOf = (one) =>
      apiUrl(`client/fs/logs/${one.ID}`, { task: one.LogTask, type, plain: "true", origin: "end", offset: tail });
    const results = await Promise.allSettled(
      batch.map(async (one) => (await send("GET", urlOf(one), { signal })).arrayBuffer()),
    );
    results.forEach(({ value, reason }, place) => {
      if (value) add(batch[place].ID, value);
      else fail(batch[place].ID, reason.message);
    });
  }
  if (!timer) timer = setTimeout(draw, REDRAW_MS);
  if (!live.length) return true;
  const url = apiUrl("ui/gang-log", { namespace, type, tail, allocs: live.map((one) => one.ID).join(",") });
  const reader = (await send("GET", url, { signal })).body.pipeThrough(new TextDecoderStream()).getReader();
  for (let chunk, rest = ""; !(chunk = await reader.read()).done; ) {
    const parts = (rest + chunk.value).split("\n");
    rest = parts.pop();
    for (const one of parts.filter(Boolean).map((part) => JSON.parse(part)))
      one.Error ? fail(one.ID, one.Error) : add(one.ID, fromBase64(one.Data));
  }
  return false;
}

function Merged({ members, namespace, type, children }) {
  const [log, setLog] = useState({ lines: [] });
  useEffect(() => {
    const stop = new AbortController();
    const show = (change) => stop.signal.aborted || setLog(change);
    const failed = (error) =>
      show((old) => ({ ...old, error: error.status ? error.message : "The connection was lost. Reconnecting." }));
    (async () => {
      while (
        !stop.signal.aborted &&
        !(await read({ members, namespace, type, signal: stop.signal, show }).catch(failed))
      )
        await sleep(2000);
    })();
    return () => stop.abort();
  }, [type, members.map((one) => `${one.ID} ${one.IsLive}`).join()]);
  return html`<${LogView} log=${log} label="${type} of the gang" empty="No rank has written to ${type}.">${children}<//>`;
}

function AttemptSelect({ gang: { Attempts, Index } }) {
  const hasVersions = new Set(Attempts.map((one) => one.Version)).size > 1;
  const label = (one, at) => `${one.Number}${hasVersions ? ` of v${one.Version}` : ""}${at ? "" : " (latest)"}`;
  const options = Object.fromEntries(Attempts.map((one, at) => [at ? one.Index : "", label(one, at)]));
  const value = Index === Attempts[0].Index ? "" : String(Index);
  return html`<${Select} label="Attempt" value=${value} options=${options} onChange=${(attempt) => setParams({ attempt })} />`;
}

function AttemptLog({ job, gang, initial }) {
  const all = gang?.Members ?? [];
  const pages = Array.from({ length: Math.ceil(all.length / RANKS_AT_ONCE) }, (_, at) =>
    all.slice(at * RANKS_AT_ONCE, (at + 1) * RANKS_AT_ONCE),
  );
  const choices = new Map([
    ...pages.map((page) => [`${page[0].Rank} to ${page.at(-1).Rank}`, page]),
    ...all.map((one) => [`rank ${one.Rank}`, [one]]),
  ]);
  const [ranks, type] = [
    choices.has(param("ranks")) ? param("ranks") : [...choices.keys()][0],
    param("type") || initial,
  ];
  const members = (choices.get(ranks) ?? []).filter((one) => one.LogTask);
  const menus = html`
    ${gang?.Attempts.length > 1 && html`<${AttemptSelect} gang=${gang} />`}
    <${Select} label="Ranks" value=${ranks} options=${optionsOf([...choices.keys()])} onChange=${(value) => setParams({ ranks: value })} />
    <${Select} label="Stream" value=${type} options=${optionsOf(["stdout", "stderr"])} onChange=${(value) => setParams({ type: value })} />`;
  if (!members.length)
    return html`${all.length > 0 && html`<div class="toolbar">${menus}</div>`}<p class="empty">No rank has started, so there is no log.</p>`;
  return html`<${Merged} members=${members} namespace=${job.Namespace} type=${type}>${menus}<//>
    <p class="muted">Attempt ${gang.Attempt}. ${members.some((one) => one.IsLive) ? "Earlier lines are grouped by rank, and new lines appear as they arrive." : "Lines are grouped by rank."}</p>`;
}

export function GangLog({ job, health }) {
  const [initial] = useState(toneOf(health.Status) === "bad" ? "stderr" : "stdout");
  const denied = lacks(job.Namespace, "read-logs", "read-fs");
  const earlier = useApi(!denied && param("attempt") && "ui/job", {
    job: job.ID,
    namespace: job.Namespace,
    attempt: param("attempt"),
  });
  if (denied) return html`<${Denied} reason=${denied} />`;
  const log = ({ Gang: gang }) => html`<${AttemptLog} key=${gang?.Index} job=${job} gang=${gang} initial=${initial} />`;
  return param("attempt") ? html`<${Load} from=${earlier}>${log}<//>` : log(health);
}
