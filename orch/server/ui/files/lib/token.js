// The ACL token. It is kept in sessionStorage, and a new tab gets it from an open tab.
const KEY = "orch.token";
const HANDOVER_MS = 150;
const tabs = new BroadcastChannel(KEY);
let changed = () => {};

export const token = () => sessionStorage.getItem(KEY) ?? "";
export const onTokenChange = (listener) => (changed = listener);

function store(secret) {
  if (secret === token()) return;
  if (secret) sessionStorage.setItem(KEY, secret);
  else sessionStorage.removeItem(KEY);
  changed();
}

/** Sign every tab in, or out with an empty secret. */
export function setToken(secret) {
  store(secret);
  tabs.postMessage({ secret });
}

tabs.onmessage = ({ data }) => {
  if ("secret" in data) store(data.secret);
  else if (token()) tabs.postMessage({ secret: token() });
};

/** Ask the other tabs for a new tab's token. */
export async function restoreToken() {
  if (token()) return;
  tabs.postMessage({});
  await new Promise((resolve) => setTimeout(resolve, HANDOVER_MS));
}
