// The Deployments, StatefulSets and DaemonSets of a namespace.
import { useObjects } from "./collections";
import { DAEMON_SETS, DEPLOYMENTS, STATEFUL_SETS, kindName } from "./kinds";
import type { KubeObject, Reference } from "./objects";

export function useWorkloads(namespace: string | undefined) {
  const lists = [
    useObjects(DEPLOYMENTS, { namespace }),
    useObjects(STATEFUL_SETS, { namespace }),
    useObjects(DAEMON_SETS, { namespace }),
  ];
  const isLoaded = lists.every(
    ({ items, remaining, error }) => (items && remaining === 0) || error,
  );
  const error = lists.every((list) => list.error) ? lists[0]?.error : undefined;
  const workloads = isLoaded && !error ? lists.flatMap(({ items }) => items ?? []) : undefined;
  return { workloads, error };
}

export function referenceTo(object: KubeObject): Reference {
  const { namespace, name } = object.metadata;
  return { kind: kindName(object), namespace, name };
}
