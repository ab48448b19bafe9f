// The capacity map: a square for each node, drawn on one canvas per group.
import { Facts, Header, Load, Meter, Search, Select, Table, chip } from "../components/basic.js";
import { themeColour } from "../components/chart.js";
import { lacksLevel, useApi } from "../lib/api.js";
import { cores, count, mib, nodeLink, number, splitName, sum } from "../lib/format.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../lib/html.js";
import { go, href, param, setParams } from "../lib/state.js";
import { isReachable } from "./gpus.js";

const GROUPINGS = { "": "node pool", Datacenter: "datacenter", NodeClass: "node class" };
const RESOURCES = { "": "fullest resource", CPU: "CPU", Memory: "memory", GPUs: "GPUs" };
const STEPS = 5;
const MAX_MAPS = 40;

function share(node, resource) {
  const of = (name) => (node[name] ? node[`${name}Reserved`] / node[name] : 0);
  return resource ? of(resource) : Math.max(of("CPU"), of("Memory"), of("GPUs"));
}

function paint(canvas, nodes, { width, cell, perRow, resource, marked, selected }) {
  const height = Math.ceil(nodes.length / perRow) * cell;
  Object.assign(canvas, { width: width * devicePixelRatio, height: height * devicePixelRatio });
  canvas.style.height = `${height}px`;
  const pen = canvas.getContext("2d");
  pen.scale(devicePixelRatio, devicePixelRatio);
  const ramp = Array.from({ length: STEPS }, (_, step) => themeColour(`load${step}`));
  const [page, bad, text] = ["page", "bad", "text"].map(themeColour);
  const side = cell - (cell > 12 ? 3 : 1);
  const crosses = new Path2D();
  nodes.forEach((node, at) => {
    const [x, y] = [(at % perRow) * cell, Math.floor(at / perRow) * cell];
    pen.globalAlpha = marked && !marked.has(node.ID) ? 0.35 : 1;
    pen.fillStyle = ramp[Math.min(STEPS - 1, Math.floor(share(node, resource) * STEPS))];
    if (isReachable(node)) pen.fillRect(x, y, side, side);
    else crosses.addPath(new Path2D(`M${x} ${y}l${side} ${side}m0 ${-side}l${-side} ${side}`));
    if (node.Status !== "ready" && isReachable(node))
      Object.assign(pen, { fillStyle: page }).fillRect(x + side / 4, y + side / 4, side / 2, side / 2);
    if (node.ID === selected || marked?.has(node.ID)) {
      Object.assign(pen, { globalAlpha: 1, strokeStyle: text, lineWidth: node.ID === selected ? 3 : 1 }).strokeRect(
        x + 1,
        y + 1,
        side - 2,
        side - 2,
      );
    }
  });
  Object.assign(pen, { globalAlpha: 1, strokeStyle: bad, lineWidth: cell > 12 ? 3 : 1.5 }).stroke(crosses);
}

function Squares({ name, nodes, cell, resource, marked, selected, onSelect }) {
  const canvas = useRef();
  const [width, setWidth] = useState(0);
  const perRow = Math.max(1, Math.floor(width / cell));
  const index = nodes.findIndex((node) => node.ID === selected);
  const theme = [document.documentElement.dataset.theme, matchMedia("(prefers-color-scheme: dark)").matches].join();
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    observer.observe(canvas.current);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    if (width) paint(canvas.current, nodes, { width, cell, perRow, resource, marked, selected });
    else setWidth(canvas.current.clientWidth);
  }, [nodes, width, cell, resource, marked, index, theme]);
  const under = ({ offsetX, offsetY }) =>
    offsetX < perRow * cell && nodes[Math.floor(offsetY / cell) * perRow + Math.floor(offsetX / cell)];
  const open = (node) => node && go(href(`clients/${node.ID}`));
  function onKeyDown(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -perRow, ArrowDown: perRow }[event.key];
    if (step) event.preventDefault(), onSelect((nodes[index + step] ?? nodes[Math.max(index, 0)]).ID);
    if (event.key === "Enter") open(nodes[index]);
  }
  return html`<canvas class="map" ref=${canvas} height="1" tabindex="0" role="application"
    aria-label="${count(nodes.length, "node")} in ${name}. Arrow keys select a node, and Enter opens it."
    onFocus=${() => index < 0 && onSelect(nodes[0].ID)} onKeyDown=${onKeyDown}
    onMouseMove=${(event) => under(event) && onSelect(under(event).ID)} onClick=${(event) => open(under(event))} />`;
}

const meter = (nodes, name, unit) =>
  html`<${Meter} value=${sum(nodes.map((node) => node[`${name}Reserved`]))} total=${sum(nodes.map((node) => node[name]))} unit=${unit} />`;
const free = (node, name) => node[name] - node[`${name}Reserved`];

