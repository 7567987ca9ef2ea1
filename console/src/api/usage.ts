// Asks what `kubectl top` asks. The group metrics.k8s.io has no watch and no past.
import { useQuery } from "@tanstack/react-query";
import { useScope } from "../model/scope";
import { request } from "./client";
import { keyOf, type Selection } from "./collections";
import { resourcePath, type Resource } from "./kinds";
import type { Metadata, Quantities } from "./objects";

/** Nodes report this often. */
const POLL_MS = 15_000;

interface Metrics {
  metadata: Metadata;
  usage?: Quantities;
  containers?: { usage: Quantities }[];
}

/** The use of each node, or of each pod's containers, by `keyOf`. Absent without metrics. */
export function useUsage(resource: Resource | undefined, { namespace, ...query }: Selection) {
  const { isLive } = useScope();
  const metrics = resource && { ...resource, apiVersion: "metrics.k8s.io/v1beta1" };
  const path = isLive && metrics ? resourcePath(metrics, { namespace }) : undefined;
  const { data, error } = useQuery({
    queryKey: ["usage", path, query],
    queryFn: async ({ signal }) => {
      const { items } = await request<{ items: Metrics[] }>(path ?? "", { query, signal });
      const partsOf = (item: Metrics) => (item.containers ?? [item]).map(({ usage }) => usage);
      return new Map(items.map((item) => [keyOf(item), partsOf(item)]));
    },
    enabled: path !== undefined,
    staleTime: 0,
    refetchInterval: POLL_MS,
  });
  // The metrics may be switched off or forbidden, and the pages are useful without them.
  return error ? undefined : data;
}
