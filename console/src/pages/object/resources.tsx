// The CPU and memory of a pod, a workload or a node: use, requests, and limits or capacity.
import { nameSelection, useObjects, type Selection } from "../../api/collections";
import { NODES, PODS } from "../../api/kinds";
import { isKind, type KubeObject, type Quantities } from "../../api/objects";
import { useUsage } from "../../api/usage";
import { MEASURES, amountText, resourcesOf, total, type Measure } from "../../model/resources";
import { Card } from "../../ui/layout";

type Parts = (Quantities | undefined)[];

export function Resources({ object, pods }: { object: KubeObject; pods: Selection }) {
  const { metadata, status } = object;
  const isNode = isKind(object, "Node");
  const { items } = useObjects(PODS, pods);
  const usage = useUsage(
    isNode ? NODES : PODS,
    isNode ? nameSelection(undefined, metadata.name) : pods,
  );
  const active = items?.filter((pod) => !["Succeeded", "Failed"].includes(pod.status?.phase ?? ""));
  if (!isNode && !active?.length) return null;

  const resources = active?.flatMap(({ spec }) => resourcesOf(spec)) ?? [];
  const used = [...(usage?.values() ?? [])].flat();
  const requested = resources.map(({ requests }) => requests);
  const bounds = isNode ? [status?.allocatable] : resources.map(({ limits }) => limits);
  const capacity = `${active?.length} of ${status?.allocatable?.pods} pods`;
  return (
    <Card title="Resources" detail={isNode && active && status?.allocatable && capacity}>
      <div className="grid grid-cols-2 gap-6 p-3">
        {MEASURES.map(({ measure, title }) => {
          // One container without a limit leaves the sum without one.
          const bound = bounds.every((one) => one?.[measure]) ? bounds : [];
          const share = total(measure, used) / total(measure, bound);
          return (
            <div key={measure} role="group" aria-label={title} className="space-y-1.5">
              <p className="font-medium">{title}</p>
              <Amount title="Used" measure={measure} parts={used} />
              <Amount title="Requested" measure={measure} parts={requested} />
              <Amount title={isNode ? "Allocatable" : "Limit"} measure={measure} parts={bound} />
              {isNode && <Amount title="Capacity" measure={measure} parts={[status?.capacity]} />}
              {used.length > 0 && Number.isFinite(share) && <Share share={share} />}
            </div>
          );
        })}
      </div>
    </Card>
  );
}

function Amount({ title, measure, parts }: { title: string; measure: Measure; parts: Parts }) {
  const isKnown = parts.some((part) => part?.[measure]);
  return (
    <p className="flex justify-between tabular-nums">
      <span className="text-muted">{title}</span>
      {isKnown ? amountText(measure, total(measure, parts)) : "–"}
    </p>
  );
}

function Share({ share }: { share: number }) {
  const percent = `${Math.round(share * 100)}%`;
  return (
    <div className="flex items-center gap-2 text-xs text-muted tabular-nums">
      <div className="h-1.5 flex-1 overflow-clip rounded-full bg-hover">
        <div className="h-full bg-solid" style={{ width: percent }} />
      </div>
      {percent} used
    </div>
  );
}
