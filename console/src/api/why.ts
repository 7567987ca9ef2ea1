// Asks what `rutter why` asks.
import { useQuery } from "@tanstack/react-query";
import { useScope } from "../model/scope";
import { useMay } from "./access";
import { hasCode, send } from "./client";
import { ask } from "./history";
import { PODS, resourcePath } from "./kinds";
import { momentKey } from "./queries";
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
  /** No evidence tells it from the other tied suspects. */
  tied?: boolean;
  reason?: string;
  /** Empty if the change cannot be taken back. */
  command: string;
}

/** A time of bad health. Times are in milliseconds. */
export interface Episode {
  since: { revision: number; time: number };
  until: { revision: number; time: number } | null;
  endedBy: Cause | null;
  text: string;
}

/** An object that a workload needs. */
export interface Need {
  /** The id of its kind. */
  resource: string;
  namespace: string | null;
  name: string;
  object: string;
  /** A Service selects the workload. The workload calls a Dependency, which a Backend serves. */
  role: "Configuration" | "Service" | "Dependency" | "Backend" | "Policy" | "Storage" | "Access";
}

/** An older member omits the optional fields. */
export interface Explanation {
  healthy: boolean;
  verdict?: "Healthy" | "Confirmed" | "Tie" | "External" | "Unknown";
  episode?: Episode | null;
  warnings?: string[];
  checked?: string[];
  needs?: Need[];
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

/** Explains an object, or else a namespace, or else the cluster, at the shown moment. */
export function useExplanation(namespace: string | undefined, object?: string, isWanted = true) {
  const { at } = useScope();
  const isStopped = useSession().mode === "stopped";
  const resource = "explanations.history.rutter.dev";
  const may = useMay(!isStopped && { verb: "create", resource, namespace });
  const mayAsk = isWanted && (isStopped || may);
  const subject = `${namespace} ${object}`;
  const { data, error } = useQuery<Explanation>({
    queryKey: [momentKey(at), "explanation", subject],
    queryFn: () => explain(namespace, object, at),
    // The answer for the last moment stays until the next one arrives, as the rows of a list do.
    placeholderData: (old, query) => (query?.queryKey[2] === subject ? old : undefined),
    enabled: mayAsk === true,
  });
  // An older member refuses the field `at`.
  const isAvailable = mayAsk && !(at && hasCode(error, 400, 422));
  return { isAvailable, explanation: isAvailable ? data : undefined, error };
}

async function explain(namespace?: string, object?: string, at?: string): Promise<Explanation> {
  const spec = { object, at, allNamespaces: !object && !namespace };
  const answer = await ask<Explanation>("Explanation", { namespace, spec });
  // The present output is no evidence about the past.
  const output = answer.container && !at ? await lastOutput(answer.container) : undefined;
  if (!output) return answer;

  // The output can name the cause, or a Service that the container calls.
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
