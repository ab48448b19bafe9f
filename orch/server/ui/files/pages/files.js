// The files of an allocation.
import { Code, Load, Table } from "../components/basic.js";
import { apiUrl, lacks, send, useApi } from "../lib/api.js";
import { ago, bytes, download, encodePath } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/html.js";
import { href, notify } from "../lib/state.js";

const PREVIEW_BYTES = 64 * 1024;

/** Each new `stat` reads the content again, because a file can change and keep its size and its time. */
function Preview({ alloc, path, stat }) {
  const size = stat.Size;
  const [isTail, setTail] = useState(false);
  const [preview, setPreview] = useState({});
  const offset = isTail ? Math.max(0, size - PREVIEW_BYTES) : 0;
  const read = (verb, params) => send("GET", apiUrl(`client/fs/${verb}/${alloc.ID}`, { path, ...params }));
  useEffect(() => {
    read("readat", { offset, limit: PREVIEW_BYTES })
      .then((response) => response.text())
      .then(
        (data) => setPreview({ data }),
        (error) => setPreview({ error }),
      );
  }, [offset, stat]);
  const save = () =>
    read("cat")
      .then((response) => download(response, path.split("/").at(-1)))
      .catch((error) => notify(error.message));
  return html`
    <div class="toolbar">
      <span>${bytes(size)}${size > PREVIEW_BYTES && `, showing the ${isTail ? "last" : "first"} ${bytes(PREVIEW_BYTES)}`}</span>
      ${size > PREVIEW_BYTES && html`<button onClick=${() => setTail(!isTail)}>Show the ${isTail ? "start" : "end"}</button>`}
      <button onClick=${save}>Download</button>
    </div>
    <${Load} from=${preview}>${(text) => (text.includes("\0") || !text ? html`<p class="empty">The file is ${text ? "binary" : "empty"}.</p>` : html`<${Code} label=${path}>${text}<//>`)}<//>`;
}

export function Files({ alloc, task, path: inside }) {
  const parts = [task, ...(inside ?? "").split("/")].filter(Boolean);
  const path = `/${parts.join("/")}`;
  const link = (names, text) =>
    html`<a href=${href(`allocations/${alloc.ID}/fs/${encodePath(names.join("/"))}`)}>${text}</a>`;
  const denied = lacks(alloc.Namespace, "read-fs");
  const stat = useApi(!denied && `client/fs/stat/${alloc.ID}`, { path }, { every: 5000 });
  const list = useApi(stat.data?.IsDir && `client/fs/ls/${alloc.ID}`, { path }, { every: 5000 });
  const columns = {
    Name: (file) => link([...parts, file.Name], file.Name + (file.IsDir ? "/" : "")),
    Mode: (file) => html`<code>${file.FileMode}</code>`,
    Size: (file) => (file.IsDir ? "" : bytes(file.Size)),
    Modified: (file) => ago(file.ModTime),
  };
  return html`
    <h2>${link([], "Allocation directory")}${parts.map((name, at) => html` / ${link(parts.slice(0, at + 1), name)}`)}</h2>
    <${Load} from=${stat} denied=${denied}>${({ IsDir }) =>
      IsDir
        ? html`<${Load} from=${list}>${(files) => html`<${Table} label="Files" rows=${files ?? []} rowKey=${(file) => file.Name} columns=${columns} empty="The directory is empty." />`}<//>`
        : html`<${Preview} alloc=${alloc} path=${path} stat=${stat.data} />`}
    <//>`;
}
