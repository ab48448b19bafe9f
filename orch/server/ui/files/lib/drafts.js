// The editor's unsubmitted text. A draft lasts until it is run or discarded, the user signs out, or the tab closes.
import { app, param } from "./state.js";

const PREFIX = "orch.draft ";

/** A draft belongs to the token that typed it, because a job file may hold secrets. */
export const draftKey = (job) =>
  PREFIX + JSON.stringify([app.session.Token?.AccessorID, param("region"), job?.Namespace, job?.ID]);
export const loadDraft = (key) => JSON.parse(sessionStorage.getItem(key));
export const dropDraft = (key) => sessionStorage.removeItem(key);
export const dropDrafts = () =>
  Object.keys(sessionStorage)
    .filter((key) => key.startsWith(PREFIX))
    .forEach(dropDraft);

/** Returns whether the browser had room for the draft. */
export function saveDraft(key, draft) {
  try {
    sessionStorage.setItem(key, JSON.stringify(draft));
    return true;
  } catch {
    dropDraft(key);
    return false;
  }
}
