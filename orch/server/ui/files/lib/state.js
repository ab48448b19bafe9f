// The state that all pages share, and navigation. A page keeps its view state in the URL.

export const app = {
  url: new URL(location.href),
  session: null, // the response of /v1/ui/session
  rejected: "", // why the server rejects the token
  rejectedAccessor: "", // of a token that was valid in this tab before
  staleSince: 0, // when the connection was lost
  staleReason: "",
  clockOffset: 0, // the server's clock minus the browser's, in ms
  dialog: null,
  notice: "",
};

let redraw = () => {};
export const onUpdate = (listener) => (redraw = listener);

export function update(changes) {
  Object.assign(app, changes);
  redraw();
}

export const param = (name) => app.url.searchParams.get(name) ?? "";

/** A path with the parameters that have a value, in the selected region. */
export function withParams(path, params = {}) {
  const all = Object.entries({ region: param("region"), ...params });
  const query = new URLSearchParams(all.filter(([, value]) => value || value === 0)).toString();
  return query ? `${path}?${query}` : path;
}

export const href = (path, params) => withParams(`/ui/${path}`, params);

/** The current page with some parameters changed. */
export const here = (params) =>
  withParams(app.url.pathname, { ...Object.fromEntries(app.url.searchParams), ...params });

const isTerminal = (url) => url.pathname.startsWith("/ui/exec/");

export function go(address, { replace = false } = {}) {
  const url = new URL(address, location.href);
  const isNewPage = url.pathname !== app.url.pathname;
  if (isNewPage && (isTerminal(url) || isTerminal(app.url))) return location.assign(url); // the terminal has its own CSP
  history[replace ? "replaceState" : "pushState"](null, "", url);
  update({ url });
  if (isNewPage) {
    scrollTo(0, 0);
    document.getElementById("page")?.focus({ preventScroll: true });
  }
}

export const setParams = (params) => go(here(params), { replace: true });

let noticeTimer = 0;

/** Show a message for a few seconds. Screen readers announce it. */
export function notify(notice) {
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => update({ notice: "" }), 8000);
  update({ notice });
}