/** What is free on the ready node with the most free GPUs, then memory, then cores. */
function mostFree(nodes) {
  const ready = nodes.filter((node) => node.Status === "ready");
  if (!ready.length) return "";
  const lead = (node, other) =>
    ["GPUs", "Memory", "Cores"].map((name) => free(node, name) - free(other, name)).find(Boolean);
  const node = ready.reduce((best, other) => (lead(other, best) > 0 ? other : best));
  return `${cores(free(node, "Cores"))}, ${mib(free(node, "Memory"))}, ${count(free(node, "GPUs"), "GPU")}`;
}

function highlighted({ JobNamespaces, JobNodes }) {
  const [job] = splitName(param("job"));
  if (!JobNamespaces.length) return `This token sees no job ${param("job")}.`;
  return `${job} runs on ${count(JobNodes.length, "node")}, in namespace ${JobNamespaces.join(", ")}.`;
}

function Maps({ data }) {
  const [selected, setSelected] = useState("");
  const grouping = param("group") in GROUPINGS ? param("group") : "";
  const { nodes, groups, totals } = useMemo(() => {
    const names = Object.keys(data.Columns);
    const nodes = data.Columns.ID.map((_, at) => {
      const node = {};
      for (const name of names) node[name] = data.Columns[name][at];
      return node;
    });
    const groups = [...Map.groupBy(nodes, (node) => node[grouping || "NodePool"] || "none")].sort(([a], [b]) =>
      a.localeCompare(b),
    );
    const totals = html`<${Table} label="Capacity" rows=${groups.map(([ID, all]) => ({ ID, all, up: all.filter(isReachable) }))} columns=${{
      Group: (row) => row.ID,
      "Nodes up": (row) => `${number(row.up.length)} of ${number(row.all.length)}`,
      "CPU reserved": (row) => meter(row.up, "Cores", cores),
      "Memory reserved": (row) => meter(row.up, "Memory", mib),
      "GPUs reserved": (row) => meter(row.up, "GPUs"),
      "Most free on one node": ({ up }) => mostFree(up),
    }} />`;
    return { nodes, groups, totals };
  }, [data, grouping]);
  const marked = useMemo(() => (param("job") ? new Set(data.JobNodes) : null), [data]);
  if (!nodes.length) return html`<p class="empty">No node has registered yet.</p>`;
  const node = nodes.find((one) => one.ID === selected);
  const cell = nodes.length > 4000 ? 8 : nodes.length > 600 ? 14 : 32;
  const swatch = (step) =>
    html`<span><span class="swatch" style=${{ background: `var(--load${step})` }} /> ${step * 20}–${step * 20 + 20}%</span>`;
  return html`
    ${totals}
    <div class="selection">
      <div class="toolbar muted">${Array.from({ length: STEPS }, (_, step) => swatch(step))}<span>▣ draining or ineligible</span><span class="bad">✕ down</span></div>
      <div aria-live="polite">${
        node
          ? html`<${Facts} facts=${{
              Node: nodeLink(node.ID, node.Name),
              Status: chip(node.Status),
              Allocations: number(node.Allocations),
              CPU: meter([node], "Cores", cores),
              Memory: meter([node], "Memory", mib),
              GPUs: node.GPUs > 0 && meter([node], "GPUs"),
            }} />`
          : html`<p class="muted">Point at a square, or focus the map and use the arrow keys.</p>`
      }
      </div>
    </div>
    ${marked && html`<p role="status">${highlighted(data)}</p>`}
    ${groups.slice(0, MAX_MAPS).map(
      ([name, members]) => html`<section key=${name}>
      <h2>${name} <span class="muted">${count(members.length, "node")}</span></h2>
      <${Squares} name=${name} nodes=${members} cell=${cell} resource=${param("color")} marked=${marked} selected=${selected} onSelect=${setSelected} />
    </section>`,
    )}
    ${groups.length > MAX_MAPS && html`<p class="muted">Only the first ${MAX_MAPS} groups are drawn. Choose another grouping.</p>`}`;
}

export function Capacity() {
  const denied = lacksLevel("node:read");
  const [job, namespace] = splitName(param("job"), "*");
  const map = useApi(!denied && "ui/capacity", { job, namespace }, { keep: true });
  return html`
    <${Header} title="Capacity" />
    <div class="toolbar">
      <${Select} label="Group by" value=${param("group")} options=${GROUPINGS} onChange=${(group) => setParams({ group })} />
      <${Select} label="Colour by" value=${param("color")} options=${RESOURCES} onChange=${(color) => setParams({ color })} />
      <${Search} name="job" label="Highlight job[@namespace]" />
    </div>
    <${Load} from=${map} denied=${denied}>${(data) => html`<${Maps} data=${data} />`}<//>`;
}
