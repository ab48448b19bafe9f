// An endpoint: how to call it, and its last hour of traffic.
import { Code, Facts, Load, chip } from "../components/basic.js";
import { SAMPLE_MS, StepChart } from "../components/chart.js";
import { useApi } from "../lib/api.js";
import { duration, encode, number, sum } from "../lib/format.js";
import { html } from "../lib/html.js";

const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
const latency = (seconds) => (seconds < 1 ? `${number(seconds * 1000, 1)} ms` : `${number(seconds, 1)} s`);
const HOUR_NS = 3600e9;
const whole = (value) => number(value);

function Curl({ endpoint: { Name, Namespace, URLs, Check, NeedsToken, HasClusterCertificate } }) {
  const words = [
    "curl",
    HasClusterCertificate && "--cacert ca.pem",
    NeedsToken && '-H "Authorization: Bearer $TOKEN"',
    quoted(URLs[0] + (Check || "/")),
  ];
  return html`
    <${Code} label="Example request"><span class="wrap select-all">${words.filter(Boolean).join(" ")}</span><//>
    ${NeedsToken && html`<p class="muted">Create a token with <code class="wrap select-all">${`TOKEN=$(orch endpoint token -namespace ${Namespace} ${quoted(Name)})`}</code></p>`}
    ${HasClusterCertificate && html`<p class="muted"><code>ca.pem</code> is the cluster's CA certificate, whose path <code>orch endpoint status</code> prints.</p>`}`;
}

function Traffic({ endpoint: { Points, Step, Healthy } }) {
  const column = (name) => Points.map((point) => point[name]);
  const isWholeHour = Points.length * Step >= HOUR_NS;
  const period = isWholeHour
    ? "in the last hour"
    : `since ${new Date(Points[0].Time / 1e6).toLocaleTimeString("en-GB")}`;
  const steps = { times: column("Time"), step: Step };
  const counted = (name) => html`<${StepChart} ...${steps} title=${name} lines=${[column(name)]} unit=${whole} isCount>
    per ${duration(Step / 1e9)}, ${number(sum(column(name)))} ${period}
  <//>`;
  const latencies = ["LatencyMedian", "LatencyP99"].map((name) => column(name).map((value) => value || null));
  const last = Points.findLast((point) => point.LatencyMedian);
  return html`<div class="cards charts">
    ${counted("Requests")}
    <${StepChart} ...${steps} title="Latency" lines=${latencies} unit=${latency}>
      ${last ? `last median ${latency(last.LatencyMedian)}, p99 (dashed) ${latency(last.LatencyP99)}` : `no response ${period}`}
    <//>
    ${counted("Errors")}
    <${StepChart} ...${steps} title="Replicas" lines=${[column("Replicas")]} unit=${whole} isCount>${Healthy ? `${number(Healthy)} healthy` : "none now"}<//>
  </div>
  ${!isWholeHour && html`<p class="muted">The server counts requests since its last restart, or since the endpoint's creation.</p>`}`;
}

/** Which release takes the requests, and what has become of a later release. */
function Releases({ release: { Version, Verdict, ServingVersion, Cause } }) {
  const revert = ServingVersion > Version ? ", a revert to the last ready release" : "";
  const waitsFor = Verdict === "pending" && Cause;
  return html`<${Facts} facts=${{
    Serving: Number.isInteger(ServingVersion) ? `v${ServingVersion}${revert}` : "no release",
    "Latest release": html`v${Version} ${chip(Verdict)} ${waitsFor}`,
  }} />`;
}

export function Endpoint({ job, release }) {
  const status = useApi(`endpoint/${encode(job.ID)}`, { namespace: job.Namespace }, { every: SAMPLE_MS });
  return html`<h2>Endpoint</h2>${release && html`<${Releases} release=${release} />`}<${Load} from=${status}>${(
    endpoint,
  ) => html`
    ${endpoint.State === "sleeping" && html`<p class="callout">The endpoint is sleeping. The next request starts a replica, and waits until that replica is ready.</p>`}
    ${endpoint.Problems.map((problem) => html`<p class="callout warn">${problem}</p>`)}
    <${Facts} facts=${{
      Replicas: endpoint.Count ? `${number(endpoint.Healthy)} of ${number(endpoint.Count)} healthy` : "none",
      Range: `${number(endpoint.MinReplicas)} to ${number(endpoint.MaxReplicas)}`,
      Requests: `${number(endpoint.Open)} open, ${number(endpoint.Waiting)} waiting`,
      URL: endpoint.URLs.length > 0 && endpoint.URLs.map((url) => html`<div class="select-all">${url}</div>`),
    }} />
    ${endpoint.URLs.length > 0 && endpoint.State !== "stopped" && html`<${Curl} endpoint=${endpoint} />`}
    <${Traffic} endpoint=${endpoint} />`}
  <//>`;
}
