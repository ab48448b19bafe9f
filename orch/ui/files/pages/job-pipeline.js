// The graph of the jobs that `orch { after }` connects.
import { toneOf } from "../components/basic.js";
import { useApi } from "../lib/api.js";
import { jobHref, number } from "../lib/format.js";
import { html } from "../lib/html.js";

const BOX = { width: 190, height: 48, gapX: 56, gapY: 14, characters: 22 };

/** Each job one column to the right of the last job that it runs after. */
function layOut(jobs) {
  const byId = new Map(jobs.map((job) => [job.ID, job]));
  const columns = new Map();
  const columnOf = (job) => {
    if (columns.has(job.ID)) return columns.get(job.ID);
    columns.set(job.ID, 0); // ends a cycle
    columns.set(
      job.ID,
      Math.max(-1, ...job.After.filter((id) => byId.has(id)).map((id) => columnOf(byId.get(id)))) + 1,
    );
    return columns.get(job.ID);
  };
  const heights = [];
  return new Map(
    jobs.map((job) => {
      const column = columnOf(job);
      const row = (heights[column] = (heights[column] ?? 0) + 1) - 1;
      return [job.ID, { ...job, x: 2 + column * (BOX.width + BOX.gapX), y: 2 + row * (BOX.height + BOX.gapY) }];
    }),
  );
}

/** Nothing, unless the job has dependencies or dependants. */
export function Pipeline({ job }) {
  const graph = useApi("ui/job", { job: job.ID, namespace: job.Namespace, dependencies: "true" }).data;
  if (!(graph?.Jobs.length > 1)) return null;
  const boxes = layOut(graph.Jobs);
  const all = [...boxes.values()];
  const edge = (from, to) => {
    const [x1, y1, x2, y2] = [from.x + BOX.width, from.y + BOX.height / 2, to.x, to.y + BOX.height / 2];
    return html`<path d="M${x1} ${y1}C${x1 + 30} ${y1} ${x2 - 30} ${y2} ${x2} ${y2}m-7 -5l7 5l-7 5" />`;
  };
  const size = {
    width: Math.max(...all.map((box) => box.x)) + BOX.width + 2,
    height: Math.max(...all.map((box) => box.y)) + BOX.height + 2,
  };
  const name = (id) => (id.length > BOX.characters ? `${id.slice(0, BOX.characters - 1)}…` : id);
  return html`<h2>Pipeline</h2>
    <div class="scroll"><svg class="graph" ...${size} role="group" aria-label="Dependency graph">
      ${all.flatMap((box) => box.After.filter((id) => boxes.has(id)).map((id) => edge(boxes.get(id), box)))}
      ${all.map(
        (box) => html`<a href=${jobHref(box.ID, job.Namespace)} class=${toneOf(box.Status)}>
        <title>${`${box.ID} ${box.Status}${box.After.length ? `, runs after ${box.After.join(", ")}` : ""}`}</title>
        <rect x=${box.x} y=${box.y} width=${BOX.width} height=${BOX.height} rx="6" stroke-width=${box.ID === job.ID ? 3 : 1} />
        <text x=${box.x + 10} y=${box.y + 20}>${name(box.ID)}</text>
        <text x=${box.x + 10} y=${box.y + 38}>${box.Status}</text>
      </a>`,
      )}
    </svg></div>
    ${graph.Truncated && html`<p class="muted">Only the nearest ${number(all.length)} jobs are shown.</p>`}`;
}
