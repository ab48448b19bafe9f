// Unsubmitted text. A draft lasts until it is submitted or discarded, the user signs out, or the tab closes.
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

/** The editor's drafts of one token, as `[job ID, draft]`. The ID is null for a new job. */
export function draftsOf(accessor) {
  const keys = Object.keys(sessionStorage).filter((key) => key.startsWith(PREFIX));
  return keys.flatMap((key) => {
    const [owner, , , id] = JSON.parse(key.slice(PREFIX.length));
    return owner === accessor ? [[id, loadDraft(key)]] : [];
  });
}

/** What was typed into dialogs, by page and title. These values may be secrets, so they stay in memory. */
export const dialogDrafts = new Map();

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
