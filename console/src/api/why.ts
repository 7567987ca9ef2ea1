// Asks what `rutter why` asks.
import { useQuery } from "@tanstack/react-query";
import { useScope } from "../model/scope";
import { useMay } from "./access";
import { send } from "./client";
import { ask } from "./history";
import { PODS, resourcePath } from "./kinds";
import { PRESENT } from "./queries";
import { useSession } from "./session";

const OUTPUT_TIMEOUT_MS = 3_000;

export interface Finding {
  object: string;
  namespace: string | null;
  /** A sentence that starts with an object. */
  text: string;
}

export interface Cause {
  revision: number;
  time: number;
  object: string;
  namespace: string | null;
  text: string;
  fields: string[];
}

export interface Suspect extends Cause {
  confirmed: boolean;
  command: string;
}

export interface Explanation {
  healthy: boolean;
  findings: Finding[];
  container: { namespace: string; pod: string; name: string; previous: boolean } | null;
  causes: (Cause & { certainty: "Recorded" | "Proved" | "Probable" })[];
  suspects: Suspect[];
  others: Finding[];
  omissions: string[];
  repair: { text: string; commands: string[] } | null;
  /** The last lines of the container. */
  output?: string;
}

/** Explains an object, or else a namespace, or else the cluster. The past has no explanation. */
export function useExplanation(namespace: string | undefined, object?: string) {
  const { at } = useScope();
  const isStopped = useSession().mode === "stopped";
  const resource = "explanations.history.rutter.dev";
  const may = useMay(!isStopped && { verb: "create", resource, namespace });
  const isAvailable = !at && (isStopped || may);
  const { data, error } = useQuery({
    queryKey: [PRESENT, "explanation", namespace, object],
    queryFn: () => explain(namespace, object),
    enabled: isAvailable === true,
  });
  return { isAvailable, explanation: isAvailable ? data : undefined, error };
}

async function explain(namespace: string | undefined, object?: string): Promise<Explanation> {
  const spec = { object, allNamespaces: !object && !namespace };
  const answer = await ask<Explanation>("Explanation", { namespace, spec });
  const output = answer.container ? await lastOutput(answer.container) : undefined;
  if (!output || answer.suspects.length < 2) return { ...answer, output };

  // The output can tell which of the suspects is the cause.
  const again = await ask<Explanation>("Explanation", { namespace, spec: { ...spec, output } });
  return { ...(again.container?.pod === answer.container?.pod ? again : answer), output };
}

async function lastOutput(container: NonNullable<Explanation["container"]>) {
  const { namespace, pod, name, previous } = container;
  try {
    const response = await send(`${resourcePath(PODS, { namespace, name: pod })}/log`, {
      query: { container: name, previous, tailLines: 3, limitBytes: 2_048 },
      accept: "*/*",
      signal: AbortSignal.timeout(OUTPUT_TIMEOUT_MS),
    });
    return (await response.text()).trim();
  } catch {
    // The explanation is useful without the output.
    return undefined;
  }
}
