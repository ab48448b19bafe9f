// The difference between two job versions, and the allocation changes of a plan.
import { count, duration, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { changedLines } from "../lib/lines.js";
import { Code } from "./basic.js";

const MARKS = { Added: ["+", "ok"], Deleted: ["-", "bad"], Edited: ["~", "warn"] };

const UNCHANGED = [" ", "muted"];

/** The fields of the job schema that are durations in ns. A test compares these names with the schema. */
const DURATIONS = `ConnectTimeout Delay Grace HealthTimeout HealthyDeadline IdleTimeout Interval KeepOnFailure KeepWarm
  KillTimeout LostAfter MaxClientDisconnect MaxDelay MaxRunDuration MinHealthyTime MinRunDuration ProgressDeadline
  ShutdownDelay Splay Stagger StallTimeout StartTimeout StopAfterClientDisconnect StopOnClientAfter TTL Timeout
  VaultGrace`.split(/\s+/);
/** Names that are durations only in one block. A diff calls a template's `wait` block Template. */
const DURATIONS_IN = { Template: ["Min", "Max"], IdleGPU: ["After"] };

function shown(block, field, text) {
  const isDuration = DURATIONS.includes(field.Name) || DURATIONS_IN[block.Name]?.includes(field.Name);
  if (!isDuration || block.Name === "Config" || !/^\d+$/.test(text)) return JSON.stringify(text);
  return text % 1e9 ? `${text / 1e6}ms` : duration(text / 1e9, 4);
}

function* lines(block, title, depth) {
  if (!MARKS[block.Type]) return;
  const notes = (item) => (item.Annotations?.length ? `  (${item.Annotations.join(", ")})` : "");
  yield [block.Type, depth, title + notes(block)];
  for (const field of block.Fields ?? []) {
    if (MARKS[field.Type] && `${field.Old}${field.New}`.includes("\n")) {
      yield [field.Type, depth + 1, `${field.Name}:${notes(field)}`];
      for (const [type, line] of changedLines(field.Old, field.New)) yield [type, depth + 2, line];
      continue;
    }
    const [before, after] = [shown(block, field, field.Old), shown(block, field, field.New)];
    const change = { Added: after, Deleted: before, Edited: `${before} → ${after}` }[field.Type];
    if (change) yield [field.Type, depth + 1, `${field.Name}: ${change}${notes(field)}`];
  }
  for (const object of block.Objects ?? []) yield* lines(object, object.Name, depth + 1);
  for (const group of block.TaskGroups ?? []) yield* lines(group, `group "${group.Name}"`, depth + 1);
  for (const task of block.Tasks ?? []) yield* lines(task, `task "${task.Name}"`, depth + 1);
}

export function Diff({ diff }) {
  const all = [...lines(diff, `job "${diff.ID}"`, 0)];
  if (!all.length) return html`<p class="muted">The job definition does not change.</p>`;
  return html`<${Code} label="Changes">
    ${all.map(([type, depth, text]) => {
      const [mark, tone] = MARKS[type] ?? UNCHANGED;
      return html`<div class=${tone}>${`${"  ".repeat(depth)}${mark} ${text}`}</div>`;
    })}
  <//>`;
}

const UPDATES = {
  Place: (value) => `creates ${count(value, "allocation")}`,
  Canary: (value) => `starts ${count(value, "canary", "canaries")}`,
  DestructiveUpdate: (value) => `replaces ${count(value, "allocation")}`,
  InPlaceUpdate: (value) => `updates ${count(value, "allocation")} in place`,
  Migrate: (value) => `migrates ${count(value, "allocation")}`,
  Stop: (value) => `stops ${count(value, "allocation")}`,
  Preemptions: (value) => `preempts ${count(value, "allocation")} of other jobs`,
  Ignore: (value) => `leaves ${number(value)} unchanged`,
};

/** A sentence that says what the first scheduling step of a plan does. */
export function planEffect(plan) {
  const groups = Object.values(plan.Annotations?.DesiredTGUpdates ?? {});
  const parts = Object.entries(UPDATES).flatMap(([kind, describe]) => {
    const total = sum(groups.map((group) => group[kind] ?? 0));
    return total ? [describe(total)] : [];
  });
  const unplaced = sum(Object.values(plan.FailedTGAllocs ?? {}).map((metric) => metric.CoalescedFailures + 1));
  return `This ${parts.join(", ") || "changes no allocations"}.${unplaced ? ` ${count(unplaced, "allocation")} cannot be placed now.` : ""}`;
}
