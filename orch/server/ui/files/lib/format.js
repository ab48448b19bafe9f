// Numbers, sizes, times and links.
import { html } from "./html.js";
import { app, href } from "./state.js";

export const encode = encodeURIComponent;
export const encodePath = (path) => path.split("/").map(encode).join("/");
export const number = (value, digits = 0) => value.toLocaleString("en", { maximumFractionDigits: digits });
export const count = (value, noun, plural = `${noun}s`) => `${number(value, 2)} ${value === 1 ? noun : plural}`;
export const fraction = (value) => number(value, 2);
export const sum = (values) => values.reduce((total, value) => total + value, 0);
export const short = (id) => id.slice(0, 8);
export const shortCommit = (commit) => short(commit) + (commit.endsWith("-dirty") ? "-dirty" : "");
export const mhz = (value) => (value >= 1000 ? `${number(value / 1000, 1)} GHz` : `${number(value)} MHz`);
export const cores = (value) => (value > 0 && value < 0.005 ? "<0.01 cores" : count(value, "core"));
/** MHz as cores with the speed of most nodes. */
export const mhzAsCores = (value) => cores(Math.round((1000 * value) / app.session.CoreMHz) / 1000);

export function mib(value) {
  if (value >= 2 ** 20) return `${number(value / 2 ** 20, 1)} TiB`;
  return value >= 1024 ? `${number(value / 1024, 1)} GiB` : `${number(value, value < 10 ? 1 : 0)} MiB`;
}

export function bytes(value) {
  if (value >= 2 ** 20) return mib(value / 2 ** 20);
  return value >= 1024 ? `${number(value / 1024, 1)} KiB` : `${value} B`;
}

const UNITS = { d: 86400, h: 3600, m: 60, s: 1 };

/** A duration in its largest units, such as `7h 58m`. */
export function duration(seconds, places = 2) {
  const units = Object.entries(UNITS)
    .filter(([, size]) => seconds >= size)
    .slice(0, places);
  const parts = units.map(([unit, size], at) => [Math.floor((at ? seconds % units[at - 1][1] : seconds) / size), unit]);
  return (
    parts
      .filter(([value]) => value)
      .map((part) => part.join(""))
      .join(" ") || "0s"
  );
}

/** The server's time in ms. */
export const now = () => Date.now() + app.clockOffset;

/** An API time (nanoseconds or RFC 3339) in ms; 0 if it is unset. */
export const millis = (time) => Math.max(0, (typeof time === "number" ? time / 1e6 : Date.parse(time)) || 0);

/** A relative time, with the exact time as its tooltip. */
export function ago(time) {
  if (!millis(time)) return "";
  const date = new Date(millis(time));
  const seconds = (now() - date) / 1000;
  const text = seconds < -1 ? `in ${duration(-seconds)}` : `${duration(seconds, seconds < 3600 ? 1 : 2)} ago`;
  return html`<time datetime=${date.toISOString()} title=${date.toString()}>${text}</time>`;
}

export const toBase64 = (data) => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));
export const fromBase64 = (text) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));

export const jobHref = (id, namespace, tab = "", params) =>
  href(`jobs/${encode(id)}@${encode(namespace)}${tab && `/${tab}`}`, params);
export const jobLink = (id, namespace) => html`<a class="name" href=${jobHref(id, namespace)}>${id}</a>`;
export const allocLink = (id) => id && html`<a class="id" href=${href(`allocations/${id}`)}>${short(id)}</a>`;
export const nodeLink = (id, name) => id && html`<a href=${href(`clients/${id}`)}>${name || short(id)}</a>`;
export const evalLink = (id) =>
  id && html`<a class="id" href=${href("evaluations", { currentEval: id })}>${short(id)}</a>`;

/** Split `name@namespace`. A name can contain `@`, and a namespace cannot. */
export function splitName(text, fallback = "default") {
  const at = text.lastIndexOf("@");
  return at < 0 ? [text, fallback] : [text.slice(0, at), text.slice(at + 1)];
}

/** Save a response's body as a file. A plain link cannot send the token. */
export async function download(response, name) {
  const link = Object.assign(document.createElement("a"), {
    href: URL.createObjectURL(await response.blob()),
    download: name,
  });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

/** A value as one word of a command for pasting into a shell. */
export const shellWord = (text) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'"'"'`)}'`);

/** As `shellWord`, for a command's last argument, which must not pass for a flag. */
export const shellArgument = (text) => (text.startsWith("-") ? "-- " : "") + shellWord(text);
