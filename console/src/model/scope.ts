// The state that the URL holds: namespace, moment, filter and selection.
import { useNavigate, useSearch } from "@tanstack/react-router";
import { useSession } from "../api/session";

export const ALL_NAMESPACES = "*";
export const NAMESPACE_NAME = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/;

/** The parameters that every link keeps. */
interface ScopeParameters {
  ns?: string;
  /** The revision that is shown. Absent for the present. */
  at?: string;
  /** The earlier revision of a comparison. */
  from?: string;
  /** The length of the time bar. */
  span?: string;
}

export interface SearchParameters extends ScopeParameters {
  filter?: string;
  /** The object in the side panel of a list. */
  open?: string;
  tab?: string;
  /** The selected version in an object's history. */
  version?: string;
  /** The subject of the timeline, as `NAMESPACE/KIND/NAME`. */
  workload?: string;
  show?: string;
}

export function parseSearch(text: string): SearchParameters {
  const search: SearchParameters = Object.fromEntries(new URLSearchParams(text));
  // These become parts of paths.
  for (const name of ["at", "from"] as const) {
    if (!/^\d+$/.test(search[name] ?? "")) delete search[name];
  }
  if (search.ns !== ALL_NAMESPACES && !NAMESPACE_NAME.test(search.ns ?? "")) delete search.ns;
  return search;
}

export function stringifySearch(search: Record<string, string | undefined>): string {
  const pairs = Object.entries(search).filter((pair): pair is [string, string] => !!pair[1]);
  return pairs.length > 0 ? `?${new URLSearchParams(pairs)}`.replaceAll("%2F", "/") : "";
}

/** Returns the parameters for a link to another page. */
export function keepScope(added: SearchParameters = {}) {
  return ({ ns, at, from, span }: SearchParameters) => ({ ns, at, from, span, ...added });
}

export function useParameters(): SearchParameters {
  return useSearch({ strict: false });
}

/** Returns a function that changes parameters, and stays on the page. */
export function useSetParameters() {
  const navigate = useNavigate();
  return (changed: SearchParameters, { replace = false } = {}) =>
    void navigate({ to: ".", search: (old) => ({ ...old, ...changed }), replace });
}

export function useScope() {
  const { home, mode, recording } = useSession();
  const { ns = home, at, from } = useParameters();
  const isStopped = mode === "stopped";
  return {
    /** Absent for all namespaces. */
    namespace: ns === ALL_NAMESPACES ? undefined : ns,
    at,
    from,
    isStopped,
    /** A recording takes no writes and has no containers, also while it grows. */
    isRecording: Boolean(recording),
    /** Whether the page shows the present of a running cluster. */
    isLive: !at && !isStopped && !recording,
  };
}
