// The tab Events.
import { Activity } from "lucide-react";
import { fieldSelector } from "../../api/client";
import { useObjects } from "../../api/collections";
import { EVENTS } from "../../api/kinds";
import type { KubeEvent } from "../../api/objects";
import { HealthIcon } from "../../ui/health";
import { Ago, Scroller, Tag } from "../../ui/layout";
import { Notice, Pending } from "../../ui/notices";
import type { Subject } from "./object";

export function Events({ object: { kind, metadata } }: Subject) {
  const { items, error } = useObjects<KubeEvent>(EVENTS, {
    namespace: metadata.namespace,
    fieldSelector: fieldSelector({
      "involvedObject.kind": kind,
      "involvedObject.name": metadata.name,
    }),
  });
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
      <ul className="divide-y border-b">
        {items
          .toSorted((a, b) => revision(b) - revision(a))
          .map(({ metadata, type, reason, message, count = 1, lastTimestamp }) => (
            <li key={metadata.uid} className="flex items-start gap-2.5 px-4 py-2">
              <HealthIcon level={type === "Warning" ? "warn" : "idle"} className="mt-0.75" />
              <p className="min-w-0 flex-1 wrap-anywhere @2xl:flex">
                <span className="block w-44 shrink-0 font-medium">{reason}</span>
                <span className="text-muted">{message}</span>
              </p>
              {count > 1 && <Tag>{count} times</Tag>}
              <Ago time={lastTimestamp ?? metadata.creationTimestamp} />
            </li>
          ))}
      </ul>
    </Scroller>
  );
}
