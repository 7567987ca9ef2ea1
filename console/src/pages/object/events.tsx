// The tab Events. A workload also has those of its ReplicaSets, Jobs and pods.
import { Activity } from "lucide-react";
import { fieldSelector } from "../../api/client";
import { useObjects, useTable } from "../../api/collections";
import { EVENTS, JOBS, PODS, REPLICA_SETS, kindName, type Resource } from "../../api/kinds";
import { isKind, podSelector, type KubeEvent, type KubeObject } from "../../api/objects";
import { HealthIcon } from "../../ui/health";
import { Ago, Scroller, Tag } from "../../ui/layout";
import { ObjectLink } from "../../ui/links";
import { Notice, Omission, Pending } from "../../ui/notices";
import type { Subject } from "./object";

const EVENTS_MAX = 500;
const CHILD_KINDS: Record<string, Resource> = { Deployment: REPLICA_SETS, CronJob: JOBS };
/** An ordinal, or the end of a generated name. */
const POD_SUFFIX = /-(\d+|[a-z0-9]{5})$/;

export function Events({ object }: Subject) {
  const { items, error } = useEvents(object);
  if (!items) return <Pending error={error} />;
  if (items.length === 0) {
    return (
      <Notice icon={Activity} title="No Events">
        Events expire. To read earlier ones, choose a moment on the time bar.
      </Notice>
    );
  }

  const revision = (event: KubeEvent) => Number(event.metadata.resourceVersion);
  return (
    <Scroller label="Events">
      {items.length > EVENTS_MAX && (
        <Omission className="border-b px-4 py-2">
          Only the newest {EVENTS_MAX} of {items.length} Events are shown.
        </Omission>
      )}
      <ul className="divide-y border-b">
        {items
          .toSorted((a, b) => revision(b) - revision(a))
          .slice(0, EVENTS_MAX)
          .map(({ metadata, involvedObject, type, reason, message, count = 1, lastTimestamp }) => (
            <li key={metadata.uid} className="flex items-start gap-2.5 px-4 py-2">
              <HealthIcon level={type === "Warning" ? "warn" : "idle"} className="mt-0.75" />
              <p className="min-w-0 flex-1 wrap-anywhere @2xl:flex">
                <span className="block w-44 shrink-0 font-medium">{reason}</span>
                <span>
                  <span className="block text-muted">{message}</span>
                  {involvedObject.kind !== object.kind && (
                    <ObjectLink
                      to={{
                        kind: kindName(involvedObject),
                        namespace: metadata.namespace,
                        name: involvedObject.name,
                      }}
                      className="text-xs"
                    />
                  )}
                </span>
              </p>
              {count > 1 && <Tag>{count} times</Tag>}
              <Ago time={lastTimestamp ?? metadata.creationTimestamp} />
            </li>
          ))}
      </ul>
    </Scroller>
  );
}

function useEvents(object: KubeObject) {
  const { namespace, name, uid } = object.metadata;
  const labelSelector = podSelector(object);
  const isWorkload = Boolean(labelSelector) || isKind(object, "CronJob");
  const own = fieldSelector({ "involvedObject.kind": object.kind, "involvedObject.name": name });
  const events = useObjects<KubeEvent>(EVENTS, {
    namespace,
    fieldSelector: isWorkload ? undefined : own,
  });
  const childKind = isWorkload ? CHILD_KINDS[object.kind] : undefined;
  const candidates = useObjects(childKind, { namespace, labelSelector });
  const pods = useTable(labelSelector ? PODS : undefined, {
    namespace,
    labelSelector,
  });
  // "No Events" and "the newest" are true only when all lists are whole.
  const lists = [events, ...(childKind ? [candidates] : []), ...(labelSelector ? [pods] : [])];
  const isLoaded = lists.every((list) => list.error || (list.items && list.remaining === 0));
  const items = isLoaded ? events.items : undefined;
  const { error } = events;
  if (!isWorkload) return { items, error };

  const children = (candidates.items ?? []).filter(({ metadata }) =>
    metadata.ownerReferences?.some((owner) => owner.uid === uid),
  );
  const podNames = new Set(pods.items?.map(({ metadata }) => metadata.name));
  const podOwners = new Set((childKind ? children : [object]).map(({ metadata }) => metadata.name));
  const belongs = ({ involvedObject: { kind, name = "" } }: KubeEvent) => {
    // Only its name tells the owner of a deleted pod.
    if (kind === "Pod") return podNames.has(name) || podOwners.has(name.replace(POD_SUFFIX, ""));
    return [object, ...children].some((one) => one.kind === kind && one.metadata.name === name);
  };
  return { items: items?.filter(belongs), error };
}
