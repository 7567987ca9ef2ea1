// Derives a short state from the status of an object, or from a cell of its row.
// `assess` in explanation.ts corrects it by the answer of `rutter why`.
import { conditionsOf, isKind } from "../api/objects";
import type { Condition, ContainerStatus, KubeObject, Termination } from "../api/objects";

export type Level = "good" | "warn" | "bad" | "idle";

export interface Health {
  level: Level;
  text: string;
}

export const STOPPED: Health = { level: "idle", text: "No pods" };
export const CORDONED: Health = { level: "warn", text: "Cordoned" };
const NOT_READY: Health = { level: "warn", text: "Not ready" };
const WORST_FIRST: Level[] = ["bad", "warn", "good", "idle"];
/** The exit codes after SIGKILL and SIGTERM. */
const SIGNAL_CODES = [137, 143];
const WORDS: [Level, RegExp][] = [
  ["bad", /Err|BackOff|Fail|NotReady|OOM|Evicted|Lost|Invalid|Unknown|ExitCode|CannotRun/],
  ["warn", /Pending|Creating|Init|Terminating|Disabled|Gated|Warning|Released|Unschedulable/],
  ["good", /^(Running|Ready|Active|Bound|Available|Healthy)$/],
  ["idle", /^(Completed?|Succeeded|Suspended|Normal)$/],
];
/** Conditions of these types report a problem if they are true. */
const NEGATIVE_CONDITION = /Pressure|Unavailable|Fail|Disruption|Degraded|Stalled|^rutter\.dev\//;

/** The level of a word such as `CrashLoopBackOff`, if it has one. */
export function levelOf(word: string): Level | undefined {
  return WORDS.find(([, pattern]) => pattern.test(word))?.[0];
}

export function isProblem(health: Health | undefined): boolean {
  return health?.level === "bad" || health?.level === "warn";
}

export function worstFirst<T>(items: T[], read: (item: T) => Health | undefined): T[] {
  const rank = (item: T) => WORST_FIRST.indexOf(read(item)?.level ?? "idle");
  return items.toSorted((a, b) => rank(a) - rank(b));
}

export function healthOf(object: KubeObject): Health | undefined {
  if (object.metadata.deletionTimestamp) return { level: "warn", text: "Terminating" };
  if (isKind(object, "Pod")) return podHealth(object);
  if (isKind(object, "Deployment", "StatefulSet", "ReplicaSet", "DaemonSet")) {
    return workloadHealth(object);
  }

  const conditions = conditionsOf(object);
  if (isKind(object, "Job")) {
    const isEnd = ({ type, status }: Condition) =>
      ["Complete", "Failed", "Suspended"].includes(type) && status === "True";
    return named(conditions.find(isEnd)?.type ?? "Running");
  }
  const ready = conditions.find(({ type }) => type === "Ready");
  if (ready && ready.status !== "True") return { level: "bad", text: "Not ready" };
  if (isKind(object, "Node") && object.spec?.unschedulable) return CORDONED;
  if (ready) return named("Ready");
  return typeof object.status?.phase === "string" ? named(object.status.phase) : undefined;
}

/** The ready and the wanted pods of a workload. */
export function replicasOf(object: KubeObject): { ready: number; wanted: number } {
  const { spec, status } = object;
  return isKind(object, "DaemonSet")
    ? { ready: status?.numberReady ?? 0, wanted: status?.desiredNumberScheduled ?? 0 }
    : { ready: status?.readyReplicas ?? 0, wanted: spec?.replicas ?? 1 };
}

export function containerHealth({ state, ready }: ContainerStatus, pod: KubeObject): Health {
  if (state?.running) return ready ? named("Running") : NOT_READY;
  if (state?.terminated && wasStopped(state.terminated, pod)) {
    return { level: "idle", text: `Stopped (${state.terminated.exitCode})` };
  }
  if (state?.terminated) return terminationHealth(state.terminated);
  const text = state?.waiting?.reason ?? "Waiting";
  return { level: levelOf(text) ?? "warn", text };
}

export function terminationHealth({ exitCode, reason = "Error" }: Termination): Health {
  return exitCode === 0 ? named("Completed") : { level: "bad", text: `${reason} (${exitCode})` };
}

/** Whether the node has ended this run because its pod was deleted or had completed. */
function wasStopped({ exitCode, reason, finishedAt = "" }: Termination, pod: KubeObject): boolean {
  if (exitCode === 0 || reason === "OOMKilled") return false;
  // Only a sidecar of a completed pod has another code than 0.
  if (pod.status?.phase === "Succeeded") return true;

  const { deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata;
  if (!deletionTimestamp) return false;
  // A program may answer SIGTERM with any code. The signals' codes need no agreement of clocks.
  const requested = Date.parse(deletionTimestamp) - deletionGracePeriodSeconds * 1_000;
  return SIGNAL_CODES.includes(exitCode) || Date.parse(finishedAt) >= requested;
}

export function conditionHealth({ type, status }: Condition): Health {
  const isGood = status === (NEGATIVE_CONDITION.test(type) ? "False" : "True");
  return { level: isGood ? "good" : "warn", text: status };
}

export function containerStatuses({ status }: KubeObject): ContainerStatus[] {
  return [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
}

function podHealth(pod: KubeObject): Health {
  const { phase = "Pending", reason } = pod.status ?? {};
  if (phase === "Succeeded") return named("Completed");
  const containers = containerStatuses(pod).map((status) => containerHealth(status, pod));
  const worst = (level: Level) => containers.find((one) => one.level === level);
  if (phase === "Failed") return { level: "bad", text: reason ?? worst("bad")?.text ?? phase };

  // A readiness gate or a lost node makes a pod unready although its containers are ready.
  const ready = conditionsOf(pod).find(({ type }) => type === "Ready");
  const isUnready = phase === "Running" && ready?.status !== "True";
  return worst("bad") ?? worst("warn") ?? (isUnready ? NOT_READY : named(phase));
}

function workloadHealth(workload: KubeObject): Health {
  const { ready, wanted } = replicasOf(workload);
  const text = `${ready}/${wanted} ready`;
  if (wanted === 0) return STOPPED;
  if (ready < wanted) return { level: ready === 0 ? "bad" : "warn", text };

  const { replicas = 0, updatedReplicas = 0 } = workload.status ?? {};
  const isRolling = isKind(workload, "Deployment") && updatedReplicas < replicas;
  return isRolling ? { level: "warn", text: "Rolling out" } : { level: "good", text };
}

function named(text: string): Health {
  return { level: levelOf(text) ?? "idle", text };
}
