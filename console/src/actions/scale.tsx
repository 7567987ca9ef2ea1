// Scales an object through its subresource `scale`, which knows the field that has the number.
import { useQuery } from "@tanstack/react-query";
import { Minus, Plus } from "lucide-react";
import { useState } from "react";
import * as aria from "react-aria-components";
import { useMay } from "../api/access";
import { hasCode, request } from "../api/client";
import type { KubeObject } from "../api/objects";
import { retryOnConflict, writeObject } from "../api/writes";
import { count } from "../model/format";
import { commandLine, flag } from "../model/shell";
import { Button } from "../ui/controls";
import { Pending } from "../ui/notices";
import type { ObjectAction } from "./action";
import { Confirmation, withWarnings } from "./confirmation";
import { Consequences, targetOf } from "./object-dialogs";

export function ScaleDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const scale = useQuery({ queryKey: ["scale", path], queryFn: () => readScale(path), gcTime: 0 });
  const seen = scale.data?.replicas;
  const [typed, setTyped] = useState<number>();
  const replicas = typed ?? seen ?? NaN;
  const isChanged = Number.isInteger(replicas) && replicas !== seen;
  const mayForecast = useMay({
    verb: "create",
    resource: "forecasts.history.rutter.dev",
    namespace,
  });

  const write = async () => {
    // Each write of the status changes the resourceVersion too, so only the number is compared.
    const { uid, resourceVersion, replicas: present } = await readScale(path);
    if (uid && uid !== action.object.metadata.uid) {
      throw new Error("The object was deleted meanwhile, and another one has its name now.");
    }
    if (present !== seen && present !== replicas) {
      await scale.refetch();
      throw new Error(
        `It was scaled from ${seen} to ${present} meanwhile. Scale again to overwrite that.`,
      );
    }
    const body = { metadata: { resourceVersion }, spec: { replicas } };
    const { warnings } = await writeObject(`${path}/scale`, { method: "PATCH", body });
    return withWarnings(`Scaled ${name} to ${count(replicas, "replica")}`, warnings);
  };
  return (
    <Confirmation
      title={`Scale ${name}`}
      command={commandLine("kubectl scale", namespace, name, flag(`--replicas=${replicas || 0}`))}
      verb="Scale"
      write={isChanged ? () => retryOnConflict(write) : undefined}
    >
      {scale.data ? (
        <Replicas value={replicas} onChange={setTyped} />
      ) : (
        <Pending error={scale.error} />
      )}
      {mayForecast && action.kind.group === "apps" && (
        <div className="min-h-20">
          {isChanged ? (
            <Consequences
              key={seen}
              namespace={namespace}
              spec={{ scale: { object: name, replicas } }}
            />
          ) : (
            <p className="text-muted">Change the number to see a forecast before you scale.</p>
          )}
        </div>
      )}
    </Confirmation>
  );
}

/** The value is NaN while the field is empty. */
function Replicas({ value, onChange }: { value: number; onChange(value: number): void }) {
  return (
    <aria.NumberField
      value={value}
      onChange={onChange}
      minValue={0}
      step={1}
      formatOptions={{ maximumFractionDigits: 0, useGrouping: false }}
      autoFocus
      className="flex items-center justify-between"
    >
      <aria.Label className="font-medium">Replicas</aria.Label>
      <aria.Group className="flex gap-1">
        <Button slot="decrement" icon={Minus} />
        <aria.Input
          className="field w-16 text-center tabular-nums"
          onFocus={({ currentTarget }) => currentTarget.select()}
          onInput={({ currentTarget: { value } }) => onChange(/^\d+$/.test(value) ? +value : NaN)}
        />
        <Button slot="increment" icon={Plus} />
      </aria.Group>
    </aria.NumberField>
  );
}

async function readScale(objectPath: string) {
  const path = `${objectPath}/scale`;
  const { metadata, spec } = await request<KubeObject>(path).catch((error) => {
    // A role may allow only the patch, and a get fails for a custom object that has no number yet.
    if (!hasCode(error, 403, 500)) throw error;
    return request<KubeObject>(path, { method: "PATCH", query: { dryRun: "All" }, body: {} });
  });
  // A Scale leaves out a zero.
  return { ...metadata, replicas: spec?.replicas ?? 0 };
}
