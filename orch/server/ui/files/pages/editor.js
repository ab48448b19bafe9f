// The job editor. Run submits exactly the text that was planned, over the job version that was planned against.
import { Action } from "../components/action.js";
import { Header, Select, optionsOf } from "../components/basic.js";
import { Diff, planEffect } from "../components/diff.js";
import { Placement } from "../components/placement.js";
import { coloured } from "../components/syntax.js";
import { get, lacks, put } from "../lib/api.js";
import { draftKey, dropDraft, loadDraft, saveDraft } from "../lib/drafts.js";
import { encode, jobHref, number } from "../lib/format.js";
import { html, useRef, useState } from "../lib/html.js";
import { app, go, href } from "../lib/state.js";

const LINE_HEIGHT = 20;
const EXAMPLE = `job "example" {
  group "clock" {
    count = 1

    task "clock" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "while true; do date; sleep 5; done"]
      }

      resources {
        cpu    = 50
        memory = 64
      }
    }
  }
}
`;

const parse = ({ text, variables, flags }, namespace) =>
  put("ui/parse", { namespace }, { Source: text, Variables: variables, VariableFlags: flags });
const countOf = (group) => group.Count ?? group.Scaling?.Min ?? 1;

/** The groups that were scaled away from their count in the stored file, and whose count the edit has not changed. */
function scaledGroups(wanted, stored, current) {
  if (!stored || current.Orch?.Endpoint) return []; // an endpoint keeps its count by itself
  return (wanted.TaskGroups ?? []).flatMap((group) => {
    const [before, live] = [stored, current].map((job) => job.TaskGroups?.find(({ Name }) => Name === group.Name));
    const isScaled = before && live && countOf(before) === countOf(group) && live.Count !== countOf(group);
    return isScaled ? [{ name: group.Name, written: countOf(group), count: live.Count }] : [];
  });
}

function withCounts(job, scaled) {
  const counts = new Map(scaled.map(({ name, count }) => [name, count]));
  const counted = (group) => (counts.has(group.Name) ? { ...group, Count: counts.get(group.Name) } : group);
  return scaled.length ? { ...job, TaskGroups: job.TaskGroups.map(counted) } : job;
}

/** The problems of the form's text, or its plan. `edited` is the job that the editor was opened on, with its `original` form. */
async function makePlan(form, edited, original) {
  const { Job: parsed, Format, Problems } = await parse(form, edited?.Namespace ?? "*");
  if (!parsed) return { problems: Problems };
  const namespace = parsed.Namespace || form.namespace;
  const denied = lacks(namespace, "submit-job", "plan-job");
  if (denied) throw new Error(denied);
  const path = `job/${encode(parsed.ID)}`;
  const isSameJob = edited?.ID === parsed.ID && edited.Namespace === namespace;
  const current = isSameJob && (await get(path, { namespace }));
  const scaled = current ? scaledGroups(parsed, (await parse(original, namespace)).Job, current) : [];
  const Job = form.usesFileCounts ? parsed : withCounts(parsed, scaled);
  const plan = await put(`${path}/plan`, { namespace }, { Job, Diff: true, Explain: true });
  if (current && plan.JobModifyIndex !== current.JobModifyIndex)
    throw new Error("The job has just changed. Plan again.");
  const overtaken = current && current.JobModifyIndex !== form.index && current;
  const Submission = { Source: form.text, Variables: form.variables, VariableFlags: form.flags, Format };
  return { plan, Job, namespace, overtaken, scaled, Submission };
}

function Scaled({ scaled, usesFileCounts, onChange }) {
  const describe = ({ name, written, count }) =>
    usesFileCounts
      ? `Group ${name} was scaled to ${number(count)}, and returns to the file's count of ${number(written)}. `
      : `Group ${name} keeps the count of ${number(count)} to which it was scaled; the file says ${number(written)}. `;
  return html`<p class="callout warn">${scaled.map(describe)}
    <button onClick=${() => onChange(!usesFileCounts)}>${usesFileCounts ? "Keep the scaled counts" : "Use the file's counts"}</button>
  </p>`;
}

/** The values of `-var` flags stay flags, because only a variable's type says whether such a value is a string. */
function Flags({ flags, onChange }) {
  const without = (removed) => Object.fromEntries(Object.entries(flags).filter(([name]) => name !== removed));
  return Object.entries(flags).map(
    ([name, value]) => html`<div class="pair" key=${name}>
    <code>-var ${name}</code>
    <textarea name="flag.${name}" aria-label="Value of ${name}" rows="1" spellcheck=${false} value=${value} onInput=${({ target }) => onChange({ ...flags, [name]: target.value })} />
    <button aria-label="Remove ${name}" onClick=${() => onChange(without(name))}>Remove</button>
  </div>`,
  );
}

/** The namespaces in which the token may run a job, with `default` first. */
function usableNamespaces() {
  const names = Object.keys(app.session.Namespaces).filter((name) => !lacks(name, "submit-job", "register-job"));
  return names.sort().sort((name, other) => (other === "default") - (name === "default"));
}

function Plan({ plan, overtaken }) {
  return html`
    ${overtaken && html`<p class="callout warn" role="alert">The job changed to version ${overtaken.Version} while you were editing. The changes below are against that version, and may undo it.</p>`}
    <p class="callout ${plan.FailedTGAllocs ? "warn" : "ok"}" role="status">${planEffect(plan)}</p>
    ${plan.Warnings && html`<p class="callout warn">${plan.Warnings}</p>`}
    <${Diff} diff=${plan.Diff} />
    <${Placement} failed=${plan.FailedTGAllocs} explanations=${plan.Explanations} />`;
}

