// An allocation: its tasks, log, resource use, events and files.
import { Action } from "../components/action.js";
import { AllocationList } from "../components/allocations.js";
import {
  Denied,
  Facts,
  Header,
  Load,
  NamespaceSelect,
  Select,
  Table,
  Tabs,
  chip,
  optionsOf,
  toneOf,
} from "../components/basic.js";
import { Chart, CpuChart, DeviceCharts, SAMPLE_MS, UNITS, afterHistory, seriesOf } from "../components/chart.js";
import { CheckTable } from "../components/checks.js";
import { Log } from "../components/logs.js";
import { lacks, listedNamespace, put, useApi } from "../lib/api.js";
import { ago, allocLink, count, encode, jobLink, millis, nodeLink, short, sum } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { eventText, rounded } from "../lib/messages.js";
import { app, go, href, param, setParams } from "../lib/state.js";
import { Files } from "./files.js";
import { useIsCollected } from "./job-history.js";

const SIGNALS = ["SIGHUP", "SIGINT", "SIGTERM", "SIGUSR1", "SIGUSR2", "SIGQUIT", "SIGKILL"];
const tasksOf = (alloc) => Object.entries(alloc.TaskStates ?? {}).map(([Name, state]) => ({ Name, ...state }));
const isLive = (alloc) => ["pending", "running", "unknown"].includes(alloc.ClientStatus);

export const Allocations = () =>
  html`<${Header} title="Allocations"><${NamespaceSelect} /><//><${AllocationList} namespace=${listedNamespace()} />`;

/** On the page of a `task`, Restart and Signal are for that task. */
function Actions({ alloc, task: shown }) {
  const running = tasksOf(alloc)
    .filter((task) => task.State === "running")
    .map((task) => task.Name);
  const denied = lacks(alloc.Namespace, "alloc-lifecycle");
  const idle = running.length ? "" : "No task is running.";
  const subject = `the allocation ${alloc.Name}`;
  const ask = async (path, body, message) => (
    await put(path, { namespace: alloc.Namespace, if_match: alloc.AllocModifyIndex }, body), message
  );
  const chosen = running.includes(shown) ? shown : undefined;
  const restart = () => ({
    title: `Restart ${chosen ? `the task ${chosen} of ` : ""}${alloc.Name}?`,
    subject,
    effect: `This restarts ${count(chosen ? 1 : running.length, "task")} in place on ${alloc.NodeName}.`,
    run: () =>
      ask(
        `client/allocation/${alloc.ID}/restart`,
        { TaskName: chosen },
        `Restarted the ${chosen ? "task" : "allocation"}.`,
      ),
  });
  const signal = () => ({
    title: `Send a signal to ${alloc.Name}?`,
    subject,
    fields: [
      { name: "Task", label: "Task", options: running, value: chosen ?? running[0] },
      { name: "Signal", label: "Signal", options: SIGNALS, value: SIGNALS[0] },
    ],
    effect: (values) => `This sends ${values.Signal} to 1 task.`,
    run: (values) => ask(`client/allocation/${alloc.ID}/signal`, values, `Sent ${values.Signal}.`),
  });
  const stop = () => ({
    title: `Stop ${alloc.Name}?`,
    subject,
    effect: `This stops ${count(running.length, "running task")} on ${alloc.NodeName}. The scheduler places 1 replacement.`,
    run: () => ask(`allocation/${alloc.ID}/stop`, {}, "Stopped the allocation."),
  });
  return html`
    <${Action} label="Restart" denied=${denied || idle} dialog=${restart} />
    <${Action} label="Signal" denied=${denied || idle} dialog=${signal} />
    <${Action} label="Stop" danger denied=${denied} dialog=${stop} />`;
}

