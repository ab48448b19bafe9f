// The live log of a task.
import { apiUrl, send, sleep } from "../lib/api.js";
import { download, number } from "../lib/format.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { notify } from "../lib/state.js";

export const TAIL_BYTES = 256 * 1024;
export const MAX_LINES = 3000;
const MAX_LINE_LENGTH = 10000;
const CUT = "[cut: download the log for the whole line]";
export const REDRAW_MS = 200;
// biome-ignore lint/suspicious/noControlCharactersInRegex: terminal escape sequences start with ESC
const ESCAPE = /\x1b\[([0-9;?]*)([A-Za-z])/g;
const COLOURS = { 31: "bad", 32: "ok", 33: "warn", 34: "start", 35: "other", 36: "start" };
const RANK_COLOURS = ["start", "other", "ok", "muted"];
let lineCount = 0;

/** A line's plain text, and its element with ANSI colours. A carriage return restarts the line, as in a progress bar. */
export function parseLine(raw, rank) {
  const whole = raw.replace(/\r+$/, "").split("\r").at(-1);
  const line = whole.length > MAX_LINE_LENGTH ? `${whole.slice(0, MAX_LINE_LENGTH)} ${CUT}` : whole;
  const pieces = line.split(ESCAPE);
  const lacksRank = rank !== undefined && !line.startsWith("[rank "); // a run prefixes its lines itself
  const spans = [lacksRank && html`<b class=${RANK_COLOURS[rank % RANK_COLOURS.length]}>[${rank}] </b>`, pieces[0]];
  for (let at = 1, colour = ""; at < pieces.length; at += 3) {
    const codes = pieces[at + 1] === "m" ? pieces[at].split(";").map(Number) : [];
    for (const code of codes.includes(38) || codes.includes(48) ? [0] : codes) {
      colour = code === 0 || code === 39 ? "" : (COLOURS[code] ?? COLOURS[code - 60] ?? colour);
    }
    spans.push(html`<span class=${colour}>${pieces[at + 2]}</span>`);
  }
  return { text: whole.replace(ESCAPE, "").toLowerCase(), element: html`<div key=${lineCount++}>${spans}</div>` };
}

/** A function that takes the next text of a stream, and returns the lines that it completes and the unfinished line. */
export function lineSplitter() {
  let partial = "";
  return (text) => {
    const parts = (partial + text).split("\n");
    partial = parts.pop();
    // The end stays, because a progress bar redraws one line for ever.
    if (partial.length > MAX_LINE_LENGTH) partial = `${CUT} ${partial.slice(CUT.length + 1 - MAX_LINE_LENGTH)}`;
    return [parts, partial];
  };
}

/** The last lines of a log. After a lost connection the tail is read again, so no line appears twice. */
function useLog(url, isLive) {
  const [log, setLog] = useState({ lines: [] });
  useEffect(() => {
    const stop = new AbortController();
    const show = (change) => stop.signal.aborted || setLog(change);
    async function follow() {
      const reader = (await send("GET", url, { signal: stop.signal })).body.getReader();
      const decoder = new TextDecoder();
      let [lines, partial, timer, size] = [[], "", 0, 0];
      const split = lineSplitter();
      const draw = () => {
        timer = 0;
        show({ lines: partial ? [...lines, parseLine(partial)] : lines, isOpen: true, isTail: size >= TAIL_BYTES });
      };
      timer = setTimeout(draw, REDRAW_MS);
      for (let chunk; !(chunk = await reader.read()).done; ) {
        size += chunk.value.length;
        const [parts, rest] = split(decoder.decode(chunk.value, { stream: true }));
        partial = rest;
        lines = [...lines, ...parts.slice(-MAX_LINES).map((part) => parseLine(part))].slice(-MAX_LINES);
        timer ||= setTimeout(draw, REDRAW_MS);
      }
      clearTimeout(timer);
      draw();
    }
    (async () => {
      while (!stop.signal.aborted) {
        try {
          await follow();
          if (!isLive) return;
        } catch (error) {
          show((old) => ({ ...old, error: error.status ? error.message : "The connection was lost. Reconnecting." }));
        }
        await sleep(2000);
      }
    })();
    return () => stop.abort();
  }, [url, isLive]);
  return log;
}

export function Log({ allocId, task, type, isLive, children }) {
  const path = `client/fs/logs/${allocId}`;
  const params = { task, type, plain: "true" };
  const log = useLog(apiUrl(path, { ...params, follow: String(isLive), origin: "end", offset: TAIL_BYTES }), isLive);
  const save = () =>
    send("GET", apiUrl(path, params))
      .then((response) => download(response, `${task}.${type}.log`))
      .catch((error) => notify(error.message));
  return html`<${LogView} log=${log} label="${type} of ${task}" empty="The task has written nothing to ${type}." onSave=${save}>${children}<//>`;
}

/** The lines of a log with a search, kept scrolled to the end. The children are more controls. */
export function LogView({ log, label, empty, onSave, children }) {
  const [find, setFind] = useState("");
  const [wraps, setWraps] = useState(true);
  const element = useRef();
  const isAtEnd = useRef(true);
  useLayoutEffect(
    () => void (isAtEnd.current && (element.current.scrollTop = element.current.scrollHeight)),
    [log, find],
  );
  const onScroll = ({ target }) =>
    (isAtEnd.current = target.scrollTop + target.clientHeight >= target.scrollHeight - 30);
  const lines = find ? log.lines.filter((line) => line.text.includes(find.toLowerCase())) : log.lines;
  const placeholder = find ? "No line matches." : log.isOpen ? empty : log.error ? "" : "Loading…";
  return html`
    <div class="toolbar">
      ${children}
      <input type="search" name="find" aria-label="Find in the log" placeholder="Find in the log" value=${find} onInput=${(event) => setFind(event.target.value)} />
      <label class="check"><input type="checkbox" checked=${wraps} onChange=${() => setWraps(!wraps)} /> Wrap</label>
      ${onSave && html`<button onClick=${onSave}>Download</button>`}
      ${(log.isTail || log.lines.length >= MAX_LINES) && html`<span class="muted">Showing the last ${number(log.lines.length)} lines</span>`}
    </div>
    ${log.error && html`<p class="callout bad" role="alert">${log.error}</p>`}
    <pre class="code log ${wraps ? "wrap" : ""}" ref=${element} onScroll=${onScroll} tabindex="0" role="group" aria-label=${label}>
      ${lines.length ? lines.map((line) => line.element) : html`<span class="muted">${placeholder}</span>`}
    </pre>`;
}
