// API requests, and the hook that keeps a response up to date.
//
// A tab holds one blocking query, on the session. Whenever it returns, every mounted `useApi` reads again.
import { useEffect, useState } from "./html.js";
import { app, param, update, withParams } from "./state.js";
import { token } from "./token.js";

const TIMEOUT_MS = 30000;
const WRITE_TIMEOUT_MS = 120000;
const SESSION_WAIT_MS = 6000; // a server that hangs is noticed after twice this time
const RETRY_MS = 1000;
const MIN_PAUSE_MS = 400;
const IDLE_FACTOR = 5; // a slow read pauses this many times its duration, which bounds a tab's load on the server
const TEMPORARY = ["no_leader", "busy", "unavailable", "timeout", "disk_full", "no_server", "connection_failed"];

export class ApiError extends Error {
  constructor(status, message, code) {
    super(message);
    this.status = status; // 0: no response
    this.code = code; // absent from a proxy
  }

  get isTransient() {
    if (this.code) return TEMPORARY.includes(this.code);
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

// A page in the back/forward cache would keep its blocking query and log streams, and a browser has only six connections
// to a server. Leaving the page therefore aborts its reads, and returning to the page loads it again.
const leaving = new AbortController();
addEventListener("pagehide", () => leaving.abort());
addEventListener("pageshow", ({ persisted }) => persisted && location.reload());

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
/** Nomad's routes read the record of a garbage-collected job only on request. */
const withHistory = (path, params) => (/^(job|allocation)\//.test(path) ? { history: true, ...params } : params);
export const apiUrl = (path, params) => withParams(`/v1/${path}`, withHistory(path, params));

/** The response, whose body has not been read. `accept` lists error statuses that carry a normal body. */
export async function send(method, url, { body, signal, secret = token(), accept = [] } = {}) {
  // fetch would reject such a header before any request, with the error of a lost connection.
  if (/[^ -~]/.test(secret))
    throw new ApiError(400, "The token is malformed: paste it without quotation marks or other characters.");
  const headers = secret ? { "X-Nomad-Token": secret } : {};
  const signals = [signal, method === "GET" && leaving.signal].filter(Boolean);
  let response;
  try {
    response = await fetch(url, {
      method,
      headers,
      signal: AbortSignal.any(signals),
      cache: "no-store",
      body: body && JSON.stringify(body),
    });
  } catch {
    const outcome = method === "GET" ? "" : " The request may or may not have been applied.";
    throw new ApiError(0, `The server does not respond.${outcome}`);
  }
  if (response.ok || accept.includes(response.status)) return response;
  throw new ApiError(
    response.status,
    (await response.text()).trim() || `HTTP status ${response.status}`,
    response.headers.get("X-Orch-Error-Code"),
  );
}

async function json(response) {
  const text = await response.text().catch(() => {
    throw new ApiError(0, "The connection was lost.");
  });
  return text ? JSON.parse(text) : null;
}

const limited = (signal, ms = TIMEOUT_MS) => AbortSignal.any([AbortSignal.timeout(ms), ...(signal ? [signal] : [])]);

export async function get(path, params, options = {}) {
  return json(await send("GET", apiUrl(path, params), { ...options, signal: limited(options.signal) }));
}

let writing = new AbortController();

/** Stop waiting for the responses to all writes. The server may still apply them. */
export function abandonWrites() {
  writing.abort();
  writing = new AbortController();
}

const write = async (method, path, params, body) =>
  json(await send(method, apiUrl(path, params), { body, signal: limited(writing.signal, WRITE_TIMEOUT_MS) }));
export const put = (path, params, body) => write("PUT", path, params, body);
export const remove = (path, params) => write("DELETE", path, params);

let change = Promise.withResolvers();

/** Make every mounted `useApi` read again. */
export function refresh() {
  change.resolve();
  change = Promise.withResolvers();
}

/** Resolves when the tab is visible: a hidden tab sends no requests. */
async function visible() {
  while (document.hidden)
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/**
 * `{ data, error }` of a GET request; both are undefined while it loads, or if `path` is falsy.
 * Options: `every` polls at that interval in ms, for data that is not in the Raft state; `once` never reads again;
 * `keep` keeps the old data while only the parameters change; `pause` is the least time in ms between two reads;
 * `accept` is as for `send`.
 */
export function useApi(
  path,
  params = {},
  { every = 0, once = false, pause = MIN_PAUSE_MS, keep = false, accept } = {},
) {
  const url = path ? apiUrl(path, params) : "";
  const [result, setResult] = useState({});
  useEffect(() => {
    if (!url) return;
    const stop = new AbortController();
    (async () => {
      while (!stop.signal.aborted) {
        const started = performance.now();
        let next = every ? sleep(every) : change.promise;
        try {
          const data = await get(path, params, { signal: stop.signal, accept });
          if (!stop.signal.aborted) setResult({ url, data });
          if (once) return;
        } catch (error) {
          if (stop.signal.aborted) return;
          setResult((old) => ({ url, error, data: error.isTransient && old.url === url ? old.data : undefined }));
          if (error.isTransient) next = sleep(Math.max(every, 2 * RETRY_MS));
        }
        await sleep(Math.min(Math.max(pause, IDLE_FACTOR * (performance.now() - started)), 5000));
        await next;
        await visible();
      }
    })();
    return () => stop.abort();
  }, [url]);
  return result.url === url ? result : { data: keep && url ? result.data : undefined };
}

let watching = new AbortController();

/** Follow the session of the current token and region. This also detects a lost connection, and its recovery. */
export async function watchSession() {
  watching.abort();
  const { signal } = (watching = new AbortController());
  update({ session: null, rejected: "", rejectedAccessor: "", staleSince: 0, dialog: null });
  for (let index = ""; !signal.aborted; await visible()) {
    try {
      const url = apiUrl("ui/session", index && { index, wait: `${SESSION_WAIT_MS}ms` });
      const response = await send("GET", url, { signal: limited(signal, 2 * SESSION_WAIT_MS) });
      const session = await json(response);
      if (signal.aborted) return;
      index = response.headers.get("X-Nomad-Index");
      const hasLeader = response.headers.get("X-Nomad-KnownLeader") !== "false";
      update({
        session,
        clockOffset: session.Time / 1e6 - Date.now(),
        staleSince: hasLeader ? 0 : app.staleSince || Date.now(),
        staleReason: "The cluster has no leader.",
      });
      refresh();
      await sleep(MIN_PAUSE_MS);
    } catch (error) {
      if (signal.aborted) return;
      // An open dialog stays, so that the user can copy what it has.
      const rejectedAccessor = app.session?.Token?.AccessorID ?? "";
      if (error.status === 403) return update({ session: null, rejected: error.message, rejectedAccessor });
      index = "";
      update({ staleSince: app.staleSince || Date.now(), staleReason: error.message });
      await sleep(RETRY_MS);
    }
  }
}

/** Why the token may not do something that needs one of these capabilities; empty if it may. `*`: in any namespace. */
export function lacks(namespace, ...capabilities) {
  const { Management, Namespaces } = app.session;
  const held = namespace === "*" ? Object.values(Namespaces).flat() : (Namespaces[namespace] ?? []);
  if (Management || capabilities.some((name) => held.includes(name))) return "";
  return `Needs the ${capabilities[0]} capability in ${namespace === "*" ? "a namespace" : `namespace ${namespace}`}.`;
}

/** The same for a policy level such as `node:write`. */
export const lacksLevel = (level) => (app.session.Levels.includes(level) ? "" : `Needs a policy with ${level}.`);
export const lacksManagement = () => (app.session.Management ? "" : "Needs a management token.");

/** The namespace that lists show. */
export const listedNamespace = () => param("namespace") || "*";

/** Whether a check-and-set write was rejected: `if_match` and `cas` get status 409, and `EnforceIndex` gets 500. */
export const isConflict = (error) =>
  error.status === 409 ||
  (error.code ? error.code === "job_modified" : /enforcing job modify index/i.test(error.message));