function terminalLink(alloc, health, task) {
  if (task.State !== "running") return "";
  if (!health.ExecTasks.includes(task.Name))
    return html`<span class="muted">${lacks(alloc.Namespace, "alloc-exec") || lacks(alloc.Namespace, "alloc-node-exec")}</span>`;
  const path = ["exec", alloc.JobID, alloc.TaskGroup, task.Name].map(encode).join("/");
  return html`<a href=${href(path, { allocation: alloc.ID, namespace: alloc.Namespace })}>Terminal</a>`;
}

function Logs({ alloc, health, task }) {
  const tasks = tasksOf(alloc);
  const [initial] = useState({ task: health.Task, type: toneOf(health.Status) === "bad" ? "stderr" : "stdout" });
  const chosen = tasks.find((one) => one.Name === (task ?? initial.task)) ?? tasks[0];
  const type = param("type") || initial.type;
  const denied = lacks(alloc.Namespace, "read-logs", "read-fs");
  if (denied) return html`<${Denied} reason=${denied} />`;
  const hasStarted =
    chosen?.Restarts || chosen?.Events?.some((event) => event.Type === "Started") || chosen?.State === "running";
  const choose = (name) => go(href(`allocations/${alloc.ID}/${encode(name)}/logs`, { type }));
  const tasksMenu =
    tasks.length > 1 &&
    html`<${Select} label="Task" value=${chosen.Name} options=${optionsOf(tasks.map((one) => one.Name))} onChange=${choose} />`;
  if (!hasStarted) return html`${tasksMenu}<p class="empty">The task has not started, so it has no log.</p>`;
  return html`
    <h2>${type} of ${chosen.Name}</h2>
    <${Log} key="${chosen.Name} ${type}" allocId=${alloc.ID} task=${chosen.Name} type=${type} isLive=${chosen.State !== "dead"}>
      ${tasksMenu}
      <${Select} label="Stream" value=${type} options=${optionsOf(["stdout", "stderr"])} onChange=${(value) => setParams({ type: value })} />
    <//>`;
}

function Charts({ alloc }) {
  const stats = useApi(`client/allocation/${alloc.ID}/stats`, { namespace: alloc.Namespace }, { every: SAMPLE_MS });
  const history = useApi(`ui/usage/allocation/${alloc.ID}`, { namespace: alloc.Namespace }, { once: true });
  const reserved = Object.values(alloc.AllocatedResources.Tasks);
  return html`<h2>Resource use</h2><${Load} from=${afterHistory(stats, history)}>${({
    ResourceUsage: use,
  }) => html`<div class="cards charts">
    <${CpuChart} title="CPU" sample=${use} past=${seriesOf(history.data, "Load")} value=${use.CpuStats.TotalTicks} limit=${sum(reserved.map((one) => one.Cpu.CpuShares))} speed=${app.session.CoreMHz} />
    <${Chart} title="Memory" sample=${use} past=${seriesOf(history.data, "MemoryMB")} value=${(use.MemoryStats.RSS || use.MemoryStats.Usage) / 2 ** 20} limit=${sum(reserved.map((one) => one.Memory.MemoryMB))} unit=${UNITS.memory} />
    <${DeviceCharts} sample=${use} points=${history.data} groups=${use.DeviceStats} />
  </div>`}<//>`;
}

function Timeline({ alloc }) {
  const events = tasksOf(alloc).flatMap((task) => (task.Events ?? []).map((event) => ({ ...event, task: task.Name })));
  const tone = (event) =>
    event.FailsTask || event.ExitCode || event.DriverError
      ? "bad"
      : ({ Started: "ok", Restarting: "warn" }[event.Type] ?? "done");
  if (!events.length) return html`<p class="empty">The node has reported no events yet.</p>`;
  return html`<ol class="timeline" aria-label="Events, newest first">
    ${events
      .reverse()
      .sort((a, b) => b.Time - a.Time)
      .map(
        (event) =>
          html`<li class=${tone(event)}>${ago(event.Time)} <b>${event.Type}</b> <span>${event.task}: ${eventText(event)}</span></li>`,
      )}
  </ol>`;
}

