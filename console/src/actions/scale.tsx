// Scales an object through its subresource `scale`, which knows the field that has the number.
import { useQuery } from "@tanstack/react-query";
import { Minus, Plus } from "lucide-react";
import { useState, type KeyboardEvent } from "react";
import * as aria from "react-aria-components";
import { useMay } from "../api/access";
import { hasCode, request } from "../api/client";
import type { KubeObject } from "../api/objects";
import { UnknownResult, retryOnConflict, writeObject } from "../api/writes";
import { count } from "../model/format";
import { commandLine, flag } from "../model/shell";
import { Button } from "../ui/controls";
import { Pending } from "../ui/notices";
import type { ObjectAction } from "./action";
import { Confirmation, Problem, withWarnings } from "./confirmation";
import { Consequences, targetOf } from "./object-dialogs";

/** A Scale has an int32. */
const REPLICAS_MAX = 2 ** 31 - 1;

export function ScaleDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const scale = useQuery({ queryKey: ["scale", path], queryFn: () => readScale(path), gcTime: 0 });
  const seen = scale.data?.replicas;
  const [typed, setTyped] = useState<string>();
  /** The numbers of the writes with an unknown result. */
  const [attempts, setAttempts] = useState<number[]>([]);
  const text = typed ?? String(seen ?? "");
  const replicas = parseReplicas(text);
  const isChanged = replicas !== undefined && (replicas !== seen || attempts.length > 0);
  const mayForecast = useMay({
    verb: "create",
    resource: "forecasts.history.rutter.dev",
    namespace,
  });

  const write = async (replicas: number) => {
    // Each write of the status changes the resourceVersion too, so only the number is compared.
    const { uid, resourceVersion, replicas: present } = await readScale(path);
    if (uid && uid !== action.object.metadata.uid) {
      throw new Error("The object was deleted meanwhile, and another one has its name now.");
    }
    if (![seen, replicas, ...attempts].includes(present)) {
      await scale.refetch();
      throw new Error(
        `It was scaled from ${seen} to ${present} meanwhile. Scale again to overwrite that.`,
      );
    }
    const body = { metadata: { resourceVersion }, spec: { replicas } };
    const { warnings } = await writeObject(`${path}/scale`, { method: "PATCH", body }).catch(
      (error) => {
        if (error instanceof UnknownResult) setAttempts([...attempts, replicas]);
        throw error;
      },
    );
    return withWarnings(`Scaled ${name} to ${count(replicas, "replica")}`, warnings);
  };
  return (
    <Confirmation
      title={`Scale ${name}`}
      command={commandLine(
        "kubectl scale",
        namespace,
        name,
        flag(`--replicas=${replicas ?? "COUNT"}`),
      )}
      verb="Scale"
      write={isChanged ? () => retryOnConflict(() => write(replicas)) : undefined}
    >
      {scale.data ? <Replicas text={text} onChange={setTyped} /> : <Pending error={scale.error} />}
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

function parseReplicas(text: string): number | undefined {
  return /^\d+$/.test(text.trim()) && Number(text) <= REPLICAS_MAX ? Number(text) : undefined;
}

/** React Aria's NumberField would drop the keys that it refuses, and so turn `2.0` into 20. */
function Replicas({ text, onChange }: { text: string; onChange(text: string): void }) {
  const replicas = parseReplicas(text);
  const isInvalid = replicas === undefined && text !== "";
  const add = (step: number) => {
    if (!isInvalid) onChange(String(Math.max((replicas ?? 0) + step, 0)));
  };
  const addByArrow = (event: KeyboardEvent) => {
    if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
    event.preventDefault();
    add(event.key === "ArrowUp" ? 1 : -1);
  };
  return (
    <>
      <aria.TextField
        value={text}
        onChange={onChange}
        isInvalid={isInvalid}
        inputMode="numeric"
        autoComplete="off"
        autoFocus
        className="flex items-center gap-1"
      >
        <aria.Label className="mr-auto font-medium">Replicas</aria.Label>
        <Button aria-label="Decrease" icon={Minus} onPress={() => add(-1)} />
        <aria.Input
          className="field w-16 text-center tabular-nums"
          onFocus={({ currentTarget }) => currentTarget.select()}
          onKeyDown={addByArrow}
        />
        <Button aria-label="Increase" icon={Plus} onPress={() => add(1)} />
      </aria.TextField>
      {isInvalid && <Problem>Type a whole number from 0 to {REPLICAS_MAX}, in digits.</Problem>}
    </>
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
