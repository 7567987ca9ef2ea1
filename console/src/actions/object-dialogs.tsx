// Restart, delete, cordon, and the forecast of a drain.
import { useQuery } from "@tanstack/react-query";
import { request } from "../api/client";
import { ask } from "../api/history";
import { kindName, resourcePath } from "../api/kinds";
import { isKind, type KubeObject } from "../api/objects";
import { writeObject } from "../api/writes";
import { commandLine } from "../model/shell";
import { useMayTravel } from "../model/travel";
import { Command } from "../ui/command";
import { HealthIcon } from "../ui/health";
import { Pending } from "../ui/notices";
import type { ObjectAction } from "./action";
import { Confirmation, Problem, withWarnings, type Result } from "./confirmation";

/** The fields that decide whether a new template replaces a workload's pods. */
interface Rollout {
  paused?: boolean;
  updateStrategy?: { type?: string; rollingUpdate?: { partition?: number } };
}

/** The answer to a deletion: a Status, or the object, which may still exist. */
interface Deletion extends Pick<KubeObject, "apiVersion" | "kind"> {
  metadata?: Partial<KubeObject["metadata"]> & { deletionGracePeriodSeconds?: number };
}

interface Forecast {
  sentences: string[];
  workloads: { pending?: object; blocked?: object; ready: { lowest: number } }[];
}

/** Returns the names and the path of an action's object. */
export function targetOf({ kind, object }: ObjectAction) {
  const { namespace, name } = object.metadata;
  const path = resourcePath(kind, { namespace, name });
  return { namespace, name: `${kindName(kind)}/${name}`, path };
}

export function RestartDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const write = async () => {
    const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
    const metadata = { uid: action.object.metadata.uid };
    const body = { metadata, spec: { template: { metadata: { annotations } } } };
    const { object, warnings } = await writeObject(path, { method: "PATCH", body });
    const obstacle = obstacleToRestart(object);
    if (obstacle) return withWarnings(`Marked ${name} for a restart`, [obstacle, ...warnings]);
    return withWarnings(`Restarting ${name}`, warnings);
  };
  const command = commandLine("kubectl rollout restart", namespace, name);
  const isPaused = rolloutOf(action.object).paused;
  const obstacle = obstacleToRestart(action.object);
  return (
    <Confirmation
      title={`Restart ${name}`}
      command={command}
      verb="Restart"
      write={isPaused ? undefined : write}
    >
      {isPaused ? (
        <>
          <Problem>A paused Deployment cannot be restarted. Resume it first.</Problem>
          <Command line={commandLine("kubectl rollout resume", namespace, name)} />
        </>
      ) : (
        <p>
          Its pods are replaced as in any rollout, and read their configuration again.
          {obstacle && ` But ${obstacle}.`}
        </p>
      )}
    </Confirmation>
  );
}

function rolloutOf({ spec }: KubeObject): Rollout {
  return (spec ?? {}) as Rollout;
}

/** Says why some pods will not be replaced at once. */
function obstacleToRestart(object: KubeObject): string | undefined {
  const { paused, updateStrategy } = rolloutOf(object);
  const partition = updateStrategy?.rollingUpdate?.partition;
  if (paused) return "it is paused, so its pods stay until you resume it";
  if (updateStrategy?.type === "OnDelete") {
    return "its strategy is OnDelete, so each pod stays until you delete it";
  }
  return partition ? `its partition keeps the pods below number ${partition}` : undefined;
}

export function DeleteDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const mayTravel = useMayTravel(namespace);
  const write = async () => {
    // Another object may have got this name since the dialog was opened.
    const preconditions = { uid: action.object.metadata.uid };
    const answer = await request<Deletion>(path, {
      method: "DELETE",
      body: { preconditions, propagationPolicy: "Background" },
    });
    return describeDeletion(name, answer);
  };
  const command = commandLine("kubectl delete", namespace, name);
  return (
    <Confirmation title={`Delete ${name}`} command={command} verb="Delete" write={write}>
      <p>
        This also deletes{" "}
        {action.kind.id === "namespaces" ? "everything in it" : "the objects that it owns"}.
        {mayTravel && " While the history has the object, you can restore it."}
      </p>
    </Confirmation>
  );
}

function describeDeletion(name: string, answer: Deletion): Result {
  const { deletionTimestamp, deletionGracePeriodSeconds, finalizers = [] } = answer.metadata ?? {};
  if (!deletionTimestamp) return `Deleted ${name}`;
  if (finalizers.length > 0) {
    const names = `${finalizers.length > 1 ? "finalizers" : "finalizer"} ${finalizers.join(", ")}`;
    return { level: "warn", text: `Deleting ${name}: it waits for the ${names}` };
  }
  if (isKind(answer, "Namespace")) return `Deleting ${name}: it goes once it is empty`;
  if (deletionGracePeriodSeconds) return `Deleting ${name}: it goes once it has stopped`;
  return `Deleted ${name}`;
}

export function CordonDialog(action: ObjectAction) {
  const { name, path } = targetOf(action);
  const unschedulable = !action.object.spec?.unschedulable;
  const verb = unschedulable ? "Cordon" : "Uncordon";
  const write = async () => {
    const body = { spec: { unschedulable: unschedulable || null } };
    const { warnings } = await writeObject(path, { method: "PATCH", body });
    return withWarnings(`${verb}ed ${name}`, warnings);
  };
  const command = commandLine(
    "kubectl",
    undefined,
    verb.toLowerCase(),
    action.object.metadata.name,
  );
  return (
    <Confirmation title={`${verb} ${name}`} command={command} verb={verb} write={write}>
      <p>
        {unschedulable
          ? "The node gets no new pods. Its present pods keep running."
          : "The node gets new pods again."}
      </p>
    </Confirmation>
  );
}

export function DrainDialog({ object: { metadata } }: ObjectAction) {
  const command = commandLine("rutter forecast drain", undefined, metadata.name);
  return (
    <Confirmation title={`Forecast a drain of ${metadata.name}`} command={command}>
      <Consequences spec={{ drain: metadata.name }} />
    </Confirmation>
  );
}

export function Consequences({ namespace, spec }: { namespace?: string; spec: object }) {
  const { data, error } = useQuery({
    queryKey: ["forecast", namespace, spec],
    queryFn: () => ask<Forecast>("Forecast", { namespace, spec }),
    gcTime: 0,
  });
  if (error) return <Problem>{error.message}</Problem>;
  if (!data) return <Pending />;

  const [introduction, ...sentences] = data.sentences;
  return (
    <div aria-live="polite" className="space-y-2">
      <p className="text-muted">{introduction}</p>
      <ul className="divide-y rounded-md border empty:hidden">
        {sentences.map((sentence, index) => {
          const workload = data.workloads[index];
          const suffers = workload?.pending || workload?.blocked || workload?.ready.lowest === 0;
          const level = suffers ? "warn" : workload && "good";
          return (
            <li key={sentence} className="flex gap-2 px-2.5 py-1.5">
              <HealthIcon level={level ?? "idle"} className="mt-0.75" />
              {sentence}
            </li>
          );
        })}
      </ul>
    </div>
  );
}
