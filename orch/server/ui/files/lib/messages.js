// The servers' messages as the pages show them. The API keeps the exact text, which Nomad's clients match on.
import { duration, mhz, mib, number } from "./format.js";

const GO_DURATION = /\b(?:(\d+)h)?(?:(\d+)m)?(\d+\.\d{4,9})s\b/g;
const GO_MILLISECONDS = /\b(\d+\.\d{3,6})ms\b/g;
const OVER_QUOTA = /\b(cpu|memory|memory_max) exhausted \((\d+) needed > (\d+) limit\)/g;

function overQuota(_, dimension, ...amounts) {
  const [unit, exactUnit] = dimension === "cpu" ? [mhz, "MHz"] : [mib, "MiB"];
  const values = amounts.slice(0, 2).map(Number);
  const isDistinct = unit(values[0]) !== unit(values[1]);
  const [needed, limit] = values.map((value) => (isDistinct ? unit(value) : `${number(value)} ${exactUnit}`));
  return `${dimension} exhausted (${needed} needed, limit ${limit})`;
}

/** A message with its durations rounded, and units on a quota's amounts. */
export const rounded = (text) =>
  (text ?? "")
    .replace(GO_DURATION, (_, hours = 0, minutes = 0, seconds) =>
      duration(Math.max(1, Math.round(hours * 3600 + minutes * 60 + Number(seconds)))),
    )
    .replace(GO_MILLISECONDS, (_, ms) => `${Math.round(ms)}ms`)
    .replace(OVER_QUOTA, overQuota)
    .replace(/ needed > ([\d.]+) limit\)/g, " needed, limit $1)");

/** A job's cause. That of a failure may be a program's exception, whose numbers must stay as they are. */
export const shownCause = (cause, { Status }) => (["queued", "cannot fit"].includes(Status) ? rounded(cause) : cause);

/** A task's event. The server stores Nomad's text, which has a field's name for a time limit and only numbers for an exit. */
export function eventText({ Type, DisplayMessage, Details, ExitCode, Signal, Message }) {
  if (Type !== "Terminated") return rounded(DisplayMessage).replace("max_run_duration", "time limit");
  if (Details?.oom_killed === "true") return "ran out of memory";
  if (Signal) return `was killed by signal ${Signal}`;
  return `exited with code ${ExitCode ?? 0}${Message ? `: ${Message}` : ""}`;
}

/** A scheduler names only the holders in the job's own namespace. The Placement tab lists all that the token may read. */
export const withoutHolders = (text) =>
  text.replace(
    /(\d+ of \d+ \w+) held by (?:(?:a job in another namespace|job "[^"]*"|\d+ more|Ray)(?:, )?)+/,
    "$1 held",
  );
