// Asks what `rutter why` asks.
import { useQuery } from "@tanstack/react-query";
import { useScope } from "../model/scope";
import { shownDirectory } from "../model/shell";
import { useReportStale } from "../model/stale";
import { useMay } from "./access";
import { send } from "./client";
import { ask } from "./history";
import { PODS, resourcePath } from "./kinds";
import { momentKey } from "./queries";
import { useSession } from "./session";

// These limits are those of cli/src/commands/why.rs, so that both get the same answer.
const OUTPUT_TIMEOUT_MS = 3_000;
const OUTPUT_ROUNDS_MAX = 3;
const OUTPUT_LINES = 200;
const OUTPUT_LINE_BYTES_MAX = Math.floor((128 << 10) / OUTPUT_LINES);
/** Output changes without a write, so a page that opens later than this asks again. */
const FRESH_MS = 5_000;

export interface Finding {
  object: string;
  namespace: string | null;
  /** A sentence that starts with an object. */
  text: string;
  /** The number of further objects with the same problem. */
  similar?: number;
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
  /** Empty if taking the change back would not help. */
  command: string;
  /** The request that `command` makes. A command of another program has none. */
  request?: TakeBack | null;
  /** The run of Helm that made the change. An installation has no earlier version. */
  release?: { namespace: string; name: string; from: number | null; to: number } | null;
  evidence?: Evidence[];
}

/** The request that a `rutter undo` or a `rutter restore` makes. */
export interface TakeBack {
  command: string;
  kind: "Transaction" | "Restore";
  namespace?: string | null;
  spec: object;
}

export interface Evidence {
  name: string;
  weight: "Proof" | "For" | "Against" | "RulesOut";
  text: string;
}

export interface Repair {
  text: string;
  commands: string[];
  /** The request of each command that has one. */
  requests?: TakeBack[];
}

interface Container {
  namespace: string;
  pod: string;
  name: string;
  previous: boolean;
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

export interface Explanation {
  headline: string;
  healthy: boolean;
  verdict?: "Healthy" | "Progressing" | "Confirmed" | "Likely" | "Tie" | "External" | "Unknown";
  episode?: Episode | null;
  warnings?: string[];
  checked?: string[];
  needs?: Need[];
  findings: Finding[];
  container: Container | null;
  containers: Container[];
  causes: (Cause & { certainty: "Recorded" | "Proved" | "Probable" })[];
  suspects: Suspect[];
  others: Finding[];
  omissions: string[];
  repair: Repair | null;
  /** The evidence about a cause outside the log. */
  outside?: Evidence[];
  alternatives?: Repair[];
  quotedOutput?: string[];
  /** What the examination of a ready object cannot see. */
  unseen?: string[];
}

/** Explains an object, or else a namespace, or else the cluster, at the shown moment. */
export function useExplanation(namespace: string | undefined, object?: string, isWanted = true) {
  const { at } = useScope();
  const isStopped = useSession().mode === "stopped";
  const resource = "explanations.history.rutter.dev";
  const may = useMay(!isStopped && { verb: "create", resource, namespace });
  const isAvailable = isWanted && (isStopped || may);
  const subject = `${namespace} ${object}`;
  const { data, error, isPlaceholderData } = useQuery<Explanation>({
    queryKey: [momentKey(at), "explanation", subject],
    queryFn: () => explain(namespace, object, at),
    // The answer for the last moment stays until the next one arrives, as the rows of a list do.
    placeholderData: (old, query) => (query?.queryKey[2] === subject ? old : undefined),
    staleTime: at ? Infinity : FRESH_MS,
    enabled: isAvailable === true,
  });
  useReportStale(isAvailable === true && isPlaceholderData);
  const explanation = isAvailable ? data : undefined;
  const isPending = isAvailable !== false && !explanation && !error;
  return { isAvailable, isPending, explanation, error };
}

/** Asks again with the output of the containers that an answer names, until it names no new one. */
export async function explain(namespace?: string, object?: string, at?: string) {
  const spec = { object, at, allNamespaces: !object && !namespace, dir: shownDirectory() };
  const askWith = (added: object) =>
    ask<Explanation>("Explanation", { namespace, spec: { ...spec, ...added } });
  let answer = await askWith({});

  const tried = new Set<string>();
  const outputs: Record<string, string> = {};
  for (let round = 0; round < OUTPUT_ROUNDS_MAX; round++) {
    let hasNewOutput = false;
    for (const container of answer.containers) {
      const id = `${container.namespace}/${container.pod}/${container.name}`;
      const run = `${id} ${container.previous}`;
      if (tried.has(run)) continue;
      tried.add(run);

      const output = await lastOutput(container);
      if (output === undefined) continue;
      outputs[id] = output;
      hasNewOutput = true;
    }
    if (!hasNewOutput) break;
    answer = await askWith({ outputs });
  }
  return answer;
}

async function lastOutput({ namespace, pod, name, previous }: Container) {
  try {
    // `limitBytes` would cut off the last lines, which matter most.
    const response = await send(`${resourcePath(PODS, { namespace, name: pod })}/log`, {
      query: { container: name, previous, tailLines: OUTPUT_LINES, timestamps: true },
      accept: "*/*",
      signal: AbortSignal.timeout(OUTPUT_TIMEOUT_MS),
    });
    return (await response.text()).split("\n").map(shortenLine).join("\n");
  } catch {
    // The user may lack the right, or the node is silent. The answer says that it lacks the output.
    return undefined;
  }
}

function shortenLine(line: string): string {
  const { read } = new TextEncoder().encodeInto(line, new Uint8Array(OUTPUT_LINE_BYTES_MAX));
  return line.slice(0, read);
}
