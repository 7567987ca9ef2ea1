// Scale, restart, delete, cordon, and the forecast of a drain.
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { Minus, Plus } from "lucide-react";
import { useState } from "react";
import * as aria from "react-aria-components";
import { useMay } from "../api/access";
import { request } from "../api/client";
import { ask } from "../api/history";
import { kindName, resourcePath } from "../api/kinds";
import { count } from "../model/format";
import { commandLine, flag } from "../model/shell";
import { useMayTravel } from "../model/travel";
import { Button } from "../ui/controls";
import { HealthIcon } from "../ui/health";
import { Pending } from "../ui/notices";
import type { ObjectAction } from "./action";
import { Confirmation, Problem } from "./confirmation";

export const FIELD_MANAGER = "rutter-console";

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

export function ScaleDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const current = action.object.spec?.replicas;
  const [replicas, setReplicas] = useState(typeof current === "number" ? current : 1);
  const isChanged = Number.isInteger(replicas) && replicas !== current;
  const mayForecast = useMay({
    verb: "create",
    resource: "forecasts.history.rutter.dev",
    namespace,
  });
  const write = async () => {
    await request(`${path}/scale`, { method: "PATCH", body: { spec: { replicas } } });
    return `Scaled ${name} to ${count(replicas, "replica")}`;
  };
  return (
    <Confirmation
      title={`Scale ${name}`}
      command={commandLine("kubectl scale", namespace, name, flag(`--replicas=${replicas || 0}`))}
      verb="Scale"
      write={isChanged ? write : undefined}
    >
      <aria.NumberField
        value={replicas}
        onChange={setReplicas}
        minValue={0}
        step={1}
        autoFocus
        className="flex items-center justify-between"
      >
        <aria.Label className="font-medium">Replicas</aria.Label>
        <aria.Group className="flex gap-1">
          <Button slot="decrement" icon={Minus} />
          <aria.Input
            className="field w-16 text-center tabular-nums"
            onInput={({ currentTarget: { value } }) => /^\d+$/.test(value) && setReplicas(+value)}
          />
          <Button slot="increment" icon={Plus} />
        </aria.Group>
      </aria.NumberField>
      {mayForecast && action.kind.group === "apps" && (
        <div className="min-h-20">
          {isChanged ? (
            <Consequences namespace={namespace} spec={{ scale: { object: name, replicas } }} />
          ) : (
            <p className="text-muted">Change the number to see a forecast before you scale.</p>
          )}
        </div>
      )}
    </Confirmation>
  );
}

export function RestartDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const write = async () => {
    const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
    const body = { spec: { template: { metadata: { annotations } } } };
    await request(path, { method: "PATCH", query: { fieldManager: FIELD_MANAGER }, body });
    return `Restarting ${name}`;
  };
  const command = commandLine("kubectl rollout restart", namespace, name);
  return (
    <Confirmation title={`Restart ${name}`} command={command} verb="Restart" write={write}>
      <p>Its pods are replaced as in any rollout, and read their configuration again.</p>
    </Confirmation>
  );
}

export function DeleteDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const mayTravel = useMayTravel(namespace);
  const write = async () => {
    // Another object may have got this name since the dialog was opened.
    const preconditions = { uid: action.object.metadata.uid };
    await request(path, {
      method: "DELETE",
      body: { preconditions, propagationPolicy: "Background" },
    });
    return `Deleted ${name}`;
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

export function CordonDialog(action: ObjectAction) {
  const { name, path } = targetOf(action);
  const unschedulable = !action.object.spec?.unschedulable;
  const verb = unschedulable ? "Cordon" : "Uncordon";
  const write = async () => {
    const body = { spec: { unschedulable: unschedulable || null } };
    await request(path, { method: "PATCH", query: { fieldManager: FIELD_MANAGER }, body });
    return `${verb}ed ${name}`;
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

function Consequences({ namespace, spec }: { namespace?: string; spec: object }) {
  const { data, error } = useQuery({
    queryKey: ["forecast", namespace, spec],
    queryFn: () => ask<Forecast>("Forecast", { namespace, spec }),
    placeholderData: keepPreviousData,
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
