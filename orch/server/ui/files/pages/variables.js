// Variables. Values are hidden until asked for, and every write uses check-and-set.
import { Action } from "../components/action.js";
import { Facts, Header, Load, NamespaceSelect, Search, Table } from "../components/basic.js";
import { listedNamespace, put, remove, useApi } from "../lib/api.js";
import { ago, count, encode, encodePath, splitName } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/html.js";
import { app, go, href, param } from "../lib/state.js";

const PAGE_SIZE = 200;
const REVEAL_MS = 60000;
const pageOf = (path, namespace) => href(`variables/var/${encodePath(path)}@${encode(namespace)}`);
const itemsField = (pairs) => ({ name: "items", label: "Items", type: "pairs", value: pairs });

/** The items of the form, without its empty rows, or what is wrong with them. */
function itemsOf(pairs) {
  const filled = pairs.filter(([key, value]) => key || value);
  const keys = filled.map(([key]) => key);
  if (keys.includes("")) return { problem: "Each value needs a key." };
  const repeated = keys.find((key, at) => keys.indexOf(key) !== at);
  if (repeated) return { problem: `The key ${repeated} is there twice.` };
  return { items: Object.fromEntries(filled) };
}

function describeChange(before, pairs) {
  const { items: after, problem } = itemsOf(pairs);
  if (problem) return problem;
  const added = Object.keys(after).filter((key) => !Object.hasOwn(before, key)).length;
  const removed = Object.keys(before).filter((key) => !Object.hasOwn(after, key)).length;
  const changed = Object.keys(before).filter((key) => Object.hasOwn(after, key) && after[key] !== before[key]).length;
  return `This adds ${count(added, "item")}, changes ${changed} and removes ${removed}.`;
}

/** The browser and the server both resolve these parts of a URL, so the variable would get another path. */
function checkPath(path) {
  if (path.split("/").some((part) => ["", ".", ".."].includes(part)))
    throw new Error(`The path ${path} is not valid: write names with one slash between them, such as app/db.`);
}

async function write(path, namespace, pairs, cas) {
  const { items, problem } = itemsOf(pairs);
  if (problem) throw new Error(problem);
  await put(`var/${encodePath(path)}`, { namespace, cas }, { Items: items });
}

export function Variables({ prefix }) {
  const list = useApi(
    "vars",
    { namespace: listedNamespace(), prefix: param("search") || prefix, per_page: PAGE_SIZE },
    { keep: true },
  );
  const namespaces = Object.keys(app.session.Namespaces).sort();
  const create = () => ({
    title: "Create a variable",
    fields: [
      { name: "namespace", label: "Namespace", options: namespaces, value: param("namespace") || namespaces[0] },
      { name: "path", label: "Path", required: true },
      itemsField([["", ""]]),
    ],
    effect: (values) => describeChange({}, values.items),
    async run({ namespace, path, items }) {
      checkPath(path);
      await write(path, namespace, items, 0).catch((error) => {
        throw error.status === 409 ? new Error(`The variable ${path} already exists.`) : error;
      });
      go(pageOf(path, namespace));
      return `Created ${path}.`;
    },
  });
  const denied = app.session.WritesVariables ? "" : "Needs a policy with the write capability on a variable path.";
  return html`
    <${Header} title="Variables"><${Action} label="Create" primary denied=${denied} dialog=${create} /><//>
    <div class="toolbar"><${Search} label="Path prefix" /><${NamespaceSelect} /></div>
    <${Load} from=${list}>${(rows) => html`
      <${Table} label="Variables" rows=${rows} rowKey=${(row) => `${row.Path}@${row.Namespace}`} empty="There are no variables here that this token may list." columns=${{
        Path: (row) => html`<a href=${pageOf(row.Path, row.Namespace)}>${row.Path}</a>`,
        Namespace: (row) => row.Namespace,
        Modified: (row) => ago(row.ModifyTime),
      }} />
      ${rows.length === PAGE_SIZE && html`<p class="muted">Only the first ${PAGE_SIZE} are shown. Enter a path prefix to find others.</p>`}`}
    <//>`;
}

function Secret({ name, value }) {
  const [isShown, setShown] = useState(false);
  useEffect(() => {
    const timer = isShown && setTimeout(() => setShown(false), REVEAL_MS);
    return () => clearTimeout(timer);
  }, [isShown]);
  const verb = isShown ? "Hide" : "Show";
  return html`<button aria-label="${verb} ${name}" onClick=${() => setShown(!isShown)}>${verb}</button> <code class="wrap">${isShown ? value : "••••••••"}</code>`;
}

export function Variable({ name }) {
  const [path, namespace] = splitName(name.replace(/(@[^/]+)\/edit$/, "$1"));
  const allowed = useApi("ui/variable-capabilities", { path, namespace });
  const lacking = (capability) =>
    !allowed.data || allowed.data.includes(capability)
      ? ""
      : `Needs the ${capability} capability on the variable path ${path}.`;
  const found = useApi(allowed.data && !lacking("read") && `var/${encodePath(path)}`, { namespace });
  const variable = found.data;
  const edit = () => ({
    label: "Save",
    title: `Edit ${path}`,
    subject: `the variable ${path}`,
    fields: [itemsField(Object.entries(variable.Items ?? {}))],
    effect: (values) => describeChange(variable.Items ?? {}, values.items),
    run: async (values) => (await write(path, namespace, values.items, variable.ModifyIndex), `Saved ${path}.`),
  });
  const destroy = () => ({
    title: `Delete ${path}?`,
    subject: `the variable ${path}`,
    effect: `This deletes ${count(Object.keys(variable.Items).length, "item")}. It cannot be undone.`,
    typed: () => path,
    async run() {
      await remove(`var/${encodePath(path)}`, { namespace, cas: variable.ModifyIndex });
      go(href("variables"));
      return `Deleted ${path}.`;
    },
  });
  return html`
    <${Header} title=${path} trail=${html`<a href=${href("variables")}>Variables</a> / ${namespace}`}>
      ${variable && html`<${Action} label="Edit" denied=${lacking("write")} dialog=${edit} /><${Action} label="Delete" danger denied=${lacking("destroy")} dialog=${destroy} />`}
    <//>
    <${Load} from=${allowed.data ? found : allowed} denied=${lacking("read")} missing="Variable not found.">${() => html`
      <${Facts} facts=${{ Created: ago(variable.CreateTime), Modified: ago(variable.ModifyTime), Lock: variable.Lock && `held, TTL ${variable.Lock.TTL}` }} />
      <${Table} label="Items" rows=${Object.entries(variable.Items ?? {})} rowKey=${([key]) => key} empty="The variable has no items." columns=${{
        Key: ([key]) => key,
        Value: ([key, value]) => html`<${Secret} name=${key} value=${value} />`,
      }} />`}
    <//>`;
}