export function Editor({ job, source = { Source: EXAMPLE } }) {
  const key = draftKey(job);
  const namespaces = job ? [job.Namespace] : usableNamespaces();
  const original = {
    text: source.Source,
    variables: source.Variables ?? "",
    flags: source.VariableFlags ?? {},
    namespace: namespaces[0] ?? "default",
    index: source.JobModifyIndex,
    usesFileCounts: false,
  };
  const [draft, setDraft] = useState(() => loadDraft(key));
  const form = { ...original, ...draft };
  const { text, variables, flags, isKept } = form;
  const contentOf = (from) =>
    JSON.stringify([from.text, from.variables, from.flags, from.namespace, from.usesFileCounts]);
  const discard = () => (dropDraft(key), setDraft(null));
  function edit(changes) {
    const next = { ...form, isKept: true, ...changes };
    if (contentOf(next) === contentOf(original)) discard();
    else setDraft({ ...next, isKept: saveDraft(key, next) });
    return next;
  }
  const [checked, setChecked] = useState({});
  const [area, variablesArea, gutter, colours] = [useRef(), useRef(), useRef(), useRef()];
  function onScroll({ target }) {
    gutter.current.scrollTop = target.scrollTop;
    colours.current.style.translate = `${-target.scrollLeft}px ${-target.scrollTop}px`;
  }
  const result = checked.content === contentOf(form) ? checked : {};
  const problems = result.problems ?? [];

  async function check(planned) {
    const content = contentOf(planned);
    setChecked({ content, isBusy: true });
    const found = await makePlan(planned, job, original).catch((error) => ({ problems: [{ Message: error.message }] }));
    setChecked((latest) => (latest.content === content ? { content, ...found } : latest));
  }

  function jumpTo({ InVariables, Line, Column }) {
    const element = (InVariables ? variablesArea : area).current;
    const earlier = element.value.split("\n").slice(0, Line - 1);
    const offset = earlier.reduce((total, line) => total + line.length + 1, 0) + Column - 1;
    element.focus();
    element.setSelectionRange(offset, offset);
    element.scrollTop = (Line - 5) * LINE_HEIGHT;
  }

  const { plan, Job, namespace, Submission } = result;
  const dialog = () => ({
    title: `Run ${Job.ID} in namespace ${namespace}?`,
    subject: `the job ${Job.ID}`,
    effect: planEffect(plan),
    async run() {
      await put("jobs", { namespace }, { Job, Submission, EnforceIndex: true, JobModifyIndex: plan.JobModifyIndex });
      dropDraft(key);
      go(jobHref(Job.ID, namespace));
      return `Submitted ${Job.ID}.`;
    },
  });
  return html`
    ${!job && html`<${Header} title="Run a job" trail=${html`<a href=${href("jobs")}>Jobs</a>`} />`}
    <div class="split">
      <section>
        <h2>Job file (HCL or JSON)</h2>
        <div class="editor">
          <div class="gutter" ref=${gutter} aria-hidden="true">
            ${text.split("\n").map((_, at) => html`<div class=${problems.some((one) => !one.InVariables && one.Line === at + 1) ? "bad" : ""}>${at + 1}</div>`)}
          </div>
          <div class="layers">
            <pre ref=${colours} aria-hidden="true">${coloured(text)}</pre>
            <textarea ref=${area} name="source" aria-label="Job file" spellcheck=${false} value=${text} onInput=${(event) => edit({ text: event.target.value })} onScroll=${onScroll} />
          </div>
        </div>
        ${
          draft &&
          html`<p class=${isKept ? "muted" : "warn"}>
          ${isKept ? "This draft is kept until you run it or close the tab." : "This draft is too large to keep: leaving the page loses it."}${" "}
          <button onClick=${discard}>Discard draft</button>
        </p>`
        }
        <details open=${Boolean(original.variables || variables || Object.keys(flags).length) || undefined}>
          <summary>Variables</summary>
          <${Flags} flags=${flags} onChange=${(changed) => edit({ flags: changed })} />
          <textarea ref=${variablesArea} name="variables" aria-label="Variables" rows="4" placeholder='name = "value"' spellcheck=${false} value=${variables} onInput=${(event) => edit({ variables: event.target.value })} />
        </details>
      </section>
      <section>
        <h2>Plan</h2>
        <div class="actions">
          ${!job && namespaces.length > 0 && html`<${Select} label="Namespace" value=${form.namespace} options=${optionsOf(namespaces)} onChange=${(chosen) => edit({ namespace: chosen })} />`}
          <button class=${plan ? "" : "primary"} aria-disabled=${result.isBusy ? "true" : undefined} onClick=${() => result.isBusy || check(form)}>Plan</button>
          <${Action} label="Run" primary denied=${plan ? lacks(namespace, "submit-job", "register-job") : "Plan the current text first."} dialog=${dialog} />
        </div>
        ${problems.map(
          (problem) => html`<p class="callout bad" role="alert">
          ${problem.Line > 0 && html`<button class="plain" onClick=${() => jumpTo(problem)}>${problem.InVariables ? "Variables, line" : "Line"} ${problem.Line}</button>`} ${problem.Message}${problem.Hint && `\n${problem.Hint}`}
        </p>`,
        )}
        ${result.scaled?.length > 0 && html`<${Scaled} scaled=${result.scaled} usesFileCounts=${form.usesFileCounts} onChange=${(usesFileCounts) => check(edit({ usesFileCounts }))} />`}
        ${plan ? html`<${Plan} ...${result} />` : !problems.length && html`<p class="empty">${result.isBusy ? "Planning…" : "Plan checks the file and shows what running it would change."}</p>`}
      </section>
    </div>`;
}