function Summary({ alloc, health, task }) {
  return html`
    <${Table} label="Tasks" rows=${tasksOf(alloc)} rowKey=${(row) => row.Name} empty="The node has not started the tasks yet." columns=${{
      Task: (row) => html`<a href=${href(`allocations/${alloc.ID}/${encode(row.Name)}`)}>${row.Name}</a>`,
      Status: (row) =>
        chip(
          row.Name === health.Task && health.Status === "crash loop"
            ? health.Status
            : row.Failed
              ? "failed"
              : row.State === "dead"
                ? millis(row.StartedAt)
                  ? "exited"
                  : "not started"
                : row.State,
        ),
      Restarts: (row) => row.Restarts,
      Started: (row) => ago(row.StartedAt),
      Shell: isLive(alloc) && ((row) => terminalLink(alloc, health, row)),
    }} />
    ${alloc.Checks && html`<h2>Checks</h2><${CheckTable} label="Checks" checks=${alloc.Checks} />`}
    <${Logs} alloc=${alloc} health=${health} task=${task} />
    ${alloc.ClientStatus === "running" && html`<${Charts} alloc=${alloc} />`}
    <h2>Events</h2>
    <${Timeline} alloc=${alloc} />`;
}

export function Allocation({ id, task, tab, path }) {
  const summary = useApi(`ui/allocation/${encode(id)}`);
  const health = summary.data;
  const full = useApi(health && `allocation/${id}`, { namespace: health?.Namespace });
  const alloc = full.data;
  const isCollected = useIsCollected(
    alloc?.JobID,
    alloc?.Namespace,
    Boolean(alloc) && !isLive(alloc) && !lacks(alloc.Namespace, "list-jobs"),
  );
  const logTask = task ?? (health?.Task || Object.keys(alloc?.TaskStates ?? {})[0]);
  const tabs = {
    Overview: href(`allocations/${id}`),
    Logs: logTask && href(`allocations/${id}/${encode(logTask)}/logs`),
    Files: !isCollected && href(`allocations/${id}/fs`),
  };
  const [current, Content] = tab === "logs" ? ["Logs", Logs] : tab === "fs" ? ["Files", Files] : ["Overview", Summary];
  const trail = health && html`${jobLink(health.JobID, health.Namespace)} / allocation ${short(id)}`;
  return html`
    <${Header} title=${health?.Name ?? `Allocation ${short(id)}`} status=${health?.Status} trail=${trail}>
      ${alloc && isLive(alloc) && html`<${Actions} alloc=${alloc} task=${task} />`}
    <//>
    <${Load} from=${health ? full : summary} missing="Allocation not found. It may have been garbage-collected, or the token may not read it.">${() => html`
      ${toneOf(health.Status) === "bad" && html`<p class="callout bad">${health.Task && `Task ${health.Task}: `}${rounded(health.Cause)}</p>`}
      ${toneOf(health.Status) !== "bad" && alloc.Termination && alloc.Termination.Reason !== "success" && html`<p class="callout">Stopped: ${rounded(health.Cause)}</p>`}
      <${Facts} facts=${{
        Node: nodeLink(alloc.NodeID, alloc.NodeName),
        Version: html`v${health.JobVersion} ${health.Canary && chip("canary")}`,
        Created: ago(alloc.CreateTime),
        Ports: alloc.AllocatedResources?.Shared.Ports?.map((port) => `${port.Label} ${port.HostIP}:${port.Value}`).join(
          ", ",
        ),
        Replaces: allocLink(alloc.PreviousAllocation),
        "Replaced by": allocLink(alloc.NextAllocation),
        Termination: alloc.Termination?.Reason.replace("oom", "out of memory").replaceAll("_", " "),
        ID: html`<span class="id">${id}</span>`,
      }} />
      <${Tabs} label="Allocation" tabs=${tabs} current=${current} />
      <${Content} alloc=${alloc} health=${health} task=${task} path=${path} />`}
    <//>`;
}
