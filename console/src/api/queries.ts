// The cache of all answers that are not watched. Only usage and failed requests are polled.
import { QueryClient } from "@tanstack/react-query";
import { isTransient } from "./client";

const RETRY_MS = 3_000;

/** The first part of the key of each query that a change of the cluster makes stale. */
export const PRESENT = "present";

export const queryClient = new QueryClient({
  defaultOptions: {
    queries: {
      staleTime: Infinity,
      gcTime: 60_000,
      networkMode: "always",
      retry: (failures, error) => failures < 2 && isTransient(error),
      refetchInterval: (query) => isTransient(query.state.error) && RETRY_MS,
    },
    mutations: { networkMode: "always" },
  },
});

/** Returns the start of the key of a query about the revision `at`, or else about the present. */
export function momentKey(at: string | undefined): string {
  return at ?? PRESENT;
}

export function refreshPresent(): Promise<void> {
  return queryClient.invalidateQueries({ queryKey: [PRESENT] });
}
