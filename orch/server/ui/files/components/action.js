// Buttons that change the cluster, and their confirmation dialog.
import { abandonWrites, isConflict, refresh } from "../lib/api.js";
import { dialogDrafts } from "../lib/drafts.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { app, notify, param, update } from "../lib/state.js";

const conflict = (subject) =>
  `Nothing was changed: ${subject} changed after you loaded it. Close this dialog and review its current state.`;
const KEPT = " The dialog will open with what you have typed.";
const ABANDONED = "You have stopped waiting. The request may or may not have been applied.";
const REJECTED = "The token has expired or is not valid. Copy what you need, close this dialog, and sign in again.";

/**
 * `denied` is the reason why the button is disabled. `dialog` returns the confirmation, or a promise of it:
 *   title    the question                     effect   what will happen, in numbers; a function of the field values
 *   fields   [{ name, label, type, value }]   typed    a name that the user must type; a function of the values
 *   details  more content                     run      (values, progress) => the message of success
 *   subject  the object that `run` checks and sets, for the message of a conflict
 * The dialog keeps the objects that were on screen when it opened, so `run` checks against what the user confirmed.
 */
export function Action({ label, denied, danger, primary, dialog }) {
  async function open() {
    if (denied) return notify(denied);
    try {
      update({ dialog: { label, danger, ...(await dialog()) } });
    } catch (error) {
      notify(error.message);
    }
  }
  const kind = danger ? "danger" : primary ? "primary" : "";
  return html`<button class=${kind} aria-disabled=${denied ? "true" : undefined} title=${denied || undefined} onClick=${open}>${label}</button>`;
}

/** A modal dialog. The browser traps the focus in it, and returns the focus afterwards. */
export function Modal({ label, onClose, isLocked, children }) {
  const element = useRef();
  useLayoutEffect(() => element.current.showModal(), []);
  return html`<dialog ref=${element} aria-label=${label} onClose=${onClose} onCancel=${(event) => isLocked && event.preventDefault()}>${children}</dialog>`;
}

export const closeModal = () => document.querySelector("dialog")?.close();

/** Keys with their values, which may have line breaks. `value` is a list of pairs. */
function Pairs({ label, value: pairs, onChange }) {
  const change = (at, pair) => onChange(pairs.with(at, pair));
  return html`<fieldset><legend>${label}</legend>
    ${pairs.map(
      ([key, text], at) => html`<div class="pair">
      <input name="key.${at}" aria-label="Key ${at + 1}" placeholder="Key" autocomplete="off" value=${key} onInput=${({ target }) => change(at, [target.value, text])} />
      <textarea name="value.${at}" aria-label="Value ${at + 1}" placeholder="Value" rows=${Math.min(8, text.split("\n").length)} spellcheck=${false} value=${text} onInput=${({ target }) => change(at, [key, target.value])} />
      <button type="button" aria-label="Remove item ${at + 1}" onClick=${() => onChange(pairs.toSpliced(at, 1))}>Remove</button>
    </div>`,
    )}
    <button type="button" onClick=${() => onChange([...pairs, ["", ""]])}>Add item</button>
  </fieldset>`;
}

function Field({ field: { label, type = "text", options, value: _, ...rest }, value, onChange }) {
  if (type === "pairs") return html`<${Pairs} label=${label} value=${value} onChange=${onChange} />`;
  const onInput = ({ target }) => onChange(type === "checkbox" ? target.checked : target.value);
  if (type === "checkbox")
    return html`<label class="check"><input type="checkbox" ...${rest} checked=${value} onInput=${onInput} /> ${label}</label>`;
  if (type === "textarea")
    return html`<label>${label}<textarea rows="10" spellcheck=${false} ...${rest} value=${value} onInput=${onInput} /></label>`;
  if (!options)
    return html`<label>${label}<input type=${type} autocomplete="off" ...${rest} value=${value} onInput=${onInput} /></label>`;
  return html`<label>${label}<select ...${rest} onInput=${onInput}>
    ${options.map((option) => html`<option selected=${option === value}>${option}</option>`)}
  </select></label>`;
}

/** Typed values outlast an error, Escape and a change of the page. Success drops them, as does Cancel without an error. */
export function Confirmation({ spec }) {
  const { title, label, danger, effect, details, fields = [], typed, subject, run } = spec;
  const initial = Object.fromEntries(fields.map(({ name, value = "" }) => [name, value]));
  const [draftKey] = useState(JSON.stringify([app.url.pathname, param("region"), title]));
  const [isRestored, setRestored] = useState(dialogDrafts.has(draftKey));
  const [values, setValues] = useState({ ...initial, ...dialogDrafts.get(draftKey) });
  const [progress, setProgress] = useState("");
  const [error, setError] = useState("");
  const attempt = useRef();
  const name = typed?.(values);
  const all = name ? [...fields, { name: "confirmation", label: `Type ${name} to confirm` }] : fields;
  const isBlocked = Boolean(progress || app.rejected) || (Boolean(name) && values.confirmation !== name);

  function change(field, value) {
    if (field !== "confirmation") dialogDrafts.set(draftKey, { ...dialogDrafts.get(draftKey), [field]: value });
    setValues((old) => ({ ...old, [field]: value }));
  }

  function discard() {
    dialogDrafts.delete(draftKey);
    setValues(initial);
    setRestored(false);
  }

  function fail(message) {
    setError(message);
    setProgress("");
  }

  async function submit(event) {
    event.preventDefault();
    if (isBlocked) return;
    attempt.current = new AbortController();
    const { signal } = attempt.current;
    const report = (text) => {
      signal.throwIfAborted(); // an action with several steps takes no further step
      setProgress(text);
    };
    setError("");
    report("Working…");
    try {
      const message = await run(values, report);
      dialogDrafts.delete(draftKey);
      if (app.dialog === spec) closeModal();
      notify(message);
    } catch (failure) {
      const kept = dialogDrafts.has(draftKey) ? KEPT : "";
      if (!signal.aborted) fail(isConflict(failure) && subject ? conflict(subject) + kept : failure.message);
    }
    refresh();
  }

  function abandon() {
    attempt.current.abort();
    abandonWrites();
    fail(ABANDONED);
  }

  function cancel() {
    if (!error) dialogDrafts.delete(draftKey);
    closeModal();
  }

  const alert = app.rejected ? REJECTED : error;
  return html`<${Modal} label=${title} isLocked=${Boolean(progress)} onClose=${() => app.dialog === spec && update({ dialog: null })}>
    <form onSubmit=${submit}>
      <h2>${title}</h2>
      ${isRestored && html`<p class="callout warn">This is what you typed before. <button type="button" onClick=${discard}>Discard it</button></p>`}
      ${all.map((field) => html`<${Field} key=${field.name} field=${field} value=${values[field.name] ?? ""} onChange=${(value) => change(field.name, value)} />`)}
      <p class="effect">${typeof effect === "function" ? effect(values) : effect}</p>
      ${details}
      ${alert && html`<p class="callout bad" role="alert">${alert}</p>`}
      <div class="actions">
        <span class="muted" role="status">${progress}</span>
        <button type="button" onClick=${progress ? abandon : cancel}>${progress ? "Stop waiting" : "Cancel"}</button>
        <button type="submit" class=${danger ? "danger" : "primary"} aria-disabled=${isBlocked ? "true" : undefined}>${label}</button>
      </div>
    </form>
  <//>`;
}
