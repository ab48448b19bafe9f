// Named data sets and models: the names, the versions of a name, and a version's lineage.
import { Facts, Header, Load, NamespaceSelect, Pager, Table } from "../components/basic.js";
import { DownloadButton } from "../components/download.js";
import { Graph } from "../components/graph.js";
import { listedNamespace, useApi } from "../lib/api.js";
import { ago, bytes, encode, jobHref, jobLink, number, shortCommit } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, param } from "../lib/state.js";

const POLL = { every: 5000 };
const MAX_RELATED = 50; // in each direction, as the server has it
const EMPTY = "There is no named data. Add some with orch data put, or with orch run -publish.";

/** `ref` is as the namespace `reader` writes it. */
const dataHref = (ref, reader) => href(`data/${encode(ref)}`, { namespace: reader });
const dataLink = (ref, reader, text = ref) => html`<a class="name" href=${dataHref(ref, reader)}>${text}</a>`;

const metadata = (version) =>
  Object.entries(version.Meta ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .join(", ");

export function DataNames() {
  const names = useApi("data", { namespace: listedNamespace() }, POLL);
  return html`
    <${Header} title="Data" />
    <div class="toolbar"><${NamespaceSelect} /></div>
    <${Load} from=${names}>${(rows) => html`
      <${Table} label="Named data" rows=${rows} rowKey=${(row) => `${row.Namespace} ${row.Ref}`} empty=${EMPTY} columns=${{
        Name: (row) => dataLink(row.Ref, row.Reader),
        Namespace: (row) => row.Namespace,
        Newest: (row) => number(row.Versions[0].Number),
        Size: (row) => bytes(row.Versions[0].Size),
        Created: (row) => ago(row.Versions[0].Time),
        Versions: (row) => number(row.VersionCount),
        "All versions": (row) => bytes(row.TotalSize),
        Tags: (row) => row.Tags.join(", "),
        "Shared with": (row) => row.SharedWith.join(", "),
      }} />`}
    <//>`;
}

/** An input that is not among the versions: the output of a job, or a version that is gone. */
function outsider(id, reader) {
  const [, job, output] = /^job:(.*)@\d+:(.*)$/.exec(id) ?? [];
  if (!job) return { id, after: [], detail: "deleted, or not shared", title: id, tone: "done" };
  return { id, name: job, after: [], detail: `output ${output}`, title: id, tone: "done", href: jobHref(job, reader) };
}

/** `owner` is the namespace of the version. No other namespace sees what the version was made from. */
function Lineage({ version, reader, owner }) {
  const related = useApi(`data/lineage/${encode(version.Ref)}`, { namespace: reader }, POLL).data;
  if (!related) return null;
  const isShared = owner !== reader;
  const alone = isShared
    ? `No version of namespace ${reader} was made from this version.`
    : "This version has no inputs, and no version was made from it.";
  const nodes = related.map(({ Ref, Size, JobID, Inputs }) => ({
    id: Ref,
    after: Inputs,
    detail: JobID ? `${bytes(Size)}, ${JobID}` : bytes(Size),
    title: `${Ref}${JobID && `, published by ${JobID}`}${Inputs.length ? `, from ${Inputs.join(", ")}` : ""}`,
    tone: "start",
    href: dataHref(Ref, reader),
  }));
  const others = new Set(related.flatMap((one) => one.Inputs).filter((id) => !related.some((one) => one.Ref === id)));
  nodes.push(...[...others].map((id) => outsider(id, reader)));
  return html`<h2>Lineage of ${version.Ref}</h2>
    ${isShared && html`<p class="muted">This version's inputs and its run are hidden: only namespace ${owner} may see them.</p>`}
    ${related.length > MAX_RELATED && html`<p class="muted">At most the nearest ${MAX_RELATED} versions in each direction are shown.</p>`}
    ${
      nodes.length > 1
        ? html`<${Graph} label="Lineage" nodes=${nodes} current=${version.Ref} />`
        : html`<p class="empty">${alone}</p>`
    }`;
}

function Files({ version, reader }) {
  const params = { namespace: reader, data: version.Ref, page: param("page") };
  const files = useApi("tree", params, { once: true, keep: true });
  return html`<h2>Files of ${version.Ref}</h2>
    <${Load} from=${files}>${(page) => html`
      <${Table} label="Files" rows=${page.Items} rowKey=${(row) => row.Name} columns=${{
        Path: (row) => row.Name,
        Size: (row) => (row.IsLink ? "" : bytes(row.Size)),
        Action: (row) => html`<${DownloadButton} tree=${{ namespace: reader, data: version.Ref }} file=${row} />`,
      }} />
      <${Pager} page=${page} />`}
    <//>`;
}

const versionOf = (name, wanted) =>
  name.Versions.find((version) => !wanted || `${version.Number}` === wanted || version.Tags.includes(wanted));

function Version({ name, wanted, reader }) {
  const version = versionOf(name, wanted);
  if (!version) return html`<p class="empty">${name.Ref} has no version ${wanted}.</p>`;
  const facts = {
    Version: version.Ref,
    Size: bytes(version.Size),
    Created: ago(version.Time),
    Note: version.Note,
    Metadata: metadata(version),
    Owner: version.Owner,
    Run: version.JobID && jobLink(version.JobID, reader),
    Commit: version.Commit && shortCommit(version.Commit),
    "In use by": version.Users.join(", "),
    "Shared with": name.SharedWith.join(", "),
  };
  return html`${warningsOf(version.Warnings)}<${Facts} facts=${facts} /><${Lineage} version=${version} reader=${reader} owner=${name.Namespace} />`;
}

const warningsOf = (texts) => texts?.map((text) => html`<p class="callout warn">Warning: ${text}</p>`);
const uses = (job, field) => job.TaskGroups.some((group) => group.Tasks.some((task) => task.Orch?.[field]?.length));

function JobInputs({ job }) {
  const inputs = useApi("data/inputs", { namespace: job.Namespace, job: job.ID }, POLL).data;
  if (!inputs?.length) return null;
  return html`<h2>Inputs</h2>
    <${Table} label="Inputs" rows=${inputs} rowKey=${(row) => `${row.Ref} ${row.Path}`} columns=${{
      Input: (row) => (row.Time && !row.Ref.startsWith("job:") ? dataLink(row.Ref, job.Namespace) : row.Ref),
      Path: (row) => row.Path,
      Origin: (row) => row.Origin,
      Created: (row) => row.Time > 0 && ago(row.Time),
    }} />`;
}

function JobVersions({ job }) {
  const names = useApi("data", { namespace: job.Namespace, job: job.ID }, POLL).data;
  const versions = names?.flatMap((name) => name.Versions);
  if (!versions?.length) return null;
  return html`<h2>Published</h2>
    ${warningsOf(versions.flatMap((version) => version.Warnings ?? []))}
    <${Table} label="Published" rows=${versions} rowKey=${(row) => row.Ref} columns=${{
      Version: (row) => dataLink(row.Ref, job.Namespace),
      Size: (row) => bytes(row.Size),
      Created: (row) => ago(row.Time),
      Tags: (row) => row.Tags.join(", "),
    }} />`;
}

/** The versions that a job reads, and those that it has published. A collected job has only its state record's lists. */
export function JobData({ job, record, isCollected }) {
  if (!isCollected)
    return html`${uses(job, "Inputs") && html`<${JobInputs} job=${job} />`}
      ${uses(job, "Publish") && html`<${JobVersions} job=${job} />`}`;
  const link = (ref) => (/^job:|:\/\//.test(ref) ? ref : dataLink(ref, job.Namespace));
  const table = (label, heading, refs) =>
    refs?.length > 0 && html`<h2>${label}</h2><${Table} label=${label} rows=${refs} columns=${{ [heading]: link }} />`;
  return html`${table("Inputs", "Input", record.Inputs)}${table("Published", "Version", record.Published)}`;
}

export function DataName({ reference }) {
  const [ref, wanted] = reference.split("@");
  const reader = param("namespace") || "default";
  const name = useApi(`data/name/${encode(ref)}`, { namespace: reader }, POLL);
  return html`
    <${Header} title=${ref} trail=${html`<a href=${href("data")}>Data</a>`} />
    <${Load} from=${name} missing="Namespace ${reader} has no data with this name.">${(found) => html`
      <${Version} name=${found} wanted=${wanted} reader=${reader} />
      <h2>Versions</h2>
      <${Table} label="Versions" rows=${found.Versions} rowKey=${(row) => row.Number} columns=${{
        Version: (row) => dataLink(row.Ref, reader),
        Size: (row) => bytes(row.Size),
        Created: (row) => ago(row.Time),
        Tags: (row) => row.Tags.join(", "),
        Note: (row) => [row.Note?.split("\n")[0], metadata(row)].filter(Boolean).join("; "),
        Run: (row) => row.JobID && jobLink(row.JobID, reader),
        Inputs: (row) => (found.Namespace === reader ? row.Inputs.join(", ") : html`<span class="muted">hidden</span>`),
        "In use by": (row) => row.Users.join(", "),
      }} />
      ${versionOf(found, wanted) && html`<${Files} key=${versionOf(found, wanted).Ref} version=${versionOf(found, wanted)} reader=${reader} />`}`}
    <//>`;
}
