// The download of one file of a stored tree: a run's output, or a file of a version of named data.
import { apiUrl, send } from "../lib/api.js";
import { download } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { notify } from "../lib/state.js";

const MAX_DOWNLOAD_BYTES = 2 ** 30; // the browser holds the whole file before it saves the file

/** Several items of an array may write one path. */
export const labelOf = (file) => (file.Item === undefined ? file.Name : `${file.Name} (item ${file.Item})`);

/** `tree` has the parameters that name the tree. */
export function DownloadButton({ tree, file }) {
  const [isLoading, setLoading] = useState(false);
  if (file.IsLink) return html`<span class="muted">symbolic link</span>`;
  if (file.Size > MAX_DOWNLOAD_BYTES) return html`<span class="muted">too large for the browser</span>`;
  const save = () => {
    setLoading(true);
    send("GET", apiUrl("tree/file", { ...tree, name: file.Name, item: String(file.Item ?? "") }))
      .then((response) => download(response, file.Name.split("/").at(-1)))
      .catch((error) => notify(`Cannot download ${file.Name}: ${error.message}`))
      .finally(() => setLoading(false));
  };
  return html`<button onClick=${save} disabled=${isLoading} aria-label="Download ${labelOf(file)}">${isLoading ? "Downloading…" : "Download"}</button>`;
}
